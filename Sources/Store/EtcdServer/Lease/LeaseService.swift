import EtcdWire
import Foundation
import HTTP2
import MVCC
import Primitives
import Replica

/// The Lease service. Grants and revocations go through the log; only the leader knows the remaining time.
final class LeaseService {
  /// A LeaseKeepAlive call.
  private final class KeepAliveStream {
    let call: Call
    private let credential: CredentialTable.Hold
    /// Requests that have no response yet.
    var unanswered = 0
    /// The client sends no more requests, so the call ends with its last response.
    var isHalfClosed = false

    init(_ call: Call, credential: CredentialTable.Hold) {
      self.call = call
      self.credential = credential
    }
  }

  private let front: any ReplicaFront
  private let sink: LoopSink
  private let responder: Responder
  private let proposals: ProposalBatcher
  private let replica: ReplicaRequests
  private let authenticator: Authenticator
  private let tick: EventLoopTick
  private let minimumSeconds: Int64

  private var ids: LeaseIDs
  private var streams: [StreamKey: KeepAliveStream] = [:]
  private var renewals = PendingReplies<(call: Call, id: LeaseID)>(for: .keepAlives)
  /// The renewals of this tick, which go to the replica together.
  private var gathered: [(lease: LeaseID, token: UInt64)] = []

  init(_ context: LoopContext) {
    minimumSeconds = context.settings.minimumLeaseSeconds
    ids = LeaseIDs(reserves: !context.settings.protectedPrefixes.isEmpty)
    front = context.front
    sink = context.sink
    responder = context.responder
    proposals = context.proposals
    replica = context.replica
    authenticator = context.authenticator
    tick = context.tick
  }

  // MARK: Unary calls

  func handle(_ call: Call, _ message: UnsafeRawBufferPointer, _ caller: Caller) {
    do throws(WireError) {
      switch call.method {
      case .leaseGrant: grant(try LeaseGrantRequest(message), message, call, caller)
      case .leaseRevoke: proposals.propose(.leaseRevoke, try LeaseRevokeRequest(message), message, for: call, caller)
      case .leaseTimeToLive: timeToLive(try LeaseTimeToLiveRequest(message), call, caller)
      case .leaseLeases: list(call, caller) { _, _ in true }
      default: responder.failUnimplemented(call)
      }
    } catch {
      responder.fail(call, GRPCStatus(error))
    }
  }

  private func grant(_ request: LeaseGrantRequest, _ message: UnsafeRawBufferPointer, _ call: Call, _ caller: Caller) {
    if let error = request.check() { return responder.fail(call, error) }
    let id = request.id == 0 ? ids.next(now: Date()) : LeaseID(request.id)
    func propose(_ body: UnsafeRawBufferPointer) {
      proposals.proposeLeaseGrant(id: id, minimumSeconds: minimumSeconds, body: body, for: call, caller)
    }
    if request.hasUnknownFields { request.encoded().withUnsafeBytes { propose($0) } } else { propose(message) }
  }

  private func timeToLive(_ request: LeaseTimeToLiveRequest, _ call: Call, _ caller: Caller) {
    let (id, wantsKeys) = (LeaseID(request.id), request.wantsKeys)
    if caller.isChecked, wantsKeys, !authorizeKeys(of: id, in: front.view, call, caller) { return }
    replica.request { token, sink in
      front.leaseTime(lease: id, token: token, sink: sink)
    } then: { [unowned self] outcome in
      withLeaseTime(outcome, for: call) { time in
        // The leader told the time, but the keys come from this member, which may lag behind.
        replica.linearizableRead(for: call) { [unowned self] view, term in
          // Other keys may have been attached since the request came.
          if wantsKeys, view.isAuthEnabled, !authorizeKeys(of: id, in: view, call, caller) { return }
          let body = Self.encodeTimeToLive(id, time, keysFrom: wantsKeys ? view : nil)
          responder.respond(call, view.revision, term, body: body)
        }
      }
    }
  }

  /// Whether the caller may read all keys of a lease. If not, the call fails.
  private func authorizeKeys(of id: LeaseID, in view: StoreView, _ call: Call, _ caller: Caller) -> Bool {
    do throws(ApplyError) {
      try view.authorizeKeys(of: id, caller.user)
      return true
    } catch {
      responder.fail(call, GRPCStatus(error))
      return false
    }
  }

  private static func encodeTimeToLive(_ id: LeaseID, _ time: LeaseTime?, keysFrom view: StoreView?) -> [UInt8] {
    var body: [UInt8] = []
    body.append(field: 2, int64: id.rawValue)
    body.append(field: 3, int64: time?.remaining ?? -1)
    guard let time else { return body }
    body.append(field: 4, int64: time.granted)
    guard let view else { return body }
    for key in view.keys(of: id) { key.withUnsafeBytes { LeaseTimeToLiveResponse.append(key: $0, to: &body) } }
    return body
  }

  /// Lists leases by expiry, as etcd does. Only the leader knows expiries; other members list by id.
  func list(_ call: Call, _ caller: Caller, where isListed: @escaping (LeaseID, StoreView) -> Bool) {
    let view = front.view
    if view.isAuthEnabled {
      do throws(ApplyError) { try view.authorizeLeaseList(caller.user) } catch {
        return responder.fail(call, GRPCStatus(error))
      }
    }
    replica.request(for: call, front.listLeases) { [unowned self] outcome in
      guard case .leaseDeadlines(let deadlines) = outcome else { return }
      let view = front.view
      do throws(ApplyError) { try view.checkLoaded() } catch { return responder.fail(call, GRPCStatus(error)) }
      let leases: [LeaseID] =
        deadlines.isEmpty
        ? view.leases().map(\.id)
        : deadlines.sorted { ($0.deadline, $0.id) < ($1.deadline, $1.id) }.map { $0.id }
      var body: [UInt8] = []
      for lease in leases where isListed(lease, view) {
        body.append(field: 2, message: EtcdWire.LeaseStatus(id: lease.rawValue))
      }
      responder.respond(call, view.revision, front.term, body: body)
    }
  }

  /// Passes on the time that the leader told, nil for an unknown lease; or fails the call.
  @inline(__always)
  private func withLeaseTime(_ outcome: Reply.Outcome, for call: Call, _ body: (LeaseTime?) -> Void) {
    switch outcome {
    case .leaseTime(let time): body(time)
    case .failed(.leaseNotFound): body(nil)
    // As in etcd, a client that waited in vain for a leader is told so.
    case .failed(.timedOut) where front.status.leader == nil: responder.fail(call, EtcdError.noLeader)
    case .failed(let error): responder.fail(call, GRPCStatus(error))
    default: break
    }
  }

  // MARK: LeaseKeepAlive

  func addStream(_ call: Call) {
    streams[call.key] = KeepAliveStream(call, credential: authenticator.holdCredential(of: call))
  }

  func removeStream(_ call: Call) { streams[call.key] = nil }

  func failStreams(_ status: GRPCStatus) {
    for stream in streams.values { responder.fail(stream.call, status) }
  }

  /// Ends the call once its requests are answered.
  func halfClosed(_ call: Call) {
    guard let stream = streams[call.key], stream.unanswered > 0 else { return responder.finish(call) }
    stream.isHalfClosed = true
  }

  func received(_ message: UnsafeRawBufferPointer, on call: Call) {
    streams[call.key]?.unanswered += 1
    guard front.isAuthEnabled else { return renew(message, call, as: nil) }
    let credential = call.connection.eventCredential
    let identity = authenticator.identify(call.connection, credential)
    guard case .unknownYet = identity else { return renew(message, call, as: identity) }
    authenticator.awaitLogin(call, credential, message) { [unowned self] message, identity in
      renew(message, call, as: identity)
    }
  }

  /// - Parameter identity: nil while authentication is off.
  private func renew(_ message: UnsafeRawBufferPointer, _ call: Call, as identity: Identity?) {
    do throws(WireError) {
      let id = LeaseID(try LeaseKeepAliveRequest(message).id)
      if let identity, let status = refusal(toRenew: id, as: identity) { return responder.fail(call, status) }
      gathered.append((id, renewals.add((call, id))))
      tick.scheduleEnd()
    } catch {
      responder.fail(call, GRPCStatus(error))
    }
  }

  func submitRenewals() {
    if gathered.isEmpty { return }
    front.keepAlive(exchange(&gathered, with: []), sink: sink)
  }

  /// A user may renew a lease if they may write all of its keys.
  private func refusal(toRenew id: LeaseID, as identity: Identity) -> GRPCStatus? {
    guard identity.isValid else { return GRPCStatus(EtcdError.invalidAuthToken) }
    do throws(ApplyError) {
      try front.view.authorizeRenewal(of: id, identity.user)
      return nil
    } catch {
      return GRPCStatus(error)
    }
  }

  /// Takes the leader's reply to a renewal.
  func received(_ reply: Reply) {
    guard let (call, id) = renewals.take(reply.token) else { return }
    withLeaseTime(reply.outcome, for: call) { sendRenewal(of: id, $0, on: call) }
  }

  /// A renewed lease has its full TTL again. An unknown lease has a TTL of zero.
  private func sendRenewal(of id: LeaseID, _ time: LeaseTime?, on call: Call) {
    if time != nil { responder.metrics.renewals &+= 1 }
    let response = responder.encodedHeader(front.view.revision, front.term) { fields in
      fields.append(field: 2, int64: id.rawValue)
      fields.append(field: 3, int64: time?.granted ?? 0)
    }
    responder.sendControl(call, response)
    guard let stream = streams[call.key] else { return }
    stream.unanswered -= 1
    if stream.isHalfClosed, stream.unanswered == 0 { responder.finish(call) }
  }
}
