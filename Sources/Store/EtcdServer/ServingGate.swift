import NIOCore
import Synchronization

/// Lets clients in once the member serves.
///
/// Until then, connections are accepted but get no response, as with an etcd that is starting. So a client with several
/// endpoints tries another one, and no client reads an incomplete state. Health checks and metrics are still served.
final class ServingGate: Sendable {
  private let isOpen: Atomic<Bool>
  private let opened: EventLoopPromise<Void>

  init(isOpen: Bool, on eventLoop: any EventLoop) {
    self.isOpen = Atomic(isOpen)
    opened = eventLoop.makePromise()
    if isOpen { opened.succeed() }
  }

  deinit { shut() }

  /// A future that succeeds when the gate opens, and fails if the member stops first. Nil if the gate is already open.
  var opening: EventLoopFuture<Void>? { isOpen.load(ordering: .acquiring) ? nil : opened.futureResult }

  func open() {
    if !isOpen.exchange(true, ordering: .acquiringAndReleasing) { opened.succeed() }
  }

  /// Called when the member stops. Fails `opening` for all waiting clients.
  func shut() {
    if !isOpen.exchange(true, ordering: .acquiringAndReleasing) { opened.fail(ChannelError.eof) }
  }
}
