import EtcdMove
import Glibc
import Linux
import Logging
import MVCC
import NIOCore
import NIOPosix
import Primitives
import Replica

/// When a member binds its client URLs and serves: at once, or after a move from etcd.
struct StoreMove: Sendable {
  private let configuration: StoreConfiguration
  private let log: Logger

  /// - Parameter isNew: whether this is the member's first start. On later starts etcd's credentials may be gone.
  /// - Throws: `StartFailure` for problems that would otherwise show only after etcd is stopped.
  init(_ configuration: StoreConfiguration, isNew: Bool, log: Logger) throws {
    self.configuration = configuration
    self.log = log
    guard followsEtcd else { return }
    if isNew { _ = try configuration.moveSource?() }
    _ = try areClientURLsTaken()
  }

  /// Whether the member follows an etcd. If so, etcd still holds the client URLs, and `waitForCutOver` binds them.
  var followsEtcd: Bool { configuration.moveSource != nil }

  /// Returns when the member may serve.
  ///
  /// - Throws: the reason why the member can never serve, or `CancellationError`.
  func waitForCutOver(_ replica: ReplicaService, listen: @escaping () async throws -> Void) async throws {
    guard let source = configuration.moveSource else {
      guard let phase = replica.view.move?.phase, phase != .done else { return }
      throw MoveFailure("this cluster follows an etcd and can't serve clients yet: start the member with --move-from")
    }
    var host = MoveMember.Host()
    host.flags = try? ServerFlags(processID: getpid()).values
    host.isRefused = Self.isRefused
    let member = try MoveMember(
      replica: replica, directory: configuration.dataDirectory,
      clientURLs: MoveMember.ClientURLs(areTaken: areClientURLsTaken, listen: listen), host: host, log: log
    ) { try source() }
    // Following may take days, and a unit of Type=notify would time out.
    Readiness.notify("READY=1")
    try await member.run()
  }

  private static func isRefused(_ url: String) async -> Bool {
    guard let endpoint = try? Endpoint(url, flag: ""), endpoint.socketPath == nil else { return false }
    do {
      try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connectTimeout(.milliseconds(500))
        .connect(host: endpoint.host, port: endpoint.port).get().close()
      return false
    } catch {
      let errors = (error as? NIOConnectionError)?.connectionErrors.map(\.error) ?? [error]
      return !errors.isEmpty && errors.allSatisfy { ($0 as? IOError)?.errnoCode == ECONNREFUSED }
    }
  }

  /// Binds each address briefly without listening on it, so the check can't keep an etcd from starting.
  private func areClientURLsTaken() throws -> Bool {
    let operation = configuration.operation
    var isTaken = false
    for endpoint in configuration.listenClients + operation.listenHTTP + operation.listenMetrics
    where endpoint.socketPath == nil {
      guard let address = try? SocketAddress.makeAddressResolvingHost(endpoint.host, port: endpoint.port) else {
        throw StartFailure("cannot listen for clients on \(endpoint.url): its host is unknown")
      }
      let number: CInt = address.withSockAddr { address, size in
        let descriptor = socket(CInt(address.pointee.sa_family), CInt(SOCK_STREAM.rawValue), 0)
        guard descriptor >= 0 else { return errno }
        defer { close(descriptor) }
        var isOn: CInt = 1
        setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &isOn, socklen_t(MemoryLayout<CInt>.size))
        return bind(descriptor, address, socklen_t(size)) == 0 ? 0 : errno
      }
      guard number == 0 || number == EADDRINUSE else {
        throw StartFailure("cannot listen for clients on \(endpoint.url): \(String(cString: strerror(number)))")
      }
      isTaken = isTaken || number == EADDRINUSE
    }
    return isTaken
  }
}
