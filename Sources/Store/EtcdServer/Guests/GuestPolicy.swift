import EtcdProto
import EtcdWire
import MVCC
import Primitives
import SwiftProtobuf

/// What a guest may ask of a store that holds a cluster: nothing that reveals or changes the protected keys.
///
/// Ending a lease deletes its keys, so leases are protected too. Checking a lease's keys is not enough: a lease has
/// none between its grant and its first put, and this member may lag behind. So trusted clients get lease ids that
/// guests can't use (`LeaseIDs.isReserved`). Any other lease is protected if a protected key is attached to it.
struct GuestPolicy {
  /// Each protected prefix, and its end as `range_end` has it.
  private let ranges: [(prefix: [UInt8], end: [UInt8])]

  init(protecting prefixes: [[UInt8]]) { ranges = prefixes.map { ($0, prefixEnd($0)) } }

  /// Decides on a unary request, or on a message of a stream.
  ///
  /// - Throws: for a message that can't be decoded.
  func allows(_ method: EtcdMethod, _ message: UnsafeRawBufferPointer, in view: StoreView) throws -> Bool {
    switch method {
    case .range, .rangeStream: return allows(try RangeRequest(message).range)
    case .put: return allows(try PutRequest(message), in: view)
    case .deleteRange: return allows(try DeleteRangeRequest(message).range)
    case .txn: return allows(try TxnRequest(message), in: view)
    case .watch:
      guard case .create(let request) = try WatchRequest(message).request else { return true }
      return allows(request.range)
    case .leaseGrant: return !LeaseIDs.isReserved(try LeaseGrantRequest(message).id)
    case .leaseRevoke: return allows(lease: try LeaseRevokeRequest(message).id, in: view)
    case .leaseKeepAlive: return allows(lease: try LeaseKeepAliveRequest(message).id, in: view)
    case .leaseTimeToLive: return allows(lease: try LeaseTimeToLiveRequest(message).id, in: view)
    // `etcdctl endpoint health` lists the alarms, and Status shows them anyway.
    case .alarm: return try Etcdserverpb_AlarmRequest(serializedBytes: Array(message)).action == .get
    // Clients with a password call these methods first. A guest who has logged in is still a guest.
    case .authStatus, .authenticate: return true
    case .status, .healthCheck, .healthList, .healthWatch: return true
    // `GuestGate` filters the list, and checks each call that a lock or an election is made of.
    case .leaseLeases, .lock, .unlock, .campaign, .proclaim, .leader, .observe, .resign: return true
    default: return false
    }
  }

  func allows(lease: Int64, in view: StoreView) -> Bool {
    !LeaseIDs.isReserved(lease) && !ranges.contains { view.hasKey(withPrefix: $0.prefix, attachedTo: lease) }
  }

  private func allows(_ range: KeyRange) -> Bool {
    ranges.allSatisfy { prefix, end in
      if range.key.starts(with: prefix) { return false }
      if range.isSingleKey { return true }
      // The range is allowed if it lies entirely after or entirely before the protected prefix.
      if end != [0], !range.key.lexicographicallyPrecedes(end) { return true }
      return !range.isUnbounded && !prefix.lexicographicallyPrecedes(range.rangeEnd)
    }
  }

  private func allows(_ request: PutRequest, in view: StoreView) -> Bool {
    allows(KeyRange(key: request.key, rangeEnd: .none)) && allows(lease: request.lease, in: view)
  }

  /// Checks both branches and also the comparisons, since they reveal values. The decoder has bounded the nesting
  /// depth.
  private func allows(_ request: TxnRequest, in view: StoreView) -> Bool {
    for comparison in request.compare where !allows(comparison.range) { return false }
    for branch in [request.success, request.failure] {
      for operation in branch where !allows(operation, in: view) { return false }
    }
    return true
  }

  private func allows(_ operation: RequestOp, in view: StoreView) -> Bool {
    switch operation.request {
    case .range(let range): allows(range.range)
    case .put(let put): allows(put, in: view)
    case .deleteRange(let deletion): allows(deletion.range)
    case .txn(let nested): allows(nested, in: view)
    case .none: true
    }
  }
}
