import EtcdWire
import HTTP2
import MVCC
import Primitives
import Replica

// What a member does not answer for a while: because its quota is used up, because the data may be damaged, or
// because it is a learner. And what it never answers, because it is too large.

extension ServerLoop {
  /// Why a unary call is refused before anything is proposed; nil if it is answered. Only for calls that are large, or
  /// where there are restrictions.
  ///
  /// - Parameter clientVersion: its number in `ClientRequests`.
  func refusal(
    of method: EtcdMethod, _ message: UnsafeRawBufferPointer, _ restrictions: Restrictions, clientVersion: Int
  ) -> GRPCStatus? {
    if restrictions.contains(.learner), !isServedByLearners(method, message) {
      return .notSupportedForLearner(isSince36: metrics.clientRequests.isSince36(clientVersion))
    }
    // As in etcd what is wrong with the request itself is told first.
    let error =
      fault(in: method, message)
      ?? (message.count > settings.maxRequestBytes && isLogged(method, message) ? .requestTooLarge : nil)
      ?? refusal(of: method, message, restrictions)
    return error.map { GRPCStatus($0) }
  }

  /// What etcd would refuse a request of KV for whatever the member's state. One that can't be read is told so later.
  private func fault(in method: EtcdMethod, _ message: UnsafeRawBufferPointer) -> EtcdError? {
    switch method {
    case .range: (try? RangeRequest(message))?.check()
    case .rangeStream: (try? RangeRequest(message))?.checkForStream()
    case .put: (try? PutRequest(message))?.check()
    case .deleteRange: (try? DeleteRangeRequest(message))?.check()
    case .txn: (try? TxnRequest(message))?.check(maximumOperations: settings.maxTxnOperations)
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

  private func refusal(
    of method: EtcdMethod, _ message: UnsafeRawBufferPointer, _ restrictions: Restrictions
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
      // One that can't be read is told so later.
      guard let request = try? TxnRequest(message) else { return nil }
      return request.hasPuts ? .noSpace : nil
    default: return nil
    }
  }

  private func isServedByLearners(
    _ method: EtcdMethod, _ message: UnsafeRawBufferPointer
  ) -> Bool {
    switch method {
    case .status, .snapshot: return true
    case .range, .rangeStream: return (try? RangeRequest(message).serializable) ?? false
    default: return false
    }
  }
}
