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
    /// How long a pod may go on sending after the client has ended its direction. kubectl reports a closed connection
    /// and a half-closed one alike.
    static let halfClose: Duration = .seconds(5)
  }

  let runtime: any ContainerRuntime
  let sandbox: SandboxStatus
  var halfClose: Duration = Limits.halfClose

  private struct Target {
    /// Closing it ends both of the client's streams, for which kubectl waits.
    var connection: ByteStream
    /// The client has ended its direction.
    var hasClientEnded = false
  }

  /// Serves until the client goes.
  func run(_ stream: ByteStream) async {
    let spdy = SPDYConnection(stream)
    /// Error streams that wait for their data stream, by request.
    var waiting: [String: UInt32] = [:]
    var targets: [UInt32: Target] = [:]
    do {
      loop: while let event = try await spdy.next() {
        switch event {
        case .opened(let id, let headers, _):
          func header(_ name: String) -> String {
            headers.first { $0.name.lowercased() == name }?.value ?? ""
          }
          // Of streams that both sides have ended clients say nothing more.
          targets = targets.filter { !$0.value.hasClientEnded || !$0.value.connection.hasEnded }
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
          targets[id] = await open(id, errors: errors, port: header("port"), spdy)
        case .data(let id, let bytes, let isLast):
          guard let target = targets[id] else { continue }
          if !bytes.isEmpty { try? await target.connection.write(bytes) }
          if isLast, !target.hasClientEnded {
            target.connection.finishWriting()
            targets[id]?.hasClientEnded = true
            Task { [connection = target.connection, halfClose] in
              try? await Task.pause(for: halfClose)
              connection.close()
            }
          }
        case .reset(let id): targets.removeValue(forKey: id)?.connection.close()
        case .goAway: break loop
        case .accepted, .ping: break
        }
      }
    } catch {
      // The connection is broken, or speaks something else: its targets close below.
    }
    for target in targets.values { target.connection.close() }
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
    _ id: UInt32, errors: UInt32?, port: String, _ spdy: SPDYConnection
  ) async -> Target? {
    func end(_ message: String) async {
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
    return Target(connection: connection)
  }
}
