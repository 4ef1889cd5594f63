import Containers
import Glibc
import HTTPServer
import HostEnvironment
import Linux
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
  }

  let runtime: any ContainerRuntime
  let sandbox: SandboxStatus
  var halfClose: Duration = Limits.halfClose

  /// One forwarded connection. Connecting and writing happen beside the loop that reads the client: a server with a
  /// short backlog may accept the next connection only after it has read the request of the one before.
  private struct Target {
    /// Nil after a failure. Closing it ends both of the client's streams, for which kubectl waits.
    let connection: Task<ByteStream?, Never>
    let progress: Progress
    /// The last write; each waits for the one before.
    var delivery: Task<Void, Never>?
    /// The client has ended its direction.
    var hasClientEnded = false

    /// Clients say nothing more of a connection that has failed, or that both sides have ended.
    var isOver: Bool {
      progress.hasFailed.load(ordering: .relaxed) || hasClientEnded && progress.hasPodEnded.load(ordering: .relaxed)
    }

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

  private final class Progress: Sendable {
    let hasFailed: Atomic<Bool> = Atomic(false)
    let hasPodEnded: Atomic<Bool> = Atomic(false)
  }

  /// Serves until the client goes.
  func run(_ stream: ByteStream) async {
    let spdy = SPDYConnection(stream)
    /// Error streams that wait for their data stream, by request.
    var waiting: [String: UInt32] = [:]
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
            waiting[request] = id
            continue
          }
          let errors = waiting.removeValue(forKey: request)
          let (port, progress): (String, Progress) = (header("port"), Progress())
          let connection: Task<ByteStream?, Never> = Task { await open(id, errors: errors, port: port, progress, spdy) }
          targets.updateValue(Target(connection: connection, progress: progress), forKey: id)?.close(within: halfClose)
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

  /// Connects to a port on the pod's loopback.
  func connect(_ port: UInt16) async -> Result<ByteStream, Refusal> {
    do {
      return .success(try await runtime.connect(to: sandbox.id, port: port))
    } catch {
      let reason: String = (error as? SystemError)?.number == ECONNREFUSED ? "connect: connection refused" : "\(error)"
      return .failure(
        Refusal(
          message:
            "error forwarding port \(port) to pod \(sandbox.id), uid : failed to execute portforward in "
            + "network namespace: failed to connect to localhost:\(port) inside namespace "
            + "\"\(sandbox.id)\", IPv4: dial tcp4 127.0.0.1:\(port): \(reason)"))
    }
  }

  private func open(
    _ id: UInt32, errors: UInt32?, port: String, _ progress: Progress, _ spdy: SPDYConnection
  ) async -> ByteStream? {
    func end(_ message: String) async {
      progress.hasFailed.store(!message.isEmpty, ordering: .relaxed)
      progress.hasPodEnded.store(true, ordering: .relaxed)
      if let errors {
        try? await spdy.send(SPDYWriter.data(errors, Array(message.utf8), isLast: true))
      }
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
