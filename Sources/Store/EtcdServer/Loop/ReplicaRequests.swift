import HTTP2
import MVCC
import NIOCore
import Primitives
import Replica

/// Sends a request to the replica and runs a closure with the reply, on the event loop.
///
/// A closure costs an allocation, so writes, reads of keys, watches and keep-alives have their own `PendingReplies`.
/// Closures capture their service as `unowned`: only `ServerLoop`, which owns the services, delivers replies.
final class ReplicaRequests {
  /// Calls a method of `ReplicaFront` with this token and sink.
  typealias Send = (_ token: UInt64, _ sink: any ReplySink) -> Void

  private let eventLoop: any EventLoop
  private let catchUpTimeout: Duration
  private let front: any ReplicaFront
  private let sink: LoopSink
  private let responder: Responder
  private var pending = PendingReplies<(Reply.Outcome) -> Void>(for: .replicaRequests)

  init(
    eventLoop: any EventLoop, front: any ReplicaFront, sink: LoopSink, responder: Responder, electionTimeout: Duration
  ) {
    self.eventLoop = eventLoop
    // Long enough for a leader election.
    catchUpTimeout = electionTimeout * 2
    self.front = front
    self.sink = sink
    self.responder = responder
  }

  /// Passes on every outcome, failures too.
  func request(_ send: Send, then: @escaping (Reply.Outcome) -> Void) {
    let token = pending.add(then)
    send(token, sink)
  }

  /// Fails `call` if the request fails, and passes on every other outcome.
  func request(for call: Call, _ send: Send, then: @escaping (Reply.Outcome) -> Void) {
    request(send) { [responder] outcome in
      if case .failed(let error) = outcome { responder.fail(call, GRPCStatus(error)) } else { then(outcome) }
    }
  }

  /// Waits for a view that holds every write acknowledged so far, or fails `call`.
  func linearizableRead(for call: Call, then: @escaping (StoreView, Term) -> Void) {
    request(for: call, front.requestRead) { outcome in
      if case .readable(let view, let term) = outcome { then(view, term) }
    }
  }

  /// Runs `then` once the published view holds every write acknowledged so far, or after a timeout.
  ///
  /// For a call that needs no quorum and names a revision that this member lacks. Its client may have that revision
  /// from another member.
  func catchUp(then: @escaping () -> Void) {
    var waiting: (() -> Void)? = then
    let timeout = eventLoop.assumeIsolated().scheduleTask(in: TimeAmount(catchUpTimeout)) { [responder] in
      waiting.take()?()
      responder.flush()
    }
    request(front.requestRead) { _ in
      timeout.cancel()
      waiting.take()?()
    }
  }

  /// Proposes a change of members or alarms and waits until this member has applied it, or fails `call`.
  func change(_ command: ClusterCommand, for call: Call, then: @escaping () -> Void) {
    request(for: call) { token, sink in
      front.change(command, token: token, sink: sink)
    } then: { _ in
      then()
    }
  }

  func received(_ reply: Reply) {
    guard let then = pending.take(reply.token) else { return }
    then(reply.outcome)
  }
}
