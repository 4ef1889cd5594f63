import CLinux
import Dispatch
import Glibc

/// Holds a proxy's listening sockets in another process. After a crash, new connections then wait in the kernel's
/// backlog for the next proxy instead of being refused.
///
/// It listens beside the `HandoverSocket` and uses its messages. Each caller gets the kept sockets, and may answer with
/// the sockets to keep from now on. A proxy does so at every change and every `renewal`. Sockets that no proxy renews
/// are closed, so that clients and health checks don't wait for a proxy that can't start.
public final class SocketKeeper: @unchecked Sendable {
  public static let renewal: Duration = .seconds(5)
  /// Appended to the handover socket's name.
  static let suffix: String = ".keeper.sock"

  private let queue: DispatchQueue = DispatchQueue(label: "socket keeper")
  private let callers: any DispatchSourceRead
  private let expiry: any DispatchSourceTimer
  /// Used only on `queue`.
  private var kept: [CInt] = [] {
    didSet { for descriptor in oldValue { close(descriptor) } }
  }
  /// Used only on `queue`.
  private var hasExpired: Bool = false

  /// Whether no proxy has renewed its sockets in time, or has called at all.
  public var isAbandoned: Bool { queue.sync { hasExpired } }

  /// Runs until `stop`.
  ///
  /// - Parameters:
  ///   - seconds: how long sockets are kept without a renewal.
  ///   - onChange: called when `isAbandoned` has changed. It must not call the keeper.
  public init(
    directory: String, handoverName: String, seconds: Double = 60, onChange: @escaping @Sendable () -> Void = {}
  ) throws(HandoverSocket.Failure) {
    let listener = try HandoverSocket.listen(in: directory + "/", name: handoverName + Self.suffix)
    callers = DispatchSource.makeReadSource(fileDescriptor: listener, queue: queue)
    expiry = DispatchSource.makeTimerSource(queue: queue)
    callers.setEventHandler { [self] in
      let connection = clinux_accept(listener)
      guard connection >= 0 else { return }
      defer { close(connection) }
      guard HandoverSocket.send(kept, to: connection), let new = HandoverSocket.receive(from: connection) else {
        return
      }
      kept = new
      expiry.schedule(deadline: .now() + seconds)
      if exchange(&hasExpired, with: false) { onChange() }
    }
    callers.setCancelHandler { close(listener) }
    expiry.setEventHandler { [self] in
      kept = []
      hasExpired = true
      onChange()
    }
    expiry.schedule(deadline: .now() + seconds)
    expiry.activate()
    callers.activate()
  }

  /// Returns when the kept sockets are closed.
  public func stop() {
    callers.cancel()
    expiry.cancel()
    queue.sync { kept = [] }
  }
}
