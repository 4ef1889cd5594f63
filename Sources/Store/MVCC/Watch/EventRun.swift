import EtcdWire
import Primitives

/// Encoded events in order of revision, ready to be copied into a `WatchResponse`.
public struct EventRun: Sendable {
  /// Consecutive events of one revision.
  public struct Part: Sendable, Hashable {
    public var revision: Revision
    /// Where in `bytes` they lie, as fields 11 of a `WatchResponse`.
    public var range: Range<Int>
    /// How many there are.
    public var count: Int
  }

  /// One encoding, shared by everybody whom it serves; not all of it need belong to this run.
  public var bytes: [UInt8]
  /// What belongs to this run, in order. A revision may have several parts, one behind the other;
  /// they must reach a watcher together.
  public var parts: [Part]
  /// Every event up to and with this revision has been looked at.
  public var through: Revision

  public init(bytes: [UInt8] = [], parts: [Part] = [], through: Revision) {
    self.bytes = bytes
    self.parts = parts
    self.through = through
  }

  /// The number of events.
  public var count: Int { parts.reduce(0) { $0 + $1.count } }
  /// The number of bytes.
  public var size: Int { parts.reduce(0) { $0 + $1.range.count } }

  /// Where all events of the run lie, if one behind the other; nil if not, or if there are none. O(parts).
  public var contiguousRange: Range<Int>? {
    guard let first = parts.first else { return nil }
    var end = first.range.upperBound
    for part in parts.dropFirst() {
      guard part.range.lowerBound == end else { return nil }
      end = part.range.upperBound
    }
    return first.range.lowerBound..<end
  }

  /// Appends an event to `parts`, joining it to the last part if nothing lies between.
  static func add(
    _ range: Range<Int>, _ revision: Revision, to parts: inout [Part]
  ) {
    let last = parts.count - 1
    if last >= 0, parts[last].revision == revision,
      parts[last].range.upperBound == range.lowerBound
    {
      parts[last].range = parts[last].range.lowerBound..<range.upperBound
      parts[last].count += 1
    } else {
      parts.append(Part(revision: revision, range: range, count: 1))
    }
  }

  /// Appends a record's event as field 11 of a `WatchResponse`.
  ///
  /// - Returns: where it lies.
  @inline(__always)
  static func encode(
    _ record: Record, previous: Record?, in root: Root, readsFiles: Bool, to output: inout [UInt8]
  ) throws(ApplyError) -> Range<Int> {
    guard record.isExternal || previous?.isExternal == true else {
      return encode(record.encoded, isDeletion: record.isTombstone, previous: previous?.encoded, to: &output)
    }
    return try encodeExternal(record, previous: previous, in: root, readsFiles: readsFiles, to: &output)
  }

  @inline(never)
  private static func encodeExternal(
    _ record: Record, previous: Record?, in root: Root, readsFiles: Bool, to output: inout [UInt8]
  ) throws(ApplyError) -> Range<Int> {
    var before: [UInt8] = []
    if let previous { try root.withEncoding(of: previous, readsFiles: readsFiles) { before += $0 } }
    var place = 0..<0
    try root.withEncoding(of: record, readsFiles: readsFiles) { encoding in
      place = before.withUnsafeBytes {
        encode(encoding, isDeletion: record.isTombstone, previous: previous == nil ? nil : $0, to: &output)
      }
    }
    return place
  }

  private static func encode(
    _ record: UnsafeRawBufferPointer, isDeletion: Bool, previous: UnsafeRawBufferPointer?, to output: inout [UInt8]
  ) -> Range<Int> {
    let start = output.count
    var size = fieldSize(record.count)
    if isDeletion { size += 2 }
    if let previous { size += fieldSize(previous.count) }
    output.append(tag: 11 << 3 | 2)
    output.append(varint: UInt64(size))
    Event.append(isDeletion ? .delete : .put, encodedKeyValue: record, encodedPrevious: previous, to: &output)
    return start..<output.count
  }

  /// The size of a message field with a one-byte tag.
  fileprivate static func fieldSize(_ size: Int) -> Int { 1 + varintSize(UInt64(size)) + size }
}

extension Root {
  /// What an event's key was before it; nil if it didn't exist.
  ///
  /// Only for events above the compact revision, and for those of the batch after which this root was published.
  func previous(of event: Record) -> Record? {
    event.links?.previous
  }

  /// About how many bytes the events of one revision have that `isWanted` picks; nil if it exceeds a limit.
  fileprivate func eventBytes(
    at revision: Int64, wantsPrevious: Bool, within limits: (events: Int, bytes: Int), isWanted: (Record) -> Bool
  ) -> Int? {
    var (cursor, count, bytes): (TreeCursor, Int, Int) = (events(from: revision), 0, 0)
    while let event = cursor.record, event.modRevision == revision {
      guard count < limits.events, bytes <= limits.bytes else { return nil }
      count += 1
      cursor.advance()
      guard isWanted(event) else { continue }
      bytes += EventRun.fieldSize(EventRun.fieldSize(event.encodedSize) + 2)
      guard wantsPrevious, revision > compactRevision, let previous = previous(of: event) else { continue }
      bytes += EventRun.fieldSize(previous.encodedSize) + 2
    }
    return bytes
  }
}

extension StoreView {
  /// Whether the events of a revision are too many or too large for an event loop to read.
  public func isLarge(_ revision: Revision, wantsPrevious: Bool) -> Bool {
    defer { withExtendedLifetime(published) {} }
    let bytes: Int? = root.eventBytes(
      at: revision.rawValue, wantsPrevious: wantsPrevious, within: Limits.largeRevision, isWanted: { _ in true })
    return bytes == nil
  }

  /// Past events, for a watcher that catches up.
  ///
  /// Revisions come whole. The run ends with the first revision that reaches one of the limits, and
  /// goes on from `through` plus one; so a watcher of few keys among millions of events doesn't
  /// hold its thread for long. It ends before a revision that exceeds them by far, unless that is `start`.
  ///
  /// - Parameters:
  ///   - start: the first revision wanted.
  ///   - end: the last one; events above the view's revision are not in it.
  ///   - byteLimit: how many encoded bytes to collect.
  ///   - eventLimit: how many events, of whatever key, to look at.
  ///   - readsFiles: whether the caller may wait for the disk.
  /// - Throws: `.compacted` if `start` lies below the compact revision; `.valueUnavailable`; `.responseTooLarge` for
  ///   a revision whose events exceed the limit of a response.
  public func events(
    from start: Revision, through end: Revision, in range: WatchRange, filter: WatchFilter,
    wantsPrevious: Bool, byteLimit: Int, eventLimit: Int, readsFiles: Bool = true
  ) throws(ApplyError) -> EventRun {
    defer { withExtendedLifetime(published) {} }
    try checkLoaded()
    if start < compactRevision { throw .compacted }
    let last = min(end, revision)
    var run = EventRun(through: last)
    var looked = 0
    var failure: ApplyError?
    range.withKeys { keys in
      // A key that has not changed since needs no look at the events of all others.
      if keys.isSingleKey, let record = root.liveRecord(keys.key), record.modRevision < start.rawValue { return }
      var cursor = root.events(from: start.rawValue)
      var current = Int64.min
      var isMeasured: Bool = false
      func isWanted(_ event: Record) -> Bool {
        !filter.contains(event.isTombstone ? .noDelete : .noPut) && keys.contains(event.key)
      }
      while let record = cursor.record, record.modRevision <= last.rawValue {
        if record.modRevision != current {
          if run.bytes.count >= byteLimit || looked >= eventLimit {
            if current != .min {
              run.through = Revision(record.modRevision - 1)
              return
            }
          }
          current = record.modRevision
        }
        looked += 1
        cursor.advance()
        let excessBytes: Int = run.bytes.count - byteLimit
        if looked - eventLimit > Limits.largeRevision.events || excessBytes > Limits.largeRevision.bytes, !isMeasured {
          guard current == start.rawValue else {
            run.parts.removeAll { $0.revision.rawValue == current }
            run.bytes = Array(run.bytes[..<(run.parts.last?.range.upperBound ?? 0)])
            run.through = Revision(current - 1)
            return
          }
          // Before the memory is taken.
          isMeasured = true
          let limits: (events: Int, bytes: Int) = (.max, root.responseLimit)
          guard
            let bytes = root.eventBytes(at: current, wantsPrevious: wantsPrevious, within: limits, isWanted: isWanted)
          else {
            failure = .responseTooLarge
            return
          }
          run.bytes.reserveCapacity(bytes)
        }
        if !isWanted(record) { continue }
        if excessBytes > root.responseLimit {
          failure = .responseTooLarge
          return
        }
        // What was before an event at the compact revision has been compacted.
        let showsPrevious = wantsPrevious && record.modRevision > root.compactRevision
        let place = try? EventRun.encode(
          record, previous: showsPrevious ? root.previous(of: record) : nil, in: root, readsFiles: readsFiles,
          to: &run.bytes)
        guard let place else {
          failure = .valueUnavailable
          return
        }
        EventRun.add(place, Revision(record.modRevision), to: &run.parts)
      }
    }
    if let failure { throw failure }
    return run
  }
}
