import EtcdWire
import HTTP2
import MVCC
import Primitives
import Replica

/// The writes of one event loop: batches them for the Raft log, and answers each call with its command's result.
///
/// A request's bytes are copied once, into the batch, in the form that goes to the log.
final class ProposalBatcher {
  /// Sees a command's result first, and returns true if it answers the call itself.
  typealias Interceptor = (CommandResult, Term) -> Bool

  private struct Proposal {
    let call: Call
    let deadline: Instant?
    /// When the call's bytes came.
    let begun: Instant
    /// A proposal with an interceptor doesn't expire.
    let interceptor: Interceptor?
  }

  /// Sends a response that the store has deferred. Set once, by `KVService`.
  var onDeferred: (Call, DeferredResponse, Revision, Term) -> Void = { _, _, _, _ in }

  private let front: any ReplicaFront
  private let sink: LoopSink
  private let responder: Responder
  private let tick: EventLoopTick
  /// The batch that is not submitted yet: encoded commands, and one token for each.
  private var commands: [UInt8] = []
  private var tokens: [UInt64] = []
  private var pending = PendingReplies<Proposal>(for: .proposals)

  init(front: any ReplicaFront, sink: LoopSink, responder: Responder, tick: EventLoopTick) {
    self.front = front
    self.sink = sink
    self.responder = responder
    self.tick = tick
  }

  // MARK: Proposing

  /// Proposes a client's request, which was decoded from `message`. Unknown fields are dropped: see `Canonical.swift`.
  @inline(__always)
  func propose(
    _ kind: CommandKind, _ request: some WireMessage, _ message: UnsafeRawBufferPointer, for call: Call,
    _ caller: Caller, interceptor: Interceptor? = nil
  ) {
    if request.hasUnknownFields {
      request.encoded().withUnsafeBytes { propose(kind, body: $0, for: call, caller, interceptor: interceptor) }
    } else {
      propose(kind, body: message, for: call, caller, interceptor: interceptor)
    }
  }

  /// Proposes an encoded command.
  func propose(
    _ kind: CommandKind, body: UnsafeRawBufferPointer, for call: Call, _ caller: Caller, interceptor: Interceptor? = nil
  ) {
    if caller.isChecked { return proposeAsUser(kind, extra: [], body, call, caller, interceptor) }
    CommandBatch.append(kind, body: body, to: &commands)
    addPending(call, interceptor)
  }

  /// Proposes a lease grant, whose command also carries the id and the minimum TTL.
  func proposeLeaseGrant(
    id: LeaseID, minimumSeconds: Int64, body: UnsafeRawBufferPointer, for call: Call, _ caller: Caller
  ) {
    if caller.isChecked {
      var extra: [UInt8] = []
      extra.append(littleEndian: id.rawValue)
      extra.append(littleEndian: minimumSeconds)
      return proposeAsUser(.leaseGrant, extra: extra, body, call, caller, nil)
    }
    CommandBatch.appendLeaseGrant(id: id, minimumSeconds: minimumSeconds, body: body, to: &commands)
    addPending(call, nil)
  }

  /// The command carries the user's name, and the store authorizes it when it applies it.
  private func proposeAsUser(
    _ kind: CommandKind, extra: [UInt8], _ body: UnsafeRawBufferPointer, _ call: Call, _ caller: Caller,
    _ interceptor: Interceptor?
  ) {
    guard let user = caller.user else { return responder.fail(call, EtcdError.userEmpty) }
    var revision = authRevision(of: user, for: kind)
    // As in etcd, a user change that is applied before a command only invalidates that command if it touches keys.
    if touchesNoKey(kind, body), user.revision == nil || revision >= front.view.auth.revision { revision = .max }
    user.user.withUnsafeBytes { name in
      let authorization = CommandBatch.Authorization(revision: revision, user: name)
      extra.withUnsafeBytes {
        CommandBatch.append(kind, extra: $0, authorization: authorization, body: body, to: &commands)
      }
    }
    addPending(call, interceptor)
  }

  private func touchesNoKey(_ kind: CommandKind, _ body: UnsafeRawBufferPointer) -> Bool {
    guard kind == .leaseRevoke else { return kind == .leaseGrant || kind == .compact }
    return (try? LeaseRevokeRequest(body)).flatMap { front.view.lease(LeaseID($0.id)) }?.keyCount == 0
  }

  /// The auth revision that a command carries. Every change of users or roles outdates signed tokens. As in etcd,
  /// root's outdated token can't write keys, but is still good for leases and administration.
  private func authRevision(of caller: AuthCaller, for kind: CommandKind) -> UInt64 {
    let auth = front.view.auth
    guard let revision = caller.revision else { return auth.revision }
    if kind == .put || kind == .deleteRange || kind == .txn { return revision }
    return revision < auth.revision && auth.user(caller.user)?.isRoot == true ? auth.revision : revision
  }

  @inline(__always)
  private func addPending(_ call: Call, _ interceptor: Interceptor?) {
    let proposal = Proposal(
      call: call, deadline: call.connection.deadline(of: call.stream), begun: call.connection.receivedAt,
      interceptor: interceptor)
    tokens.append(pending.add(proposal))
    if commands.count >= EtcdServerLimits.batchBytes { submit() }
    tick.scheduleEnd()
  }

  /// Hands the batch to the writer.
  func submit() {
    if tokens.isEmpty { return }
    let batch = ProposalBatch(commands: commands, tokens: tokens, sink: sink)
    commands = []
    tokens = []
    // The next batch is likely as large.
    commands.reserveCapacity(min(batch.commands.count, EtcdServerLimits.batchBytes))
    tokens.reserveCapacity(batch.tokens.count)
    front.submit(batch)
  }

  // MARK: Answering

  func received(_ reply: Reply, at now: Instant) {
    guard let proposal = pending.take(reply.token) else { return }
    switch reply.outcome {
    case .applied(let result, let term):
      if let interceptor = proposal.interceptor, interceptor(result, term) { return }
      switch result.body {
      case .empty: responder.respond(proposal.call, result.revision, term, body: [])
      case .encoded(let bytes): responder.respond(proposal.call, result.revision, term, body: bytes)
      case .deferred(let response): onDeferred(proposal.call, response, result.revision, term)
      case .error(let error):
        recordDuration(of: proposal, isOK: false, at: now)
        return responder.fail(proposal.call, GRPCStatus(error))
      }
      recordDuration(of: proposal, isOK: true, at: now)
    case .failed(let error):
      if proposal.interceptor == nil { recordDuration(of: proposal, isOK: false, at: now) }
      responder.fail(proposal.call, GRPCStatus(error))
    default: break
    }
  }

  @inline(__always)
  private func recordDuration(of proposal: Proposal, isOK: Bool, at now: Instant) {
    responder.metrics.requestTimes.record(
      proposal.call.method, isOK: isOK, nanoseconds: now.nanoseconds(since: proposal.begun))
  }

  /// Fails the calls whose deadline has passed. Their commands may still be applied.
  func expire(at now: Instant) {
    let expired = pending.takeAll { proposal in
      guard let deadline = proposal.deadline else { return false }
      return deadline <= now && proposal.interceptor == nil
    }
    for proposal in expired { responder.fail(proposal.call, GRPCStatus.deadlineExceeded) }
  }
}
