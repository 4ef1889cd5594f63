import Primitives
import Raft

/// Reads all valid headers and batches of a log, past any damage. `LogRemains.swift` has the design.
struct LogSurvey {
  /// One use of a segment file. A file that was recycled while it was copied shows several.
  private struct Use {
    let path: String
    let generation: UInt64
    /// Nil if the header is damaged, or is that of an earlier use.
    let header: SegmentHeader?
  }

  /// What follows the last of some adjacent batches.
  private enum Ending {
    /// No later write had begun when these bytes were read.
    case trailer
    /// A write had begun, but its end is missing, and so is any later batch of the segment.
    case unfinishedWrite
    /// A start has dropped these bytes as a doubtful tail, and no write had replaced them yet.
    case droppedTail
    case damage
  }

  /// The state of one pass over the files.
  private struct Pass {
    var log: SurveyedLog
    let isOfCopy: Bool
    /// Where the last header or batch ends, its checksum, and what follows it.
    var place: (generation: UInt64, offset: UInt64) = (0, 0)
    var chain: UInt32?
    var ending: Ending = .damage
    /// What followed the last batch at which the log was current.
    var usableEnding: Ending = .damage
    /// Whether the last file had its full length, and no unreadable block.
    var isFileWhole: Bool = false
    /// Whether a header or batch borders on the high-water mark, and whether a trailer stands there.
    var meetsMark: Bool = false
    var hasTrailerAtMark: Bool = false
  }

  private static let sectorBytes: Int = 512
  private static let blockBytes: Int = 4096
  /// The most unreadable blocks in a file that are read around. Each may take a disk seconds.
  private static let badBlocks: Int = 64
  /// How far from the newest known generation others are looked for: the range that a batch's header can name.
  private static let generationSpan: UInt64 = 0xFFFF

  private let directory: String
  private let identity: LogIdentity
  private let fileSystem: any FileSystem
  private let mark: HighWaterMark?
  /// The first bytes of each tail that a start has dropped, which hold its checksum and the previous one.
  private let droppedTails: [[UInt8]]
  /// By ascending generation.
  private var uses: [Use] = []

  init(directory: String, identity: LogIdentity, fileSystem: any FileSystem) throws {
    (self.directory, self.identity, self.fileSystem) = (directory, identity, fileSystem)
    mark = try HighWaterMark.read(in: directory, of: identity, on: fileSystem).mark
    droppedTails = try fileSystem.list(directory).filter { $0.hasPrefix(WriteAheadLog.droppedTailPrefix) }
      .compactMap { try? fileSystem.read("\(directory)/\($0)", at: 0, count: Trailer.size) }
    let paths: [String] = try WriteAheadLog.segmentFiles(in: directory, fileSystem: fileSystem).map(\.path)
    let headers: [SegmentHeader?] = try paths.map(header)
    let newest: UInt64 = min(headers.reduce(mark?.generation ?? 0) { max($0, $1?.generation ?? 0) }, .max / 2)
    let (oldest, limit): (UInt64, UInt64) = (newest - min(newest, Self.generationSpan), newest + Self.generationSpan)
    for (path, header) in zip(paths, headers) {
      if let header { uses.append(Use(path: path, generation: header.generation, header: header)) }
      var found: (place: Int, generation: UInt64) = (SegmentHeader.size, max(header?.generation ?? 0, oldest))
      try contents(of: path).bytes.withUnsafeBytes { bytes in
        while found.generation < limit,
          let next = BatchDecoder.firstBatch(in: bytes, from: found.place, of: (found.generation + 1)...limit)
        {
          uses.append(Use(path: path, generation: next.generation, header: nil))
          found = next
        }
      }
    }
    uses.sort { $0.generation < $1.generation }
    for (one, next) in zip(uses, uses.dropFirst()) where one.generation == next.generation {
      throw PersistenceError(.corrupt, "\(one.path) holds parts of the same segment", path: next.path)
    }
  }

  // MARK: Files

  private func header(of path: String) throws -> SegmentHeader? {
    let bytes: [UInt8] = try BadSectorReader(fileSystem).read(path, at: 0, count: SegmentHeader.size)
    switch bytes.withUnsafeBytes(SegmentHeader.read) {
    case .none: return nil
    case .header(let header) where header.identity == identity: return header
    case .header: throw PersistenceError(.foreign, "the segment belongs to another member", path: path)
    case .newer: throw PersistenceError(.newerFormat, "a newer release has written the segment", path: path)
    }
  }

  /// A file's bytes, with zeros for its unreadable blocks.
  private func contents(of path: String) throws -> (bytes: [UInt8], isReadable: Bool) {
    let size: Int = Int(clamping: try fileSystem.size(path) ?? 0)
    guard size <= WriteAheadLog.Limits.batchBytes else {
      throw PersistenceError(.corrupt, "a segment of \(size) bytes is too large", path: path)
    }
    do { return (try fileSystem.read(path, at: 0, count: size), true) } catch {
      guard error.isBadSector else { throw error }
    }
    var bytes: [UInt8] = []
    var failures: Int = 0
    for offset in stride(from: 0, to: size, by: Self.blockBytes) {
      do { bytes += try fileSystem.read(path, at: UInt64(offset), count: Self.blockBytes) } catch {
        failures += 1
        guard error.isBadSector, failures <= Self.badBlocks else { throw error }
        bytes += repeatElement(0, count: min(Self.blockBytes, size - offset))
      }
    }
    return (bytes, false)
  }

  // MARK: Batches

  func read(behind snapshot: SnapshotMetadata, asCopy: Bool) throws -> LogRemains {
    var pass: Pass = Pass(log: SurveyedLog(behind: snapshot, of: identity.memberID), isOfCopy: asCopy)
    for (position, use) in uses.enumerated() {
      let (bytes, isReadable): ([UInt8], Bool) = try contents(of: use.path)
      pass.isFileWhole = isReadable && UInt64(bytes.count) == use.header?.capacity
      let next: SegmentHeader? = uses.dropFirst(position + 1).first?.header
      try bytes.withUnsafeBytes { try read($0, of: use, before: next, behind: snapshot.index, into: &pass) }
    }
    return remains(after: pass, behind: snapshot)
  }

  private func read(
    _ bytes: UnsafeRawBufferPointer, of use: Use, before next: SegmentHeader?, behind snapshot: LogIndex,
    into pass: inout Pass
  ) throws {
    let marked: Int? = mark.flatMap { $0.generation == use.generation ? Int(clamping: $0.offset) : nil }
    if let marked { pass.hasTrailerAtMark = Self.resemblesTrailer(bytes, at: marked) }
    if let header = use.header {
      if header.chain != pass.chain { pass.log.passHole() }
      pass.chain = header.chain
      pass.log.take(header)
    }
    var offset: Int = SegmentHeader.size
    while true {
      if offset == marked { pass.meetsMark = true }
      if let stored = BatchDecoder.batch(in: bytes, at: offset, origin: 0, generation: use.generation) {
        if stored.previous != pass.chain { pass.log.passHole() }
        // A client's value could imitate a batch. So a batch that no chain leads to counts only where the mark shows
        // that batches were written, and never in a copy, whose holes show the values of a file's earlier use.
        let isSynced: Bool = mark.map { (use.generation, UInt64(offset)) <= ($0.generation, $0.offset) } ?? true
        let end: Int = offset + stored.stride
        pass.log.take(
          try BatchDecoder.decode(stored, wanted: snapshot.next...LogIndex(.max)),
          at: LogRemains.Stretch(path: use.path, generation: use.generation, bytes: offset..<end),
          mayResume: isSynced && !pass.isOfCopy)
        (pass.chain, offset) = (stored.checksum, end)
        continue
      }
      let isContinued: Bool = next != nil && next?.chain == pass.chain
      let later: Int? =
        isContinued ? nil : BatchDecoder.firstBatch(in: bytes, from: offset, of: use.generation...use.generation)?.place
      if let chain = pass.chain, use.header != nil || offset > SegmentHeader.size {
        pass.place = (use.generation, UInt64(offset))
        pass.ending = ending(bytes, of: use, at: offset, behind: chain)
        if pass.ending == .unfinishedWrite, later != nil || !pass.isFileWhole { pass.ending = .damage }
        if pass.log.isCurrent { pass.usableEnding = pass.ending }
      }
      guard let later else { return }
      offset = later
    }
  }

  private func ending(_ bytes: UnsafeRawBufferPointer, of use: Use, at offset: Int, behind chain: UInt32) -> Ending {
    // A full segment has no trailer, but a file that was cut right behind a batch proves nothing.
    guard offset + Trailer.size <= bytes.count else {
      return use.header.map { UInt64(offset + Trailer.size) > $0.capacity } == true ? .trailer : .damage
    }
    if Trailer.ends(bytes, at: offset, generation: use.generation, chain: chain) { return .trailer }
    let length: Int = BatchDecoder.claimedLength(UnsafeRawBufferPointer(rebasing: bytes[offset...]))
    if droppedTails.contains(Array(bytes[offset...].prefix(Trailer.size))) { return .droppedTail }
    // The last batch's own write may lack only the sector that begins with its trailer.
    if length == 0, offset % Self.sectorBytes == 0 { return .unfinishedWrite }
    let hasBegun: Bool = bytes.loadUnaligned(fromByteOffset: offset + 4, as: UInt32.self) == chain.littleEndian
    return hasBegun && !Self.resemblesTrailer(bytes, at: (offset + length + 7) & ~7) ? .unfinishedWrite : .damage
  }

  /// Whether a trailer stands at `offset`, behind a batch whose checksum is unknown.
  private static func resemblesTrailer(_ bytes: UnsafeRawBufferPointer, at offset: Int) -> Bool {
    bytes.dropFirst(offset).dropFirst(4).starts(with: "END\n".utf8)
  }

  // MARK: The verdict

  private func remains(after pass: Pass, behind snapshot: SnapshotMetadata) -> LogRemains {
    let log: SurveyedLog = pass.log
    var (written, isEndKnown, isExact): (LogIndex, Bool, Bool) = (log.writtenIndex, false, false)
    var verdict: LogRemains.Verdict = .incomplete
    // Without a mark, nothing shows whether the newest segment is there.
    if let mark {
      let isShort: Bool = pass.place < (mark.generation, mark.offset)
      if pass.place <= (mark.generation, mark.offset) { (written, isEndKnown) = (mark.lastIndex, mark.isClosed) }
      if isShort ? pass.hasTrailerAtMark : pass.meetsMark && pass.ending == .trailer { isEndKnown = true }
      // The log is current at the last batch that was ever acknowledged, and so are term and vote.
      isExact = !isShort && isEndKnown && log.isCurrent && log.knowsVote
      // The only voter needs no record of its votes, and never replaces entries, so it suffices that none is missing.
      // As in recovery, it drops a last write beyond the mark that may be torn.
      let mayBeTorn: Bool = !isShort && pass.meetsMark && pass.isFileWhole
      if isExact || log.isAlone && written <= log.last.index && (isEndKnown || mayBeTorn) { verdict = .complete }
      // The usable log ends where the original ended when those bytes were read, or when the next segment's file was.
      // Both were after the copying began, unless the original had released that segment by then. A closed mark
      // that the log doesn't pass shows that the member wasn't running.
      if pass.isOfCopy, pass.usableEnding != .damage, !(mark.isClosed && pass.place <= (mark.generation, mark.offset)) {
        verdict = .copied
      }
    }
    return LogRemains(
      verdict: verdict, lastIndex: log.last.index, lastTerm: log.last.term, writtenIndex: max(written, log.last.index),
      isEndKnown: isEndKnown, isAlone: log.isAlone, directory: directory, identity: identity, snapshot: snapshot,
      hardState: log.hardState(isExact: isExact), stretches: log.stretches, mark: mark,
      generation: max(uses.last?.generation ?? 0, mark?.generation ?? 0))
  }
}
