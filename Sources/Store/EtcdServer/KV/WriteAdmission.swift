import EtcdWire
import HTTP2
import MVCC
import Replica

/// Refuses a write whose response this member could not deliver, before the write is proposed.
///
/// Over gRPC, a response that exceeds the member's memory is sent in pieces (`DeferredResponse`). What still has a limit
/// is the size of a message, the list of its records, a sort by value, and the JSON gateway, which converts a response as
/// a whole. Only the member that the client has asked decides, so members with different budgets apply the same log.
final class WriteAdmission {
  /// A transaction without ranges that is no longer than this has too few gets to exceed a limit of gRPC.
  private static let plainTransactionBytes: Int = 8 << 10
  /// The memory that a record takes while its response waits for the client.
  private static let bytesPerRecord: Int = 8
  /// Responses with more records than this count against a common limit.
  private static let fewRecords: Int = 4_096

  /// With this code, a client knows that it must find out what has happened, as after a timeout.
  static let outgrown: GRPCStatus = GRPCStatus(
    .unknown, "etcdserver: the write was applied, but other writes have made its response too large to send")

  private let front: any ReplicaFront
  private let maxRequestBytes: Int
  /// The admitted calls with many records, some of which may have ended.
  private var largeCalls: [(call: Call, records: Int)] = []

  init(_ context: LoopContext) {
    front = context.front
    maxRequestBytes = context.settings.maxRequestBytes
  }

  func refusal(of request: TxnRequest, _ message: UnsafeRawBufferPointer, for call: Call) -> GRPCStatus? {
    let view = front.view
    if call.connection.takesParts, message.count <= Self.plainTransactionBytes, view.work(of: .txn, message).keys == 0 {
      return nil
    }
    return refusal(of: view.estimateResponse(to: request), in: view, for: call)
  }

  /// For a put or a deletion that asks for the previous values.
  func refusal(ofPrevious range: KeyRange, for call: Call) -> GRPCStatus? {
    if range.isSingleKey, call.connection.takesParts { return nil }
    let view = front.view
    return refusal(of: view.estimatePrevious(of: range), in: view, for: call)
  }

  /// Whether the response to a write can be sent.
  func canSend(_ size: Int, to call: Call, isApplied: Bool) -> Bool {
    guard call.connection.takesParts else {
      return size <= front.largestGatewayResponse(maxRequestBytes, isApplied: isApplied)
    }
    // The margins are for the response's header, and for writes that are applied between the check and the request.
    return size <= (isApplied ? EtcdServerLimits.largestMessage - 64 : EtcdServerLimits.largestMessage / 8 * 7)
  }

  private func refusal(of estimate: ResponseEstimate, in view: StoreView, for call: Call) -> GRPCStatus? {
    let recordLimit = view.responseLimit / 2 / Self.bytesPerRecord
    guard canSend(estimate.bytes, to: call, isApplied: false), estimate.records <= recordLimit,
      estimate.sortedBytes <= view.responseLimit || !view.hasExternalValues
    else { return GRPCStatus(.responseTooLarge) }
    if estimate.records <= Self.fewRecords { return nil }
    largeCalls.removeAll { !$0.call.isOpen }
    guard largeCalls.reduce(estimate.records, { $0 + $1.records }) <= recordLimit else {
      return GRPCStatus(EtcdError.tooManyRequests)
    }
    largeCalls.append((call, estimate.records))
    return nil
  }
}

extension ReplicaFront {
  /// The most bytes of a message that the gateway turns into JSON. A response of small records takes a dozen times its
  /// size on the way, and a state half as much again as is counted of it.
  ///
  /// - Parameter isApplied: whether the message answers a write. That write was admitted within the usual limit, so only
  ///   a response that has doubled since is given up.
  func largestGatewayResponse(_ maxRequestBytes: Int, isApplied: Bool) -> Int {
    guard let memory = status.memory else { return .max }
    let limit = max((memory.budgetBytes - memory.residentBytes / 2 * 3) / 12, maxRequestBytes * 2)
    return isApplied ? limit * 2 : limit
  }
}

extension EtcdMethod {
  /// Whether a request of this method may change keys.
  func changesKeys(_ message: UnsafeRawBufferPointer) -> Bool {
    guard self == .txn else { return self == .put || self == .deleteRange }
    return (try? TxnRequest(message)).map { !StoreView.isReadOnly($0) } ?? false
  }
}
