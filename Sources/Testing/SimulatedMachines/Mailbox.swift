/// Messages for one task of the process that made the mailbox, like a socket's receive buffer.
final class Mailbox<Message: Sendable>: @unchecked Sendable {
  private let owner: SimulatedProcess = world.current
  private var messages: ArraySlice<Message> = []
  private var receiver: UnsafeContinuation<Void, Never>?
  /// Numbers the waits, so that the timeout of an earlier wait doesn't end the current one.
  private var waitCount: Int = 0

  func put(_ message: Message) {
    messages.append(message)
    wake()
  }

  /// Returns nil after the timeout.
  func receive(within timeout: Duration?) async throws(CancellationError) -> Message? {
    if messages.isEmpty, !Task.isCancelled {
      waitCount += 1
      if let timeout {
        world.after(timeout) { [weak self, waitCount] in if self?.waitCount == waitCount { self?.wake() } }
      }
      await withTaskCancellationHandler {
        await withUnsafeContinuation { if messages.isEmpty, !Task.isCancelled { receiver = $0 } else { $0.resume() } }
      } onCancel: {
        wake()
      }
    }
    if Task.isCancelled { throw CancellationError() }
    return messages.popFirst()
  }

  private func wake() { world.act(as: owner) { receiver.take()?.resume() } }
}
