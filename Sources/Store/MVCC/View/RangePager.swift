import EtcdWire
import Primitives

extension StoreView {
  /// Cuts the response to a range request into pieces, so that neither memory nor time is needed for all of it at once.
  ///
  /// The order is that of keys; filters, sorting and `countOnly` are not looked at. All pieces show the same revision.
  ///
  /// - Throws: `.compacted` or `.futureRevision` for a revision that can't be read.
  public func pager(_ request: RangeRequest) throws(ApplyError) -> RangePager {
    defer { withExtendedLifetime(published) {} }
    try checkLoaded()
    let revision = try root.readableRevision(request.revision, current: root.revision)
    return RangePager(view: self, request, at: revision)
  }
}

/// Makes a large response piece by piece. ``RangePager`` describes the methods.
public protocol ResponsePager: Sendable {
  mutating func measure(records: Int) -> Int?
  mutating func countKeys(lookingAt records: Int) -> Bool
  mutating func next(byteLimit: Int, into output: inout [UInt8]) -> Bool
}

/// The pieces of one large range. Holds the view until it is done with.
public struct RangePager: ResponsePager {
  private let view: StoreView
  /// Where the next piece begins.
  private var key: [UInt8]
  private let rangeEnd: [UInt8]
  private let revision: Int64
  private let keysOnly: Bool
  /// How many records may still be sent.
  private var left: Int
  /// How many keys the range has, once that is known.
  private var count: Int?
  private var isDone = false
  /// What was measured so far.
  private var measured: Measure?

  private struct Measure {
    /// Where to go on.
    var key: [UInt8]
    /// How many records may still be sent.
    var left: Int
    var count = 0
    var size = 0
  }

  fileprivate init(view: StoreView, _ request: RangeRequest, at revision: Int64) {
    self.view = view
    self.revision = revision
    key = [UInt8](request.key)
    rangeEnd = [UInt8](request.rangeEnd)
    keysOnly = request.keysOnly
    left = request.limit > 0 ? Int(clamping: request.limit) : .max
  }

  /// Finds how many bytes all pieces have together, without making them, for whoever has to tell that first.
  ///
  /// - Parameter records: how many may be looked at now.
  /// - Returns: nil if there are more to look at, by calling it again.
  public mutating func measure(records: Int) -> Int? {
    defer { withExtendedLifetime(view.published) {} }
    // An old revision's keys are counted by looking at them all.
    let countsAll = revision != view.revision.rawValue
    var measure = measured ?? Measure(key: key, left: left)
    // And each of them is often found some steps behind a newer one.
    var steps = countsAll ? max(1, records / Record.usualSteps) : records
    let next = walk(from: measure.key, looksAt: Record.headerSize) { record in
      if steps == 0 || measure.left == 0 && !countsAll { return false }
      steps -= 1
      measure.count += 1
      if measure.left > 0 {
        measure.left -= 1
        measure.size += RangeResponse.size(ofKeyValue: record.encodedSize(keysOnly: keysOnly))
      }
      return true
    }
    if let next, measure.left > 0 || countsAll {
      measure.key = [UInt8](next.key)
      measured = measure
      return nil
    }
    let count = countsAll ? measure.count : countAll()
    self.count = count
    var tail: [UInt8] = []
    RangeResponse.appendTail(more: count > left, count: Int64(count), to: &tail)
    return measure.size + tail.count
  }

  /// Counts the keys, which the first piece would else do in one go: an old revision's are all looked at.
  ///
  /// - Parameter records: how many records may be looked at now.
  /// - Returns: false if there are more to look at, by calling it again.
  public mutating func countKeys(lookingAt records: Int) -> Bool {
    if count != nil || revision == view.revision.rawValue { return true }
    return measure(records: records) != nil
  }

  /// Appends the next piece: `RangeResponse` records of about `byteLimit` bytes, at least one. The
  /// last piece ends with `more` and `count`.
  ///
  /// May wait for the disk if the view has external values; ``StoreView/checkValues()`` then says whether the piece is
  /// whole.
  ///
  /// - Returns: false with the last piece, and after it.
  public mutating func next(byteLimit: Int, into output: inout [UInt8]) -> Bool {
    if isDone { return false }
    defer { withExtendedLifetime(view.published) {} }
    let count = self.count ?? countAll()
    self.count = count
    let start = output.count
    var left = self.left
    let root = view.root
    let next = walk(from: key, looksAt: Tree.recordBytes) { record in
      let size = output.count - start
      if left == 0 || size > 0 && size >= byteLimit { return false }
      do { try root.append(record, keysOnly: keysOnly, readsFiles: true, to: &output) } catch {
        left = 0
        return false
      }
      left -= 1
      return true
    }
    self.left = left
    if let next, left > 0 {
      key = [UInt8](next.key)
      return true
    }
    isDone = true
    RangeResponse.appendTail(more: next != nil, count: Int64(count), to: &output)
    return false
  }

  /// Shows `visit` the records from a key on, in order, until it says false. The one that it said it of is returned.
  ///
  /// - Parameter bytes: how much of each record `visit` mostly looks at.
  @inline(__always)
  private func walk(from key: [UInt8], looksAt bytes: Int, _ visit: (Record) -> Bool) -> Record? {
    let root = view.root
    return key.withUnsafeBytes { key in
      rangeEnd.withUnsafeBytes { rangeEnd in
        let range = KeyRange(key: key, rangeEnd: rangeEnd)
        if range.isSingleKey {
          if let record = root.record(key, at: revision) { _ = visit(record) }
          return nil
        }
        guard revision == root.revision else {
          var walk = RevisionWalk(root, range, at: revision)
          while let record = walk.next() {
            if !visit(record) { return record }
          }
          return nil
        }
        var rest = root.count(range)
        var cursor = root.live.seek(TreeKey(key))
        while rest > 0, let record = cursor.record?.version(at: revision) {
          cursor.lookAhead(bytes: bytes)
          if !visit(record) { return record }
          cursor.advance()
          rest -= 1
        }
        return nil
      }
    }
  }

  private func countAll() -> Int {
    if revision == view.revision.rawValue {
      return key.withUnsafeBytes { key in
        rangeEnd.withUnsafeBytes { view.count(KeyRange(key: key, rangeEnd: $0)) }
      }
    }
    var count = 0
    _ = walk(from: key, looksAt: 0) { _ in
      count += 1
      return true
    }
    return count
  }
}
