import EtcdTransport
import Glibc
import Linux
import Logging
import NIOCore
import NIOPosix
import PeerTransport
import Primitives
import TransportSecurity

/// `--protected-prefixes`: decides which connections to a member's ports are trusted when no certificate is required.
public struct StoreGuard: Sendable {
  private struct Refusal: Error, CustomStringConvertible {
    let description: String
  }

  private let trust: LocalTrust
  private let verifiesClients: Bool
  private let log: Logger

  /// Nil where nothing is protected.
  init?(_ security: StoreSecurity, log: Logger) {
    if security.protectedPrefixes.isEmpty { return nil }
    trust = LocalTrust(users: security.trustedUsers)
    verifiesClients = security.clients.verifiesClients
    self.log = log
  }

  /// The check for the client URLs of one address; nil where all of them demand a certificate.
  func check(_ endpoints: [Endpoint]) -> (@Sendable (any Channel) -> EventLoopFuture<Bool>)? {
    if verifiesClients, endpoints.allSatisfy(\.isTLS) { return nil }
    return { trust.isTrusted($0) }
  }

  /// The peer port refuses untrusted callers outright: any process that can send Raft messages controls the store.
  var peerAdmission: PeerNetwork.Admission {
    PeerNetwork.Admission(
      accepted: { channel in
        trust.isTrusted(channel).flatMapThrowing { isTrusted in
          if isTrusted { return }
          // Not a warning: any user could fill the log.
          log.debug("refused a caller at the peer port", metadata: ["port": "\(channel.remoteAddress?.port ?? 0)"])
          throw Refusal(description: "the caller is not trusted")
        }
      },
      dialled: { host, port in
        if try trust.isTrusted(listenerAt: SocketAddress.makeAddressResolvingHost(host, port: port)) { return }
        throw Refusal(description: "the process that listens there is not trusted")
      })
  }

  /// Makes the API server's store client verify the listening process, since any user can take the port of a member
  /// that is down or was removed.
  public static func verifyingListeners(_ connect: @escaping StoreClient.Connect) -> StoreClient.Connect {
    verifying(connect) { (endpoint) async throws(StoreError) in try await verifyListener(at: endpoint) }
  }

  /// Makes a client connect only to endpoints that are `isSafe`. A machine without members in `folder` uses a store
  /// that any user may run.
  public static func verifyingListeners(_ connect: @escaping StoreClient.Connect, ofStoreIn folder: String)
    -> StoreClient.Connect
  {
    verifying(connect) { (endpoint) async throws(StoreError) in
      if !Disk.names(in: folder).isEmpty { try await verifyListener(at: endpoint, ofStoreIn: folder) }
    }
  }

  private static func verifying(
    _ connect: @escaping StoreClient.Connect,
    with verify: @escaping @Sendable (StoreClient.Endpoint) async throws(StoreError) -> Void
  ) -> StoreClient.Connect {
    { (endpoint, timeout) async throws(StoreError) in
      if endpoint.isSecure || endpoint.socketPath != nil { return try await connect(endpoint, timeout) }
      // Also check before connecting: an impostor could accept, and stall the handshake until the member is back.
      try await verify(endpoint)
      let transport = try await connect(endpoint, timeout)
      do throws(StoreError) { try await verify(endpoint) } catch {
        transport.close()
        throw error
      }
      return transport
    }
  }

  private static func verifyListener(at endpoint: StoreClient.Endpoint) async throws(StoreError) {
    let isTrusted = try? await NIOThreadPool.singleton.runIfActive {
      try LocalTrust(users: []).isTrusted(listenerAt: .makeAddressResolvingHost(endpoint.host, port: endpoint.port))
    }
    guard isTrusted == true else {
      throw StoreError(.unavailable, "can't connect to \(endpoint): no trusted process listens there")
    }
  }

  /// False for a loopback endpoint of the store whose members' data is in `folder`, unless a trusted process listens
  /// there. A user who has taken the port of a stopped member could otherwise forge answers and snapshots. Blocks.
  public static func isSafe(_ endpoint: StoreClient.Endpoint, ofStoreIn folder: String) -> Bool {
    var facts: stat = stat()
    guard !endpoint.isSecure, IPAddress(endpoint.host)?.isLoopback == true, stat(folder, &facts) == 0 else {
      return true
    }
    let trust: LocalTrust = LocalTrust(users: [facts.st_uid])
    // Where the kernel names no owners, only a store that trusts everybody can run.
    return (try? trust.isTrusted(listenerAt: .makeAddressResolvingHost(endpoint.host, port: endpoint.port))) != false
      || kernelHidesOwners
  }

  /// Whether the kernel doesn't even report this process's own listener. Without `tcp_diag` it finds no socket at all.
  private static let kernelHidesOwners: Bool = {
    let probe: Int32 = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
    guard probe >= 0 else { return false }
    defer { close(probe) }
    var address: sockaddr_in = sockaddr_in()
    address.sin_family = sa_family_t(AF_INET)
    address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
    var size: socklen_t = socklen_t(MemoryLayout<sockaddr_in>.size)
    let isListening: Bool = withUnsafeMutablePointer(to: &address) { pointer in
      pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
        bind(probe, $0, size) == 0 && listen(probe, 1) == 0 && getsockname(probe, $0, &size) == 0
      }
    }
    do { return try isListening && TCPSocketOwner.find(SocketAddress(address), peer: nil) == nil } catch {
      return false
    }
  }()

  /// Fails unless the endpoint `isSafe`.
  public static func verifyListener(at endpoint: StoreClient.Endpoint, ofStoreIn folder: String)
    async throws(StoreError)
  {
    if (try? await NIOThreadPool.singleton.runIfActive({ isSafe(endpoint, ofStoreIn: folder) })) == true { return }
    throw StoreError(.unavailable, "can't connect to \(endpoint): no trusted process listens there")
  }

  /// Fails if the kernel doesn't report socket owners, because even the API server would then be an untrusted client.
  ///
  /// - Parameter address: where this process listens.
  func checkKernel(listeningAt address: SocketAddress) throws {
    guard address.port != nil, (try? trust.isTrusted(listenerAt: address)) != true else { return }
    throw StartFailure(
      "--protected-prefixes: this system doesn't report who owns a TCP socket (it needs /proc and the kernel module "
        + "tcp_diag); 'martlet up --open-store' starts the store without protection")
  }
}
