import EtcdWire
import Primitives

// Reading ranges of keys, at the newest revision or an older one. Used by views, and by the writer
// for the operations of a transaction.

/// What a read may take.
struct ReadLimit {
  /// About how many bytes the response may have.
  var bytes: Int
  /// Whether the read must end within about a millisecond.
  var isBrief: Bool
  /// Whether it may wait for the disk.
  var readsFiles: Bool
}

extension Root {
  /// The revision that a request means.
  ///
  /// - Parameters:
  ///   - requested: as it came; 0 or less means the newest.
  ///   - current: the newest one, which within a transaction that has changed something lies one above
  ///     `revision`.
  func readableRevision(_ requested: Int64, current: Int64) throws(ApplyError) -> Int64 {
    if requested <= 0 { return current }
    if requested > current { throw .futureRevision }
    if requested < compactRevision { throw .compacted }
    return requested
  }

  /// How many keys of a range exist now. O(log n).
  func count(_ range: KeyRange) -> Int {
    if range.isSingleKey { return liveRecord(range.key) == nil ? 0 : 1 }
    let end = range.isUnbounded ? live.count : live.rank(TreeKey(range.rangeEnd))
    return max(0, end &- live.rank(TreeKey(range.key)))
  }

  /// About how many records lie between the newest of a range's keys and what an old revision shows of them. O(log n).
  private func distance(to revision: Int64, _ range: KeyRange) -> Int {
    let end =
      range.isUnbounded ? tombstones.count : tombstones.rank(TreeKey(range.rangeEnd, revision: 0))
    // Keys, once for each time that they were created.
    let keys = count(range) &+ max(0, end &- tombstones.rank(TreeKey(range.key, revision: 0)))
    let changes = events.count &- events.rank(TreeKey(word: UInt64(bitPattern: revision &+ 1)))
    return keys &+ min(changes, keys &* Record.usualSteps)
  }

  /// How many records may be looked at in one go where the response is bounded.
  private static let boundedRecords = 4_096

  /// `range` for a single key.
  @inline(__always)
  func get(_ request: RangeRequest, current: Int64, into output: inout [UInt8], readsFiles: Bool) throws(ApplyError) {
    let revision = try readableRevision(request.revision, current: current)
    let found = revision == current ? liveRecord(request.key)?.version(at: current) : record(request.key, at: revision)
    if let found, !request.countOnly, request.filtersPass(found) {
      try append(found, keysOnly: request.keysOnly, readsFiles: readsFiles, to: &output)
    }
    RangeResponse.appendTail(more: false, count: found == nil ? 0 : 1, to: &output)
  }

  /// Appends the `RangeResponse` to a request, without its header; see `StoreView.range`.
  func range(
    _ request: RangeRequest, current: Int64, into output: inout [UInt8], _ bounds: ReadLimit
  ) throws(ApplyError) -> Bool {
    let range = request.range
    if range.isSingleKey {
      try get(request, current: current, into: &output, readsFiles: bounds.readsFiles)
      return true
    }
    let revision = try readableRevision(request.revision, current: current)
    let limit = request.limit > 0 ? Int(clamping: request.limit) : Int.max

    let isPlain =
      !request.hasFilters && request.sortTarget == .key && request.sortOrder != .descending
    if revision == current && (isPlain || request.countOnly) {
      let count = self.count(range)
      if !request.countOnly {
        let isDone = try appendRun(
          from: live.seek(TreeKey(range.key)), count: min(count, limit), at: current,
          keysOnly: request.keysOnly, to: &output, bounds)
        if !isDone { return false }
      }
      let more = !request.countOnly && count > limit
      RangeResponse.appendTail(more: more, count: Int64(count), to: &output)
      return true
    }
    if bounds.isBrief {
      let records =
        revision == current ? selectedFrom(request, range, limit: limit) : distance(to: revision, range)
      if records > Self.boundedRecords { return false }
    }

    let selection = try selection(request, current: current, readsFiles: bounds.readsFiles, sortLimit: responseLimit)
    let size = selection.records.reduce(16) { $0 + $1.encodedSize(keysOnly: request.keysOnly) + 11 }
    if size > bounds.bytes { return false }
    output.reserve(size)
    for record in selection.records {
      try append(record, keysOnly: request.keysOnly, readsFiles: bounds.readsFiles, to: &output)
    }
    RangeResponse.appendTail(more: selection.more, count: Int64(selection.count), to: &output)
    return true
  }

  /// What the `RangeResponse` to a request holds.
  ///
  /// - Parameter sortLimit: the most bytes of external values that a sort by value may load.
  func selection(
    _ request: RangeRequest, current: Int64, readsFiles: Bool = true, sortLimit: Int = .max
  ) throws(ApplyError) -> (records: [Record], more: Bool, count: Int) {
    let revision = try readableRevision(request.revision, current: current)
    if request.range.isSingleKey {
      guard let found = record(request.key, at: revision) else { return ([], false, 0) }
      return (!request.countOnly && request.filtersPass(found) ? [found] : [], false, 1)
    }
    let limit = request.limit > 0 ? Int(clamping: request.limit) : Int.max
    let (records, count) = try select(
      request, request.range, at: revision, current: current, limit: limit, readsFiles, sortLimit)
    return records.count > limit ? (Array(records[..<limit]), true, count) : (records, false, count)
  }

  /// Appends a record to a `RangeResponse`.
  @inline(__always)
  func append(_ record: Record, keysOnly: Bool, readsFiles: Bool, to output: inout [UInt8]) throws(ApplyError) {
    try withEncoding(of: record, keysOnly: keysOnly, readsFiles: readsFiles) {
      RangeResponse.append(encodedKeyValue: $0, to: &output)
    }
  }

  /// Appends `count` live records from a place on, which are there, unless they have more bytes than `bounds` allows.
  private func appendRun(
    from start: TreeCursor, count: Int, at revision: Int64, keysOnly: Bool, to output: inout [UInt8],
    _ bounds: ReadLimit
  ) throws(ApplyError) -> Bool {
    // Twice over the records: sizes first, so that the output is allocated once. The second pass
    // finds their headers in the cache.
    var size = 16
    var left = count
    var cursor = start
    while left > 0, let (leaf, places) = cursor.leafRest, !places.isEmpty {
      for place in places.prefix(left) {
        guard let record = Record(address: leaf.element(at: place)).version(at: revision) else { continue }
        size &+= record.encodedSize(keysOnly: keysOnly) &+ 11
      }
      if size > bounds.bytes { return false }
      left &-= places.count
      cursor.advanceLeaf()
    }
    output.reserve(size)

    left = count
    cursor = start
    while left > 0, let (leaf, places) = cursor.leafRest, !places.isEmpty {
      for place in places.prefix(left) {
        guard let record = Record(address: leaf.element(at: place)).version(at: revision) else { continue }
        try append(record, keysOnly: keysOnly, readsFiles: bounds.readsFiles, to: &output)
      }
      left &-= places.count
      cursor.advanceLeaf()
    }
    return true
  }

  /// About how many live records `select` looks at. O(log n).
  private func selectedFrom(_ request: RangeRequest, _ range: KeyRange, limit: Int) -> Int {
    // As there, the limit cuts what is read unless filters or an order stand in between.
    let isCut = !request.hasFilters && (request.sortOrder == .none || request.sortTarget == .key)
    return isCut ? min(count(range), limit) : count(range)
  }

  /// The records that a request with filters, an order or an old revision selects, in the order
  /// asked for, and at least one more than `limit` if there are more.
  private func select(
    _ request: RangeRequest, _ range: KeyRange, at revision: Int64, current: Int64, limit: Int, _ readsFiles: Bool,
    _ sortLimit: Int
  ) throws(ApplyError) -> (records: [Record], count: Int) {
    var records: [Record] = []
    // The limit cuts what is read, in the order of keys, unless filters or an order stand in
    // between. etcd also cuts first where a target is given without an order, and so does this.
    let isCutWhileReading = !request.hasFilters && request.sortOrder == .none
    let readLimit = isCutWhileReading && limit < .max ? limit + 1 : .max
    var count = 0

    if revision == current {
      count = self.count(range)
      if !request.hasFilters && request.sortTarget == .key && request.sortOrder == .descending {
        return (lastRecords(range, limit < .max ? min(limit + 1, count) : count, at: current), count)
      }
      var cursor = live.seek(TreeKey(range.key))
      var left = min(count, readLimit)
      while left > 0, let record = cursor.record?.version(at: current) {
        if request.filtersPass(record) { records.append(record) }
        left -= 1
        cursor.advance()
      }
    } else {
      var walk = RevisionWalk(self, range, at: revision)
      while let record = walk.next() {
        count += 1
        if !request.countOnly && records.count < readLimit && request.filtersPass(record) {
          records.append(record)
        }
      }
    }
    if request.countOnly { return ([], count) }

    let order = request.sortOrder == .none ? RangeRequest.SortOrder.ascending : request.sortOrder
    switch request.sortTarget {
    case .key:
      if order == .descending { records.reverse() }
    case .version, .createRevision, .modRevision, .value:
      try sort(&records, by: request.sortTarget, isDescending: order == .descending, readsFiles, sortLimit)
    default:
      break
    }
    return (records, count)
  }

  /// The last `count` live records of a range, the last one first. They are there.
  private func lastRecords(_ range: KeyRange, _ count: Int, at revision: Int64) -> [Record] {
    var records: [Record] = []
    records.reserveCapacity(count)
    var cursor =
      range.isUnbounded ? live.pastTheEnd() : live.descend(to: TreeKey(range.rangeEnd)).0
    while records.count < count, cursor.retreat(), let record = cursor.record?.version(at: revision) {
      records.append(record)
    }
    return records
  }

  /// Sorts records that stand in the order of their keys. Equal ones stay in that order, whatever
  /// the direction, so that all members answer alike; etcd leaves it open.
  private func sort(
    _ records: inout [Record], by target: RangeRequest.SortTarget, isDescending: Bool, _ readsFiles: Bool,
    _ sortLimit: Int
  ) throws(ApplyError) {
    if target == .value { return try sortByValue(&records, isDescending: isDescending, readsFiles, sortLimit) }
    var decorated = records.enumerated().map {
      (number: $0.element.number(target), place: $0.offset, record: $0.element)
    }
    decorated.sort {
      if $0.number == $1.number { return $0.place < $1.place }
      return isDescending ? $0.number > $1.number : $0.number < $1.number
    }
    records = decorated.map(\.record)
  }

  /// External values are all in memory meanwhile, so together they count as a response.
  private func sortByValue(_ records: inout [Record], isDescending: Bool, _ readsFiles: Bool, _ sortLimit: Int)
    throws(ApplyError)
  {
    let size = records.reduce(0) { $0 + ($1.isExternal ? $1.encodedSize : 0) }
    if size > sortLimit { throw .responseTooLarge }
    var loaded: [UInt8] = []
    var starts: [Int] = []
    for record in records {
      starts.append(loaded.count)
      if record.isExternal { loaded += try loadEncoding(of: record, readsFiles: readsFiles) }
    }
    loaded.withUnsafeBytes { loaded in
      var decorated = records.enumerated().map { place, record in
        let encoding = record.isExternal ? UnsafeRawBufferPointer(rebasing: loaded[starts[place]...]) : record.encoded
        return (value: record.value(in: encoding), place: place, record: record)
      }
      decorated.sort {
        let difference = $0.value.compareBytes($1.value)
        if difference == 0 { return $0.place < $1.place }
        return isDescending ? difference > 0 : difference < 0
      }
      records = decorated.map(\.record)
    }
  }
}

extension Record {
  @inline(__always) func encodedSize(keysOnly: Bool) -> Int {
    keysOnly ? encodedSizeWithoutValue : encodedSize
  }

  fileprivate func number(_ target: RangeRequest.SortTarget) -> Int64 {
    switch target {
    case .version: numbers.version
    case .createRevision: numbers.createRevision
    default: modRevision
    }
  }
}

extension RangeRequest {
  fileprivate var hasFilters: Bool {
    minModRevision | maxModRevision | minCreateRevision | maxCreateRevision != 0
  }

  fileprivate func filtersPass(_ record: Record) -> Bool {
    if !hasFilters { return true }
    let mod = record.modRevision
    if maxModRevision != 0 && mod > maxModRevision { return false }
    if minModRevision != 0 && mod < minModRevision { return false }
    if maxCreateRevision | minCreateRevision == 0 { return true }
    let create = record.numbers.createRevision
    if maxCreateRevision != 0 && create > maxCreateRevision { return false }
    return minCreateRevision == 0 || create >= minCreateRevision
  }
}

extension [UInt8] {
  /// Makes room for `size` more bytes, still growing by factors so that many small calls stay
  /// linear.
  mutating func reserve(_ size: Int) {
    let (needed, overflow) = count.addingReportingOverflow(size)
    if !overflow && needed > capacity {
      reserveCapacity(Swift.max(needed, capacity &+ capacity / 2))
    }
  }
}
