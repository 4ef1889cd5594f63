import CLinux
import Foundation
import Linux
import NodeAgent

/// The client of a node's `DoctorSocket`. Its calls block.
final class AgentConnection: Sendable {
  private static let lineBytes: Int = 1 << 20

  let settings: DoctorSocket.Settings
  private let socket: Descriptor

  /// - Throws: a ``Finding``.
  init(_ node: Installation.Node, timeout: Duration) throws {
    guard geteuid() == 0 else { throw Finding.needsRoot(to: "ask the node's agent") }
    let handle = clinux_connect("\(node.directory)/\(DoctorSocket.folder)", DoctorSocket.name)
    let socket = Descriptor(owning: handle)
    let settings: DoctorSocket.Settings
    do {
      try SystemError.check(handle, "connect")
      settings = try Self.receive(from: socket, timeout: timeout)
    } catch {
      throw Finding.failure(
        "AgentDown", "the agent of node \(node.name) doesn't answer: \(error)",
        remedy: "start Martlet, or restart it after an upgrade; read logs/node-\(node.name).log")
    }
    guard settings.pidNamespace == Disk.target(ofLink: "/proc/self/ns/pid") else {
      throw Finding.skipped(
        "OtherContainer", "the agent runs in another pid namespace", remedy: "run 'martlet doctor' in its container")
    }
    self.settings = settings
    self.socket = socket
  }

  /// - Returns: the pid of a process in a new pod's network.
  func startPod(timeout: Duration) throws -> Int32 {
    send(socket.number, "\n", 1, Int32(MSG_NOSIGNAL))
    switch try Self.receive(from: socket, timeout: timeout) as DoctorSocket.Pod {
    case .running(let pid): return pid
    case .failed(let error):
      throw Finding.failure(
        "PodFailed", "node \(settings.name) can't start a pod: \(error)",
        remedy: "see the 'kernel' and 'disk' checks, and read logs/node-\(settings.name).log")
    }
  }

  /// Waits a while for the removal, which the agent finishes in any case.
  func removePod() {
    shutdown(socket.number, Int32(SHUT_WR))
    let _: DoctorSocket.Pod? = try? Self.receive(from: socket, timeout: Checkup.Limits.answer)
  }

  private static func receive<Message: Decodable>(
    from socket: borrowing Descriptor, timeout: Duration
  ) throws -> Message {
    let line = try socket.readLine(upTo: lineBytes, milliseconds: Int32(timeout / .milliseconds(1)))
    return try JSONDecoder().decode(Message.self, from: Data(line))
  }
}
