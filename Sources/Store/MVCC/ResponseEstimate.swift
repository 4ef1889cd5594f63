import EtcdWire
import Primitives

/// What the response to a write will hold, estimated from a state before it. Of a transaction's two branches, the larger
/// one counts. A range at an old revision counts as it is now.
public struct ResponseEstimate: Sendable, Equatable {
  /// The sizes of so many records stand for those of a larger range.
  private static let samples: Int = 256
  /// Smaller values that a transaction reads back are left out, so that its puts and ranges make few pairs.
  private static let largeValueBytes: Int = 1 << 10

  public private(set) var records: Int = 0
  public private(set) var bytes: Int = 0
  /// The bytes of the largest range that is sorted by value, which takes all of its values at once.
  public private(set) var sortedBytes: Int = 0

  fileprivate init() {}

  /// - Parameter limit: the most records that the response takes from the range.
  fileprivate init(_ range: KeyRange, limit: Int = .max, keysOnly: Bool = false, in root: borrowing Root) {
    let count = root.count(range)
    if count == 0 || limit == 0 { return }
    let first = root.live.rank(TreeKey(range.key))
    let samples = min(count, Self.samples)
    var sampledBytes = 0
    for sample in 0..<samples {
      let record = root.live.element(atRank: first + count * sample / samples).record
      sampledBytes += RangeResponse.size(ofKeyValue: record?.encodedSize(keysOnly: keysOnly) ?? 0)
    }
    records = min(count, limit)
    bytes = sampledBytes / samples * records
  }

  private init(_ request: RangeRequest, in root: borrowing Root) {
    let limit = request.countOnly ? 0 : request.limit > 0 ? Int(clamping: request.limit) : .max
    self.init(request.range, limit: limit, keysOnly: request.keysOnly, in: root)
    if request.sortTarget == .value { sortedBytes = ResponseEstimate(request.range, in: root).bytes }
  }

  /// Recurses as deep as transactions are nested, which their reader has bounded.
  ///
  /// - Parameter puts: the large puts that may have run before. The state lacks them, but a later range returns them.
  fileprivate init(_ txn: TxnRequest, after puts: inout [PutRequest], in root: borrowing Root) {
    self.init()
    let earlierPuts = puts.count
    var branchPuts: [PutRequest] = []
    for operations in [txn.success, txn.failure] {
      var branch = ResponseEstimate()
      for operation in operations { branch.add(operation, after: &puts, in: root) }
      records = max(records, branch.records)
      bytes = max(bytes, branch.bytes)
      sortedBytes = max(sortedBytes, branch.sortedBytes)
      branchPuts += puts[earlierPuts...]
      puts.removeLast(puts.count - earlierPuts)
    }
    puts += branchPuts
  }

  private mutating func add(_ operation: RequestOp, after puts: inout [PutRequest], in root: borrowing Root) {
    switch operation.request {
    case .range(let request):
      add(ResponseEstimate(request, in: root))
      if request.countOnly || request.keysOnly { return }
      for put in puts where request.range.contains(put.key) { bytes += put.value.count }
    case .put(let request):
      if request.wantsPrevious { add(ResponseEstimate(KeyRange(key: request.key, rangeEnd: .none), in: root)) }
      if request.value.count >= Self.largeValueBytes { puts.append(request) }
    case .deleteRange(let request):
      if request.wantsPrevious { add(ResponseEstimate(request.range, in: root)) }
    case .txn(let nested): add(ResponseEstimate(nested, after: &puts, in: root))
    case .none: break
    }
  }

  private mutating func add(_ other: ResponseEstimate) {
    records += other.records
    bytes += other.bytes
    sortedBytes = max(sortedBytes, other.sortedBytes)
  }
}

extension StoreView {
  /// O(log n) for each operation.
  public func estimateResponse(to request: TxnRequest) -> ResponseEstimate {
    defer { withExtendedLifetime(published) {} }
    var puts: [PutRequest] = []
    return ResponseEstimate(request, after: &puts, in: root)
  }

  /// The estimate for the previous values of a put or a deletion. O(log n).
  public func estimatePrevious(of range: KeyRange) -> ResponseEstimate {
    defer { withExtendedLifetime(published) {} }
    return ResponseEstimate(range, in: root)
  }

  /// The most bytes of a response that is built in one piece.
  public var responseLimit: Int { root.responseLimit }
}
