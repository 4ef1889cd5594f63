import EtcdWire
import Primitives

// Responses that don't fit into memory
// ====================================
//
// The problem. A committed write is applied on every member, whatever that member's memory budget is. Its response may
// hold any amount of data: ranges in a transaction, or the previous values of a deletion. To fail the call would report to the
// client that nothing has changed, and would lose the values that the write has just deleted.
//
// The design. Once the responses of an entry have used up their share of memory, the store copies no more records. It
// leaves a *gap* in the response, and notes which records belong there, at eight bytes each. A view that is published
// right after the entry keeps those records alive. The server fills the gaps piece by piece, while the client reads.
//
//     txn { get k*, delete k* }      skeleton   succeeded  response{ range{ header ▯ count } }  response{ deleted }
//                                    gap                                           k1 k2 ... k40
//
// The lengths in the skeleton count the gaps, so the client gets the same bytes either way.

/// Records that belong at an offset of a response.
struct ResponseGap: Sendable {
  /// The field of the response that each record fills.
  enum Field {
    case keyValues(keysOnly: Bool)
    case previousOfPut
    case previousOfDeletion
  }

  var offset: Int
  let field: Field
  let records: [Record]
  /// The bytes that the records take in the response.
  let size: Int

  init(at offset: Int, _ field: Field, _ records: [Record]) {
    self.offset = offset
    self.field = field
    self.records = records
    // All three fields have a tag of one byte.
    size = records.reduce(0) { $0 + RangeResponse.size(ofKeyValue: $1.encodedSize(keysOnly: field.isKeysOnly)) }
  }

  fileprivate func append(_ record: Record, from root: Root, to output: inout [UInt8]) throws(ApplyError) {
    try root.withEncoding(of: record, keysOnly: field.isKeysOnly) { encoding in
      switch field {
      case .keyValues: RangeResponse.append(encodedKeyValue: encoding, to: &output)
      case .previousOfPut: PutResponse.append(encodedPrevious: encoding, to: &output)
      case .previousOfDeletion: DeleteRangeResponse.append(encodedPrevious: encoding, to: &output)
      }
    }
  }
}

extension ResponseGap.Field {
  fileprivate var isKeysOnly: Bool { if case .keyValues(true) = self { true } else { false } }
}

/// A command's response without its header, whose records are still in the store. See the essay above.
///
/// `@unchecked Sendable`: the writer sets the view before it hands the response out, and nothing changes afterwards.
public final class DeferredResponse: @unchecked Sendable {
  fileprivate let skeleton: [UInt8]
  /// In the order of their offsets.
  fileprivate let gaps: [ResponseGap]
  /// The bytes of the whole response.
  public let size: Int
  /// Nil only while the entry is being applied.
  var pinnedView: StoreView?

  init(skeleton: [UInt8], gaps: [ResponseGap]) {
    // The copy drops the capacity that a record has left, which was appended and then found too large.
    self.skeleton = skeleton.withUnsafeBytes { [UInt8]($0) }
    self.gaps = gaps
    size = gaps.reduce(skeleton.count) { $0 + $1.size }
  }

  /// The view that keeps the records alive.
  public var view: StoreView {
    guard let pinnedView else { invariantFailure("a deferred response has left the store without a view") }
    return pinnedView
  }

  public func pager() -> some ResponsePager { DeferredPager(response: self) }

  /// The whole response in one piece. May wait for the disk.
  public func encoded() throws(ApplyError) -> [UInt8] {
    var output: [UInt8] = []
    output.reserveCapacity(size)
    var pager = DeferredPager(response: self)
    _ = pager.next(byteLimit: .max, into: &output)
    try view.checkValues()
    return output
  }
}

private struct DeferredPager: ResponsePager {
  let response: DeferredResponse
  /// How many bytes of the skeleton, how many gaps, and how many records of the next gap are done.
  private var offset: Int = 0
  private var gapCount: Int = 0
  private var recordCount: Int = 0

  init(response: DeferredResponse) { self.response = response }

  func measure(records: Int) -> Int? { response.size }

  func countKeys(lookingAt records: Int) -> Bool { true }

  mutating func next(byteLimit: Int, into output: inout [UInt8]) -> Bool {
    defer { withExtendedLifetime(response) {} }
    let start = output.count
    let root = response.view.root
    for gap in response.gaps[gapCount...] {
      appendSkeleton(upTo: gap.offset, to: &output)
      for record in gap.records[recordCount...] {
        if output.count > start, output.count - start >= byteLimit { return true }
        do { try gap.append(record, from: root, to: &output) } catch { return false }
        recordCount += 1
      }
      gapCount += 1
      recordCount = 0
    }
    appendSkeleton(upTo: response.skeleton.count, to: &output)
    return false
  }

  private mutating func appendSkeleton(upTo end: Int, to output: inout [UInt8]) {
    output += response.skeleton[offset..<end]
    offset = end
  }
}
