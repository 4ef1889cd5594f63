import EtcdWire
import HTTP2
import MVCC
import Primitives
import Replica

/// Decides which unary requests a member refuses: while an alarm is active, while it is a learner, or for their size.
struct RestrictionCheck {
  private let maxRequestBytes: Int
  private let maxTxnOperations: Int

  init(_ settings: EtcdServerSettings) {
    maxRequestBytes = settings.maxRequestBytes
    maxTxnOperations = settings.maxTxnOperations
  }

  /// Why a request is refused before it reaches its service; nil if it is not.
  func refusal(of method: EtcdMethod, _ message: UnsafeRawBufferPointer, _ restrictions: Restrictions) -> EtcdError? {
    // As in etcd, an invalid request is reported first.
    if let error = validationError(method, message) { return error }
    if message.count > maxRequestBytes, isLogged(method, message) { return .requestTooLarge }
    return alarmError(method, message, restrictions)
  }

  /// Why a KV request is invalid. `KVService` reports one that can't be decoded.
  private func validationError(_ method: EtcdMethod, _ message: UnsafeRawBufferPointer) -> EtcdError? {
    switch method {
    case .range: (try? RangeRequest(message))?.check()
    case .rangeStream: (try? RangeRequest(message))?.checkForStream()
    case .put: (try? PutRequest(message))?.check()
    case .deleteRange: (try? DeleteRangeRequest(message))?.check()
    case .txn: (try? TxnRequest(message))?.check(maximumOperations: maxTxnOperations)
    default: nil
    }
  }

  /// Whether a call goes through the log, whose entries have a bound (`--max-request-bytes`).
  private func isLogged(_ method: EtcdMethod, _ message: UnsafeRawBufferPointer) -> Bool {
    switch method {
    case .range, .rangeStream: false
    case .txn: (try? TxnRequest(message)).map { !StoreView.isReadOnly($0) } ?? true
    default: true
    }
  }

  private func alarmError(
    _ method: EtcdMethod, _ message: UnsafeRawBufferPointer, _ restrictions: Restrictions
  ) -> EtcdError? {
    if restrictions.contains(.corrupt) {
      switch method {
      case .range, .rangeStream, .put, .deleteRange, .txn, .compact, .leaseGrant, .leaseRevoke:
        return .corrupt
      default: break
      }
    }
    guard restrictions.contains(.noSpace) else { return nil }
    switch method {
    case .put, .leaseGrant: return .noSpace
    case .txn:
      // `KVService` reports one that can't be decoded.
      guard let request = try? TxnRequest(message) else { return nil }
      return request.hasPuts ? .noSpace : nil
    default: return nil
    }
  }

  /// With this code, clients try another member.
  static let disputed: GRPCStatus = GRPCStatus(
    .unavailable, "etcdserver: this member's state differs from its cluster's")

  /// Whether an operator needs a method to compare members.
  static func isDiagnostic(_ method: EtcdMethod) -> Bool { method == .status || method == .hash || method == .hashKV }

  static let deletionTooLarge: GRPCStatus = GRPCStatus(
    .resourceExhausted,
    "etcdserver: this member has neither memory nor disk space to delete so many keys; delete fewer and compact")

  /// Whether the tombstones that a request makes have room.
  func deletionFits(_ method: EtcdMethod, _ message: UnsafeRawBufferPointer, _ front: any ReplicaFront) -> Bool {
    let kind: CommandKind
    switch method {
    case .deleteRange: kind = .deleteRange
    case .txn: kind = .txn
    case .leaseRevoke: kind = .leaseRevoke
    default: return true
    }
    return front.view.work(of: kind, message).tombstoneBytes <= front.status.memory?.tombstoneRoomBytes ?? .max
  }

  func isServedByLearners(_ method: EtcdMethod, _ message: UnsafeRawBufferPointer) -> Bool {
    switch method {
    case .status, .snapshot: return true
    case .range, .rangeStream: return (try? RangeRequest(message).serializable) ?? false
    default: return false
    }
  }
}
