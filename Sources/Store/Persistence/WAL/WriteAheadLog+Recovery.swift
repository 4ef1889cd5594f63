import Primitives
import Raft

extension WriteAheadLog {
  /// Whose log `directory` holds, nil if it holds none.
  public static func identity(
    in directory: String, fileSystem: some FileSystem
  ) throws(PersistenceError) -> LogIdentity? {
    try newestHeader(in: directory, fileSystem)?.identity
  }

  /// Whether `directory` still holds the segment that a log without any snapshot began with.
  public static func hasFirstSegment(in directory: String, fileSystem: some FileSystem) throws(PersistenceError) -> Bool
  {
    try headers(in: directory, fileSystem).contains { $0.previousIndex == .zero }
  }

  private static func newestHeader(
    in directory: String, _ fileSystem: some FileSystem
  ) throws(PersistenceError) -> SegmentHeader? {
    try headers(in: directory, fileSystem).max { $0.generation < $1.generation }
  }

  /// The valid headers in a directory. An unreadable one is an error only if there is no other.
  private static func headers(
    in directory: String, _ fileSystem: some FileSystem
  ) throws(PersistenceError) -> [SegmentHeader] {
    let reader: BadSectorReader = BadSectorReader(fileSystem)
    var headers: [SegmentHeader] = []
    for file in try segmentFiles(in: directory, fileSystem: fileSystem) {
      let bytes = try reader.read(file.path, at: 0, count: SegmentHeader.size)
      if case .header(let header) = bytes.withUnsafeBytes(SegmentHeader.read) { headers.append(header) }
    }
    if headers.isEmpty, let failure = reader.failures.first { throw failure }
    return headers
  }

  /// Opens the log in `directory`, locks that, and reads what it holds; makes a new log if the
  /// directory is empty or missing. Blocks.
  ///
  /// - Parameters:
  ///   - identity: whose log it must be.
  ///   - snapshotIndex: the position of the newest usable snapshot, zero if there is none. Entries up
  ///     to it aren't loaded; if the log doesn't lead to it, the log restarts behind it.
  /// - Throws: `corrupt` with file and offset, `gap` if entries between the snapshot and the log's
  ///   beginning are missing, `foreign`, `newerFormat`, `locked`, `diskFull`, `io`.
  public static func recover(
    directory: String, identity: LogIdentity, snapshotIndex: LogIndex = .zero,
    snapshotTerm: Term = .zero, fileSystem: some FileSystem, settings: LogSettings = LogSettings()
  ) throws(PersistenceError) -> (log: WriteAheadLog, recovered: RecoveredLog) {
    var recovery = LogRecovery(
      directory: directory, identity: identity, settings: settings, snapshotIndex: snapshotIndex)
    return try recover(&recovery, snapshotTerm, fileSystem)
  }

  static func recover(
    _ recovery: inout LogRecovery, _ snapshotTerm: Term, _ fileSystem: some FileSystem
  ) throws(PersistenceError) -> (log: WriteAheadLog, recovered: RecoveredLog) {
    let (directory, snapshotIndex) = (recovery.directory, recovery.snapshotIndex)
    try fileSystem.perform([
      .createDirectory(path: directory), .lockDirectory(path: directory),
    ])
    do throws(PersistenceError) {
      let files = try segmentFiles(in: directory, fileSystem: fileSystem)
      // Files of a start or of background work that a crash cut short may lack their names on disk.
      try fileSystem.perform([.syncDirectory(path: directory)])
      try read(files, into: &recovery, fileSystem)
      if recovery.segments.isEmpty {
        return try create(recovery, snapshotIndex, snapshotTerm, fileSystem)
      }
      return try open(recovery, snapshotIndex, snapshotTerm, fileSystem)
    } catch {
      try? fileSystem.perform([.unlockDirectory(path: directory)])
      throw error
    }
  }

  private static func read(
    _ files: [(number: UInt64, path: String)], into recovery: inout LogRecovery, _ fileSystem: some FileSystem
  ) throws(PersistenceError) {
    recovery.highWaterMark = try HighWaterMark.read(in: recovery.directory, of: recovery.identity, on: fileSystem)
    let tolerant: BadSectorReader = BadSectorReader(fileSystem)
    // Only the mark can show that an unreadable block held nothing.
    let reader: any FileSystem = recovery.highWaterMark.mark == nil ? fileSystem : tolerant
    do throws(PersistenceError) {
      try recovery.readHeaders(files, reader)
      try recovery.replay(reader)
      recovery.badSectors = tolerant.failures
      try recovery.checkEnd()
    } catch {
      // A bad sector is no lost tail: without its mark, the log would not open at all.
      throw error.isDamage ? tolerant.failures.last ?? error : error
    }
    if let failure = recovery.badSectors.first, recovery.segments.isEmpty || !recovery.reachesBackToSnapshot {
      throw failure
    }
  }

  /// Records an orderly stop, and gives the directory up. No job may be outstanding.
  public func close(on fileSystem: some FileSystem) throws(PersistenceError) {
    try Self.close(directory: directory, identity: identity, on: fileSystem)
  }

  // MARK: Files

  static func path(of number: UInt64, in directory: String) -> String {
    let digits = String(number, radix: 16)
    return directory + "/" + String(repeating: "0", count: 16 - digits.count) + digits + ".wal"
  }

  /// The segment files in a directory, by ascending number. Files with other names are left alone.
  static func segmentFiles(
    in directory: String, fileSystem: some FileSystem
  ) throws(PersistenceError) -> [(number: UInt64, path: String)] {
    var files: [(number: UInt64, path: String)] = []
    do throws(PersistenceError) {
      for name in try fileSystem.list(directory) where name.hasSuffix(".wal") {
        let digits = name.dropLast(4)
        guard digits.count == 16, let number = UInt64(digits, radix: 16), number < .max / 2 else {
          continue
        }
        files.append((number, directory + "/" + name))
      }
    } catch {
      if error.code == .missing { return [] }
      throw error
    }
    return files
  }

  // MARK: The first start

  private static func create(
    _ recovery: LogRecovery, _ snapshotIndex: LogIndex, _ snapshotTerm: Term,
    _ fileSystem: some FileSystem
  ) throws(PersistenceError) -> (log: WriteAheadLog, recovered: RecoveredLog) {
    var nextFile = recovery.nextFile
    let sizing = SegmentSizing(recovery.settings)
    let first: Spare
    var spares = recovery.spares
    if spares.isEmpty {
      nextFile += 1
      first = Spare(path: Self.path(of: nextFile, in: recovery.directory), capacity: sizing.wanted)
      try fileSystem.perform([
        .allocate(path: first.path, size: first.capacity),
        .syncDirectory(path: recovery.directory),
      ])
    } else {
      first = spares.removeFirst()
    }
    let path = first.path
    let hardState = HardState(term: snapshotTerm, vote: nil, commit: snapshotIndex)
    // A repair keeps the old log in a folder here. A stray header of that log must neither pass for this one's newest
    // nor adjoin its first. The old files may be unreadable or deleted.
    let kept: [UInt64] = try fileSystem.list(recovery.directory).filter { !$0.hasSuffix(".wal") }
      .compactMap { try? newestHeader(in: "\(recovery.directory)/\($0)", fileSystem)?.generation }
    let marked: UInt64? = recovery.highWaterMark.mark?.generation
    let generation: UInt64 = (kept + [marked].compactMap(\.self)).max().map { min($0, .max / 2) + 2 } ?? 1
    let header = SegmentHeader(
      identity: recovery.identity, generation: generation, capacity: first.capacity,
      previousIndex: snapshotIndex, previousTerm: snapshotTerm, hardState: hardState, chain: 0)
    var bytes = [UInt8](repeating: 0, count: SegmentHeader.size)
    bytes.withUnsafeMutableBytes { raw in
      if let base = raw.baseAddress { header.encode(into: base) }
    }
    withUnsafeBytes(of: Trailer.value(generation: generation, offset: UInt64(bytes.count), chain: 0)) { bytes += $0 }
    // A repair leaves the old log's mark behind.
    try fileSystem.perform([
      .remove(path: highWaterMarkPath(in: recovery.directory)), .syncDirectory(path: recovery.directory),
      .write(path: path, offset: 0, bytes: .array(bytes)), .syncData(path: path),
    ])
    var log = WriteAheadLog(
      directory: recovery.directory, identity: recovery.identity, settings: recovery.settings,
      segments: [Segment(path: path, generation: generation, capacity: header.capacity)],
      writeOffset: UInt64(SegmentHeader.size), chain: 0, extents: [], lastIndex: snapshotIndex,
      lastTerm: snapshotTerm, durableIndex: snapshotIndex, hardState: hardState,
      releasable: .zero, durableGeneration: generation, markFile: MarkFile(in: recovery.directory), nextTicket: 0,
      appends: [], maintenance: nil, buffers: [], failure: nil,
      spares: spares, sizing: sizing, nextFile: nextFile, removals: recovery.removals, preparationFailure: nil)
    try log.openMark(isCreated: true, on: fileSystem)
    return (
      log,
      RecoveredLog(
        identity: recovery.identity, isNew: true, hardState: hardState, entries: [],
        olderTerms: [], firstIndex: snapshotIndex.next, lastIndex: snapshotIndex,
        lastTerm: snapshotTerm, lastBatch: nil)
    )
  }

  // MARK: Every other start

  private static func open(
    _ recovery: LogRecovery, _ snapshotIndex: LogIndex, _ snapshotTerm: Term,
    _ fileSystem: some FileSystem
  ) throws(PersistenceError) -> (log: WriteAheadLog, recovered: RecoveredLog) {
    var log = WriteAheadLog(
      directory: recovery.directory, identity: recovery.identity, settings: recovery.settings,
      segments: recovery.segments.map {
        Segment(path: $0.path, generation: $0.header.generation, capacity: $0.header.capacity)
      },
      writeOffset: recovery.writeOffset, chain: recovery.chain, extents: recovery.extents,
      lastIndex: recovery.last.index, lastTerm: recovery.last.term,
      durableIndex: recovery.last.index, hardState: recovery.hardState, releasable: .zero,
      durableGeneration: recovery.segments.last?.header.generation ?? 0, markFile: MarkFile(in: recovery.directory),
      nextTicket: 0, appends: [], maintenance: nil, buffers: [], failure: nil,
      spares: recovery.spares, sizing: SegmentSizing(recovery.settings), nextFile: recovery.nextFile,
      removals: recovery.removals, preparationFailure: nil)
    let unreadable: [String] = recovery.badSectors.compactMap(\.path)
    log.discard(lostFiles: unreadable)
    for segment in log.segments where unreadable.contains(segment.path) { log.abandon(segment: segment.generation) }
    let kept = min(recovery.settings.maximumSpareSegments, log.spares.count)
    log.removals += log.spares[kept...].map(\.path)
    log.spares.removeSubrange(kept...)

    let isOvertaken: Bool = recovery.isOvertaken(byTerm: snapshotTerm)
    guard isOvertaken || log.firstIndex <= snapshotIndex.next else {
      throw PersistenceError(
        .gap,
        "the log begins at entry \(log.firstIndex), but the newest usable snapshot ends at "
          + "\(snapshotIndex); restore a later snapshot, or this member from its peers",
        path: recovery.directory)
    }
    var recovered = recovery.recovered
    recovered.harmlessDamage = recovery.badSectors
    if case .damaged(let damage) = recovery.highWaterMark { recovered.harmlessDamage.append(damage) }
    if let bytes = recovery.cutBytes, let path = log.segments.last?.path {
      recovered.droppedTail = DroppedTail(
        path: path, offset: log.writeOffset, copy: log.keep(droppedTail: bytes, on: fileSystem))
    }
    try recovery.rewriteTail(fileSystem)
    (log.markFile.doubtTerm, log.markFile.isTorn) = (recovered.doubtTerm, recovered.isTorn)
    try log.openMark(isCreated: recovery.highWaterMark.mark == nil, on: fileSystem)

    if isOvertaken {
      var hardState = recovery.hardState
      hardState.commit = max(hardState.commit, snapshotIndex)
      let job = log.restart(after: snapshotIndex, term: snapshotTerm, hardState: hardState)
      try log.completed(job.perform(on: fileSystem))
      log.hardState.commit = min(log.hardState.commit, log.lastIndex)
      (recovered.hardState, recovered.entries, recovered.olderTerms) = (log.hardState, [], [])
      (recovered.firstIndex, recovered.lastIndex, recovered.lastTerm) = (log.firstIndex, log.lastIndex, log.lastTerm)
    }
    log.hardState = recovered.hardState
    return (log, recovered)
  }
}
