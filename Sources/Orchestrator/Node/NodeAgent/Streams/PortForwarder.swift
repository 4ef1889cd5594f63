import Containers
import Glibc
import HTTPServer
import HostEnvironment
import Linux
import NIOCore
import NIOPosix
import SPDY
import Synchronization

/// Connections from a client's ports to a pod's: SPDY streams in pairs, one for data, one for errors.
///
/// The client opens both with the same `requestID`; the error stream it ends at once, and reads. A
/// connection that can't be made is told there, and costs no other connection anything. Source:
/// Kubernetes, `portforward.k8s.io`.
struct PortForwarder: Sendable {
  static let protocolName = "portforward.k8s.io"

  enum Limits {
    /// Pairs of streams at once on one connection.
    static let pairs = 1_024
    static let pieceBytes = 32 << 10
    /// Input that may wait for the connections of one client. With more, the client isn't read. A frame counts as a
    /// kilobyte at least.
    static let queuedBytes: Int = 4 << 20
    /// How long a pod may go on sending after the client has ended its direction. kubectl reports a closed connection
    /// and a half-closed one alike.
    static let halfClose: Duration = .seconds(5)
    /// How long a connection to one of the pod's addresses may take.
    static let connect: TimeAmount = .seconds(5)
  }

  let runtime: any ContainerRuntime
  let sandbox: SandboxStatus
  var halfClose: Duration = Limits.halfClose

  /// One forwarded connection. Connecting and writing happen beside the loop that reads the client: a server with a
  /// short backlog may accept the next connection only after it has read the request of the one before.
  private struct Target {
    /// Nil after a failure. Closing it ends both of the client's streams, for which kubectl waits.
    let connection: Task<ByteStream?, Never>
    let outcome: Outcome
    /// The last write; each waits for the one before.
    var delivery: Task<Void, Never>?
    /// The client has ended its direction.
    var hasClientEnded = false

    /// Clients say nothing more of a connection that has failed, or that both sides have ended.
    var isOver: Bool { outcome.message.map { !$0.isEmpty || hasClientEnded } ?? false }

    mutating func enqueue(_ step: @escaping @Sendable (ByteStream?) async -> Void) {
      delivery = Task { [delivery, connection] in
        await delivery?.value
        await step(connection.value)
      }
    }

    /// Closes the connection once the pod has taken its input, or has failed to within the timeout.
    func close(within timeout: Duration) {
      let limit: Task<Void, Never> = Task { [connection] in
        try? await Task.pause(for: timeout)
        await connection.value?.close()
      }
      Task { [delivery] in
        await delivery?.value
        limit.cancel()
      }
    }
  }

  /// Brings together a connection's error stream and the message that ends it. Either may come first.
  private final class Outcome: Sendable {
    private let state: Mutex<(stream: UInt32?, message: String?)> = Mutex((nil, nil))

    /// Nil until the pod's side has ended; empty unless the connection failed.
    var message: String? { state.withLock { $0.message } }

    /// Takes one of the two, and sends the message if the other is known.
    func note(stream: UInt32? = nil, message: String? = nil, _ spdy: SPDYConnection) async {
      let known: (UInt32?, String?) = state.withLock { state in
        state = (state.stream ?? stream, state.message ?? message)
        return state
      }
      guard case (let id?, let text?) = known else { return }
      try? await spdy.send(SPDYWriter.data(id, Array(text.utf8), isLast: true))
    }
  }

  /// Serves until the client goes.
  func run(_ stream: ByteStream) async {
    let spdy = SPDYConnection(stream)
    /// Error streams that wait for their data stream, by request.
    var waiting: [String: UInt32] = [:]
    /// Connections that wait for their error stream, by request. A client may never open one.
    var unpaired: [String: Outcome] = [:]
    var targets: [UInt32: Target] = [:]
    // Only what has been counted as queued is reported here, which bounds the buffer.
    let (written, report): (AsyncStream<Int>, AsyncStream<Int>.Continuation) = AsyncStream.makeStream()
    var (reports, queued): (AsyncStream<Int>.Iterator, Int) = (written.makeAsyncIterator(), 0)
    do {
      loop: while let event = try await spdy.next() {
        switch event {
        case .opened(let id, let headers, _):
          func header(_ name: String) -> String {
            headers.first { $0.name.lowercased() == name }?.value ?? ""
          }
          targets = targets.filter { !$0.value.isOver }
          guard waiting.count + targets.count < Limits.pairs else {
            try await spdy.send(SPDYWriter.reset(id))
            continue
          }
          try await spdy.reply(to: id)
          let request = header("requestid")
          if header("streamtype").lowercased() == "error" {
            if let outcome: Outcome = unpaired.removeValue(forKey: request) {
              await outcome.note(stream: id, spdy)
            } else {
              waiting[request] = id
            }
            continue
          }
          let (port, outcome): (String, Outcome) = (header("port"), Outcome())
          if let errors: UInt32 = waiting.removeValue(forKey: request) {
            await outcome.note(stream: errors, spdy)
          } else if !request.isEmpty, unpaired.count < Limits.pairs {
            unpaired[request] = outcome
          }
          let connection: Task<ByteStream?, Never> = Task { await open(id, port: port, outcome, spdy) }
          targets.updateValue(Target(connection: connection, outcome: outcome), forKey: id)?.close(within: halfClose)
        case .data(let id, let bytes, let isLast):
          guard targets[id]?.hasClientEnded == false else { continue }
          let weight: Int = max(bytes.count, 1 << 10)
          targets[id]?.hasClientEnded = isLast
          targets[id]?.enqueue { [halfClose] connection in
            if !bytes.isEmpty { try? await connection?.write(bytes) }
            report.yield(weight)
            guard isLast else { return }
            connection?.finishWriting()
            Task {
              try? await Task.pause(for: halfClose)
              connection?.close()
            }
          }
          queued += weight
          while queued > Limits.queuedBytes {
            guard let delivered: Int = await reports.next() else { break loop }
            queued -= delivered
          }
        case .reset(let id): targets.removeValue(forKey: id)?.close(within: halfClose)
        case .goAway: break loop
        case .accepted, .ping: break
        }
      }
    } catch {
      // The connection is broken, or speaks something else: its targets close below.
    }
    for target in targets.values { target.close(within: halfClose) }
    spdy.close()
  }

  /// Why there is no connection to a port, in Kubernetes' words.
  struct Refusal: Error {
    var message: String
  }

  /// Connects to a port on the pod's loopback, or else at one of its addresses. A server may listen only there, and
  /// gVisor and virtual machines have a loopback of their own, which the node can't reach.
  func connect(_ port: UInt16) async -> Result<ByteStream, Refusal> {
    do {
      return .success(try await runtime.connect(to: sandbox.id, port: port))
    } catch {
      // Another error may mean that the sandbox has stopped, and that another pod has its address.
      for address in sandbox.addresses where error is SystemError {
        if let connection: ByteStream = try? await Self.connect(to: address, port) { return .success(connection) }
      }
      let reason: String = (error as? SystemError)?.number == ECONNREFUSED ? "connect: connection refused" : "\(error)"
      return .failure(
        Refusal(
          message:
            "error forwarding port \(port) to pod \(sandbox.id), uid : failed to execute portforward in "
            + "network namespace: failed to connect to localhost:\(port) inside namespace "
            + "\"\(sandbox.id)\", IPv4: dial tcp4 127.0.0.1:\(port): \(reason)"))
    }
  }

  private static func connect(to address: String, _ port: UInt16) async throws -> ByteStream {
    let opening: ByteStream.Opening = ByteStream.Opening()
    _ = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .channelOption(.autoRead, value: false)
      .channelOption(.allowRemoteHalfClosure, value: true)
      .channelInitializer { opening.initialize($0) }
      .connectTimeout(Limits.connect).connect(to: SocketAddress(ipAddress: address, port: Int(port))).get()
    return try opening.stream
  }

  private func open(_ id: UInt32, port: String, _ outcome: Outcome, _ spdy: SPDYConnection) async -> ByteStream? {
    func end(_ message: String) async {
      await outcome.note(message: message, spdy)
      try? await spdy.send(SPDYWriter.data(id, [], isLast: true))
    }
    guard let number = UInt16(port), number > 0 else {
      await end("error forwarding port \(port) to pod \(sandbox.podUID): invalid port number")
      return nil
    }
    let connection: ByteStream
    switch await connect(number) {
    case .success(let made): connection = made
    case .failure(let refusal):
      await end(refusal.message)
      return nil
    }
    Task {
      do {
        while let bytes = try await connection.read() {
          for start in stride(from: 0, to: bytes.count, by: Limits.pieceBytes) {
            let piece = Array(bytes[start..<min(start + Limits.pieceBytes, bytes.count)])
            try await spdy.send(SPDYWriter.data(id, piece))
          }
        }
      } catch {
        // The pod's side broke: to the client that is the end.
      }
      await end("")
    }
    return connection
  }
}
