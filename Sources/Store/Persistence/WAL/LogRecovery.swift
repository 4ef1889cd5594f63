import Primitives
import Raft

/// Reads a log's segments at start, and decides what is torn, what is spare and what is corrupt.
struct LogRecovery {
  let directory: String
  let identity: LogIdentity
  let settings: LogSettings
  /// Entries up to here aren't loaded.
  let snapshotIndex: LogIndex
  /// What is kept of an entry that was read.
  var outline: (Entry) -> Entry = { $0 }

  init(directory: String, identity: LogIdentity, settings: LogSettings, snapshotIndex: LogIndex) {
    self.directory = directory
    self.identity = identity
    self.settings = settings
    self.snapshotIndex = snapshotIndex
  }

  // MARK: Files

  /// Segments that hold the log, oldest first.
  var segments: [(path: String, header: SegmentHeader)] = []
  var spares: [WriteAheadLog.Spare] = []
  var removals: [String] = []
  var nextFile: UInt64 = 0

  // MARK: What replaying has found so far

  var hardState = HardState()
  var last = DecodedBatch.Position(index: .zero, term: .zero)
  /// What the first entry follows, as far as the first segment's header or a later base tells.
  var origin = DecodedBatch.Position(index: .zero, term: .zero)
  var chain: UInt32 = 0
  var writeOffset: UInt64 = 0
  var extents: [WriteAheadLog.Extent] = []
  var entries: [Entry] = []
  /// Where terms begin, from the first entry on.
  var terms: [TermRun] = []
  /// The last batch's own bytes and place, or the last header's: what is written again.
  var tail: (path: String, offset: UInt64, bytes: [UInt8])?
  var highWaterMark: HighWaterMark.Reading = .missing
  /// The bytes behind the last batch, without final zeros; nil if the log ends there for certain.
  var cutBytes: [UInt8]?
  /// Whether one interrupted write explains `cutBytes`.
  private var cutLooksTorn: Bool = false
  /// The reads that failed, of which recovery has taken the bytes for zeros.
  var badSectors: [PersistenceError] = []

  // MARK: Headers

  mutating func readHeaders(
    _ files: [(number: UInt64, path: String)], _ fileSystem: some FileSystem
  ) throws(PersistenceError) {
    var found: [(path: String, size: UInt64, header: SegmentHeader)] = []
    var headless: [(path: String, size: UInt64)] = []
    for file in files {
      nextFile = max(nextFile, file.number)
      let size = try fileSystem.size(file.path) ?? 0
      let bytes = try fileSystem.read(file.path, at: 0, count: SegmentHeader.size)
      switch bytes.withUnsafeBytes(SegmentHeader.read) {
      case .newer(let version):
        throw PersistenceError(
          .newerFormat,
          "the segment has format \(version), this release knows \(SegmentHeader.version); run a "
            + "newer release", path: file.path)
      case .header(let header):
        guard header.identity == identity else {
          throw PersistenceError(
            .foreign,
            "the log belongs to member \(header.identity.memberID) of cluster "
              + "\(String(header.identity.clusterID, radix: 16)), not to member "
              + "\(identity.memberID) of cluster \(String(identity.clusterID, radix: 16)); use this "
              + "member's own directory", path: file.path)
        }
        found.append((file.path, size, header))
      case .none:
        headless.append((file.path, size))
      }
    }
    found.sort { $0.header.generation < $1.header.generation }
    for (one, next) in zip(found, found.dropFirst())
    where one.header.generation == next.header.generation {
      throw PersistenceError(
        .corrupt, "two segments have generation \(one.header.generation); \(one.path) is the other",
        path: next.path)
    }
    // The log is the last run of consecutive generations; what lies before a gap was released.
    var start = found.count
    while start > 0,
      start == found.count
        || found[start - 1].header.generation + 1 == found[start].header.generation
    {
      start -= 1
    }
    for file in headless { keepForUse(file.path, size: file.size) }
    for file in found[..<start] { keepForUse(file.path, size: file.size) }
    for file in found[start...] {
      guard file.size >= file.header.capacity else {
        throw PersistenceError(
          .corrupt,
          "the segment has \(file.size) of its \(file.header.capacity) bytes; restore this member "
            + "from its peers", path: file.path, offset: file.size)
      }
      segments.append((file.path, file.header))
    }
    // Last, so that an inspection can go on with the segments.
    for file in headless {
      try checkHeadless(
        file, oldest: segments.first?.header.generation ?? 0, newest: segments.last?.header.generation ?? 0,
        fileSystem)
    }
    // A replay reads no further than the header's capacity, which a stale header may understate.
    for (position, file) in found.enumerated() where position < start || file.size > file.header.capacity {
      try checkHeader(file.header, of: file.path, size: file.size, fileSystem)
    }
  }

  private mutating func keepForUse(_ path: String, size: UInt64) {
    guard SegmentSizing(settings).isRegular(size) else { return removals.append(path) }
    spares.append(WriteAheadLog.Spare(path: path, capacity: size))
  }

  /// Makes sure that a file without a header is one that was never used, or whose first write was torn:
  /// no batch in it may validate that the log still needs.
  ///
  /// A recycled file is full of batches of its last use. They were released, and where they were not, the
  /// log begins too late for its snapshot, which `WriteAheadLog.open` finds.
  private func checkHeadless(
    _ file: (path: String, size: UInt64), oldest: UInt64, newest: UInt64, _ fileSystem: some FileSystem
  ) throws(PersistenceError) {
    let bytes = try readAll(file.path, size: file.size, fileSystem)
    // Any use counts that isn't older than the log. Later ones than the next may lie here as well: released segments keep
    // their headers, and those between them and the newest may be gone. And the header may have gone astray: another file
    // has it then.
    let generations = max(oldest, newest - min(newest, 0xFFFF))...max(newest, newest &+ 0x1_0000)
    let hit = bytes.withUnsafeBytes {
      BatchDecoder.firstBatch(in: $0, from: SegmentHeader.size, of: generations)
    }
    if let hit {
      throw PersistenceError(
        .corrupt,
        "the segment's header is damaged, but a batch at byte \(hit.place) is intact; restore this member "
          + "from its peers", path: file.path, offset: 0)
    }
  }

  /// Makes sure that a file that is not replayed whole isn't the log's end under a stale header.
  private func checkHeader(
    _ header: SegmentHeader, of path: String, size: UInt64, _ fileSystem: some FileSystem
  ) throws(PersistenceError) {
    let lowest: UInt64 = max(segments.last?.header.generation ?? 0, header.generation &+ 1)
    let place: Int? = try readAll(path, size: size, fileSystem).withUnsafeBytes {
      BatchDecoder.firstBatch(in: $0, from: SegmentHeader.size, of: BatchDecoder.generationsNotBehind(lowest))?.place
    }
    if let place { throw Self.staleHeader(of: path, laterBatchAt: place) }
  }

  private static func staleHeader(of path: String, laterBatchAt place: Int) -> PersistenceError {
    PersistenceError(
      .corrupt,
      "the segment has a stale header: a batch at byte \(place) is of a later generation; "
        + "restore this member from its peers", path: path, offset: 0)
  }

  func readAll(
    _ path: String, size: UInt64, _ fileSystem: some FileSystem
  ) throws(PersistenceError) -> [UInt8] {
    guard size <= UInt64(WriteAheadLog.Limits.batchBytes) * 2 else {
      throw PersistenceError(.corrupt, "a segment of \(size) bytes is too large", path: path)
    }
    var bytes = try fileSystem.read(
      path, at: 0, count: Int(min(size, UInt64(WriteAheadLog.Limits.batchBytes))))
    while UInt64(bytes.count) < size {
      let more = try fileSystem.read(
        path, at: UInt64(bytes.count), count: Int(size - UInt64(bytes.count)))
      if more.isEmpty { break }
      bytes += more
    }
    return bytes
  }

  // MARK: Replay

  mutating func replay(_ fileSystem: some FileSystem) throws(PersistenceError) {
    var position = 0
    var damage: PersistenceError?
    while position < segments.count {
      let segment = segments[position]
      let next = position + 1 < segments.count ? segments[position + 1].header : nil
      let bytes = try readAll(segment.path, size: segment.header.capacity, fileSystem)
      let result: Result<Void, PersistenceError> = bytes.withUnsafeBytes { raw in
        do throws(PersistenceError) {
          return .success(
            try replay(raw, segment.path, segment.header, isFirst: position == 0, next: next))
        } catch {
          return .failure(error)
        }
      }
      do throws(PersistenceError) {
        try result.get()
        position += 1
      } catch {
        guard error.code == .corrupt, next != nil else { throw error }
        try checkHeader(segment.header, of: segment.path, size: segment.header.capacity, fileSystem)
        damage = error
        begin(at: position + 1)
        position = 0
      }
    }
    if let damage, !reachesBackToSnapshot { throw damage }
  }

  /// Whether no entry after the snapshot is missing.
  var reachesBackToSnapshot: Bool {
    last.index <= snapshotIndex || extents.first.map { $0.first <= snapshotIndex.next } ?? false
  }

  /// Leaves out the segments before one, in the hope that nothing in them was needed: the snapshot covers it, or later
  /// batches replaced it.
  ///
  /// A segment that was released keeps its header until its next use, and the first write of that may reach
  /// the disk in part, without the header: what is damaged then is nobody's any more.
  private mutating func begin(at position: Int) {
    for segment in segments[..<position] { keepForUse(segment.path, size: segment.header.capacity) }
    segments.removeFirst(position)
    entries.removeAll()
    terms.removeAll()
    extents.removeAll()
    tail = nil
  }

  private mutating func replay(
    _ bytes: UnsafeRawBufferPointer, _ path: String, _ header: SegmentHeader, isFirst: Bool,
    next: SegmentHeader?
  ) throws(PersistenceError) {
    if isFirst {
      chain = header.chain
      hardState = header.hardState
      last = DecodedBatch.Position(index: header.previousIndex, term: header.previousTerm)
      origin = last
    }
    let segment = WriteAheadLog.Segment(
      path: path, generation: header.generation, capacity: header.capacity)
    tail = (path, 0, [UInt8](bytes.prefix(SegmentHeader.size)))
    try readBatches(bytes, of: segment, from: SegmentHeader.size, next: next)
  }

  /// Reads on where the last replay ended: in the last segment, of which no byte before has changed since.
  mutating func readOn(_ bytes: UnsafeRawBufferPointer) throws(PersistenceError) {
    guard let last = segments.last else { return }
    let segment = WriteAheadLog.Segment(
      path: last.path, generation: last.header.generation, capacity: last.header.capacity)
    try readBatches(bytes, of: segment, from: Int(writeOffset), next: nil)
  }

  private mutating func readBatches(
    _ bytes: UnsafeRawBufferPointer, of segment: WriteAheadLog.Segment, from start: Int, next: SegmentHeader?
  ) throws(PersistenceError) {
    let path = segment.path
    var offset = start
    while let stored = BatchDecoder.batch(
      in: bytes, at: offset, origin: 0, generation: segment.generation)
    {
      guard stored.previous == chain else {
        throw PersistenceError(
          .corrupt, "a batch doesn't follow the one before; restore this member from its peers",
          path: path, offset: UInt64(offset))
      }
      let end = offset + stored.stride
      let place = UInt64(offset)..<UInt64(end)
      do throws(PersistenceError) {
        try apply(stored, segment: segment, place: place)
      } catch {
        throw PersistenceError(error.code, error.message, path: path, offset: UInt64(offset))
      }
      chain = stored.checksum
      // The first batch and the header were one write.
      let start = offset == SegmentHeader.size ? 0 : offset
      tail = (path, UInt64(start), [])
      offset = end
    }
    writeOffset = UInt64(offset)
    if let next {
      guard next.chain == chain else {
        throw PersistenceError(
          .corrupt,
          "batches are damaged or missing from here to the end of the segment; restore this member "
            + "from its peers", path: path, offset: writeOffset)
      }
      return
    }
    if let later = BatchDecoder.firstBatch(
      in: bytes, from: offset, of: BatchDecoder.generationsNotBehind(segment.generation))
    {
      throw later.generation == segment.generation
        ? PersistenceError(
          .corrupt,
          "a batch is damaged, but a later one at byte \(later.place) is intact, so it isn't the torn end of "
            + "the log; restore this member from its peers", path: path, offset: UInt64(offset))
        : Self.staleHeader(of: path, laterBatchAt: later.place)
    }
    if let start = tail?.offset {
      tail?.bytes = [UInt8](bytes[Int(start)..<min(offset, bytes.count)])
    }
    let hasTrailer: Bool = Trailer.ends(bytes, at: offset, generation: segment.generation, chain: chain)
    cutBytes = hasTrailer ? nil : cut(UnsafeRawBufferPointer(rebasing: bytes[offset...]))
    guard cutBytes != nil, let mark = highWaterMark.mark else { return }
    cutLooksTorn =
      BrokenTail(segment: bytes, generation: segment.generation, offset: offset, chain: chain, mark: mark).looksTorn
  }

  /// What is worth keeping of the bytes behind the last batch; nil if nothing suggests that they were a batch.
  private func cut(_ rest: UnsafeRawBufferPointer) -> [UInt8]? {
    let length: Int = BatchDecoder.claimedLength(rest)
    let isNextBatch: Bool = length > 0 && rest.loadUnaligned(fromByteOffset: 4, as: UInt32.self) == chain.littleEndian
    guard isNextBatch || HighWaterMark.leavesDoubt(highWaterMark) else { return nil }
    let kept: Slice<UnsafeRawBufferPointer> = rest.prefix(max(length, WriteAheadLog.Limits.droppedTailBytes))
    return kept.lastIndex { $0 != 0 }.map { [UInt8](kept[...$0]) } ?? []
  }

  /// Makes sure that the log reaches its high-water mark.
  func checkEnd() throws(PersistenceError) {
    guard let last = segments.last, let mark = highWaterMark.mark else { return }
    if let damage = mark.shortfall(generation: last.header.generation, offset: writeOffset, path: last.path) {
      throw damage
    }
    // An earlier release has written since, so the mark doesn't show that the unreadable blocks were unused.
    if let failure = badSectors.first, mark.isClosed,
      (mark.generation, mark.offset) != (last.header.generation, writeOffset)
    {
      throw failure
    }
  }

  /// See ``RecoveredLog/doubtTerm``.
  var doubtTerm: Term? {
    let isNew: Bool = cutBytes != nil && HighWaterMark.leavesDoubt(highWaterMark)
    guard let term = isNew ? hardState.term : highWaterMark.mark?.doubtTerm else { return nil }
    // The leader of a later term has sent everything that was committed before.
    return term > .zero && term >= last.term ? term : nil
  }

  /// See ``RecoveredLog/isTorn``.
  private var isTorn: Bool {
    guard doubtTerm != nil, let mark = highWaterMark.mark else { return false }
    // A torn write doesn't make up for earlier damage that is still unsettled.
    if let earlier = mark.doubtTerm, earlier >= last.term, !mark.isTorn { return false }
    guard cutBytes != nil, !mark.isClosed else { return mark.isTorn }
    return cutLooksTorn && !badSectors.contains { $0.path == segments.last?.path }
  }

  private mutating func apply(
    _ stored: StoredBatch, segment: WriteAheadLog.Segment, place: Range<UInt64>
  ) throws(PersistenceError) {
    let batch = try BatchDecoder.decode(
      stored, wanted: snapshotIndex.next...LogIndex(.max))
    if let hardState = batch.hardState { self.hardState = hardState }
    if let base = batch.base {
      last = base
      origin = base
      extents.removeAll()
      entries.removeAll()
      terms.removeAll()
    }
    guard let first = batch.first, let newLast = batch.last else {
      stretch(segment: segment, end: place.upperBound)
      return
    }
    guard first <= last.index.next else {
      throw PersistenceError(
        .corrupt,
        "entries \(last.index.next) to \(first.previous) are missing before this batch; "
          + "restore this member from its peers")
    }
    while let entry = entries.last, entry.index >= first { entries.removeLast() }
    while let run = terms.last, run.first >= first { terms.removeLast() }
    for run in batch.terms where terms.last?.term != run.term { terms.append(run) }
    entries += batch.entries.map(outline)
    WriteAheadLog.place(
      first...newLast.index, segment: segment, start: place.lowerBound, end: place.upperBound,
      in: &extents)
    last = newLast
  }

  private mutating func stretch(segment: WriteAheadLog.Segment, end: UInt64) {
    WriteAheadLog.stretch(segment: segment, end: end, in: &extents)
  }

  // MARK: Answers

  /// The term of the entry at `index`, as far as the log knows it.
  func term(at index: LogIndex) -> Term? {
    if index == last.index { return last.term }
    guard let first = extents.first?.first, index >= first, index <= last.index else {
      // The entry before the first is known from the origin, if that is still about it.
      if origin.index == index, extents.isEmpty || extents.first?.first == index.next { return origin.term }
      return nil
    }
    return terms.last { $0.first <= index }?.term
  }

  func termRuns(from first: LogIndex, through last: LogIndex) -> [TermRun] {
    guard first <= last else { return [] }
    var runs: [TermRun] = []
    for run in terms where run.first <= last {
      if run.first <= first { runs = [] }
      runs.append(TermRun(first: max(run.first, first), term: run.term))
    }
    return runs
  }

  /// Whether a snapshot from the leader was installed, but the crash came before the log restarted behind it.
  func isOvertaken(byTerm snapshotTerm: Term) -> Bool {
    last.index < snapshotIndex || term(at: snapshotIndex).map { $0 != snapshotTerm } ?? false
  }

  /// What the log holds, unless a snapshot has overtaken it.
  var recovered: RecoveredLog {
    // The commit in the hard state is a hint that may lag behind a snapshot or lead a torn batch.
    var hardState = hardState
    hardState.commit = min(max(hardState.commit, snapshotIndex), last.index)
    let firstIndex = extents.first?.first ?? last.index.next
    return RecoveredLog(
      identity: identity, isNew: false, hardState: hardState, entries: entries,
      olderTerms: termRuns(from: firstIndex, through: snapshotIndex), firstIndex: firstIndex,
      lastIndex: last.index, lastTerm: last.term, doubtTerm: doubtTerm, isTorn: isTorn,
      lastBatch: tail.map { RecoveredLog.LastBatch(path: $0.path, offset: $0.offset) })
  }

  /// Writes the end of the log again and syncs it. A failed sync of the process before may have left
  /// bytes in the page cache, where this one read them, that aren't on the disk.
  ///
  /// A doubtful tail gets no trailer: the next start must find it again unless the high-water mark records it.
  func rewriteTail(_ fileSystem: some FileSystem) throws(PersistenceError) {
    guard let tail, let header = segments.last?.header else { return }
    var bytes: [UInt8] = tail.bytes
    if doubtTerm == nil || cutBytes == nil, writeOffset + UInt64(Trailer.size) <= header.capacity {
      let trailer: UInt64 = Trailer.value(generation: header.generation, offset: writeOffset, chain: chain)
      withUnsafeBytes(of: trailer) { bytes += $0 }
    }
    do throws(PersistenceError) {
      try fileSystem.perform([
        .write(path: tail.path, offset: tail.offset, bytes: .array(bytes)),
        .syncData(path: tail.path),
      ])
    } catch {
      // A full disk that copies on write can't overwrite. The member must start all the same.
      guard error.code == .diskFull else { throw error }
      guard fileSystem.isDurable(tail.bytes, at: tail.offset, of: tail.path) else { throw error }
    }
  }
}
