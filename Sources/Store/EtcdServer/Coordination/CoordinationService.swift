import EtcdProto
import EtcdWire
import HTTP2
import NIOCore
import Primitives
import SwiftProtobuf

/// The v3lock and v3election services. It makes a `CoordinationCall` for each request and keeps it until it has ended.
final class CoordinationService {
  private let eventLoop: any EventLoop
  private let responder: Responder
  private let authenticator: Authenticator
  /// Calls whose clients wait. A call that has not ended is either here or in `abandoned`.
  private var active: [StreamKey: CoordinationCall] = [:]
  /// Calls whose clients left, until they have removed their keys and leases.
  private var abandoned: [ObjectIdentifier: CoordinationCall] = [:]

  init(_ context: LoopContext) {
    eventLoop = context.eventLoop
    responder = context.responder
    authenticator = context.authenticator
  }

  /// - Parameter server: takes the KV, Lease and Watch calls that this call is made of. It is not retained.
  func handle(_ call: Call, _ message: UnsafeRawBufferPointer, server: any GRPCServerDelegate) throws {
    guard active.count + abandoned.count < EtcdServerLimits.coordinationCalls else {
      return responder.fail(call, EtcdError.tooManyRequests)
    }
    let context = CoordinationCall.Context(
      client: call, credential: authenticator.holdCredential(of: call), server: server, eventLoop: eventLoop,
      responder: responder, onEnd: { [unowned self] in remove($0) })
    guard let made = try Self.makeCall(context, Array(message)) else { return responder.failUnimplemented(call) }
    active[call.key] = made
    made.start()
  }

  private static func makeCall(_ context: CoordinationCall.Context, _ bytes: [UInt8]) throws -> CoordinationCall? {
    switch context.client.method {
    case .lock:
      let request = try V3lockpb_LockRequest(serializedBytes: bytes)
      return LockCall(context, name: Array(request.name), value: [], lease: request.lease)
    case .campaign:
      let request = try V3electionpb_CampaignRequest(serializedBytes: bytes)
      return CampaignCall(context, name: Array(request.name), value: Array(request.value), lease: request.lease)
    case .unlock: return UnlockCall(context, try V3lockpb_UnlockRequest(serializedBytes: bytes))
    case .proclaim: return ProclaimCall(context, try V3electionpb_ProclaimRequest(serializedBytes: bytes))
    case .resign: return ResignCall(context, try V3electionpb_ResignRequest(serializedBytes: bytes))
    case .observe: return ObserveCall(context, try V3electionpb_LeaderRequest(serializedBytes: bytes))
    case .leader: return LeaderCall(context, try V3electionpb_LeaderRequest(serializedBytes: bytes))
    default: return nil
    }
  }

  /// The client left. The call now removes what it has written.
  func cancelled(_ client: Call) {
    guard let call = active.removeValue(forKey: client.key) else { return }
    abandoned[ObjectIdentifier(call)] = call
    call.clientLeft()
  }

  /// The client has read what was sent to it.
  func writable(_ client: Call) { active[client.key]?.clientCaughtUp() }

  /// Fails the calls whose deadline has passed.
  func expire(at now: Instant) {
    for call in active.values {
      guard let deadline = call.deadline, deadline <= now else { continue }
      cancelled(call.client)
      responder.fail(call.client, GRPCStatus.deadlineExceeded)
    }
  }

  func failCalls(_ status: GRPCStatus) {
    for call in active.values { call.fail(status) }
  }

  private func remove(_ call: CoordinationCall) {
    if abandoned.removeValue(forKey: ObjectIdentifier(call)) == nil { active[call.client.key] = nil }
  }
}
