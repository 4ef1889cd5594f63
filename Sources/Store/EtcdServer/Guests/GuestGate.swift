import EtcdWire
import Foundation
import HTTP2
import MVCC
import Primitives
import Replica

/// Stands between guests' connections and the `ServerLoop`, and passes on what `GuestPolicy` allows.
///
///     trusted connection ─────────────────▶ ServerLoop
///     guest's connection ─▶ GuestGate ────▶
///                              ▲── the KV, Lease and Watch calls of a guest's locks and elections
///
/// Trusted connections have the loop itself as their delegate, so the checks cost them nothing.
final class GuestGate: GRPCServerDelegate {
  /// The status for a denied request. Its message begins with etcd's error text, which scripts match on.
  static let refusal: GRPCStatus = GRPCStatus(
    .permissionDenied,
    "\(EtcdError.permissionDenied.text): only root outside of pods and the user who started the cluster may do this "
      + "(see martlet up --open-store, or martlet store --trusted-uids)")

  private unowned let server: ServerLoop
  private let front: any ReplicaFront
  private let responder: Responder
  private let policy: GuestPolicy
  private var leaseIDs: LeaseIDs = LeaseIDs()

  init(server: ServerLoop, front: any ReplicaFront) {
    self.server = server
    self.front = front
    responder = server.responder
    policy = GuestPolicy(protecting: server.settings.protectedPrefixes)
  }

  func grpc(_ connection: GRPCServerConnection, unary method: Int, stream: StreamID, message: UnsafeRawBufferPointer) {
    guard let call = Call(connection, stream, methodNumber: method) else { return }
    if let status = refusal(of: call.method, message) {
      responder.countStart(call)
      return responder.fail(call, status)
    }
    switch call.method {
    case .leaseGrant:
      // Choose the id here, because the Lease service would choose a reserved one.
      guard var request = try? LeaseGrantRequest(message), request.id == 0 else { break }
      request.id = leaseIDs.next(now: Date()).rawValue
      return request.encoded().withUnsafeBytes { server.grpc(connection, unary: method, stream: stream, message: $0) }
    case .leaseLeases:
      guard server.admit(call, message) else { return }
      return server.leases.list(call, .unchecked) { [policy] in policy.allows(lease: $0.rawValue, in: $1) }
    case _ where call.method.service == .lock || call.method.service == .election:
      guard server.admit(call, message) else { return }
      do { try server.coordination.handle(call, message, server: self) } catch {
        responder.fail(call, .malformedRequest)
      }
      return
    default: break
    }
    server.grpc(connection, unary: method, stream: stream, message: message)
  }

  func grpc(
    _ connection: GRPCServerConnection, received message: UnsafeRawBufferPointer, method: Int, stream: StreamID
  ) {
    guard let call = Call(connection, stream, methodNumber: method) else { return }
    guard let status = refusal(of: call.method, message) else {
      return server.grpc(connection, received: message, method: method, stream: stream)
    }
    // Refuse only this watcher; the stream's other watchers continue.
    if call.method == .watch, status == Self.refusal { return server.watches.refuseCreation(on: call, status) }
    responder.fail(call, status)
  }

  private func refusal(of method: EtcdMethod, _ message: UnsafeRawBufferPointer) -> GRPCStatus? {
    let view = front.view
    // The policy reads the keys attached to leases, so the store must be loaded.
    do throws(ApplyError) { try view.checkLoaded() } catch { return GRPCStatus(error) }
    guard let isAllowed = try? policy.allows(method, message, in: view) else { return .malformedRequest }
    guard isAllowed else { return Self.refusal }
    return exceedsShareOfQuota(method, message) ? GRPCStatus(EtcdError.noSpace) : nil
  }

  /// A full store raises the NOSPACE alarm, which stops the cluster's writes too. Guests are refused earlier.
  private func exceedsShareOfQuota(_ method: EtcdMethod, _ message: UnsafeRawBufferPointer) -> Bool {
    let grows = method == .put || method == .leaseGrant || method == .txn && (try? TxnRequest(message))?.hasPuts == true
    guard grows, let quota = front.status.quotaBytes else { return false }
    return front.quotaLeft < quota / EtcdServerLimits.reservedQuotaDivisor + UInt64(message.count)
  }

  // MARK: Events without a request

  func grpc(_ connection: GRPCServerConnection, credential: UnsafeRawBufferPointer) -> UInt32 {
    server.grpc(connection, credential: credential)
  }

  func grpc(_ connection: GRPCServerConnection, clientVersion: UnsafeRawBufferPointer) -> Int {
    server.grpc(connection, clientVersion: clientVersion)
  }

  func grpc(_ connection: GRPCServerConnection, opened method: Int, stream: StreamID, headers: HeaderBlock) {
    server.grpc(connection, opened: method, stream: stream, headers: headers)
  }

  func grpc(_ connection: GRPCServerConnection, halfClosed stream: StreamID, method: Int) {
    server.grpc(connection, halfClosed: stream, method: method)
  }

  func grpc(_ connection: GRPCServerConnection, cancelled stream: StreamID, method: Int) {
    server.grpc(connection, cancelled: stream, method: method)
  }

  func grpc(_ connection: GRPCServerConnection, writable stream: StreamID, method: Int) {
    server.grpc(connection, writable: stream, method: method)
  }

  func grpcReadComplete(_ connection: GRPCServerConnection) { server.grpcReadComplete(connection) }

  func grpcClosed(_ connection: GRPCServerConnection) { server.grpcClosed(connection) }
}
