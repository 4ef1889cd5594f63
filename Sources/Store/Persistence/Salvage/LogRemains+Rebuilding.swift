import Primitives
import Raft

// Replaces a log by its remains, such that a crash at any point loses neither.
//
// 1. The new log is written in a subfolder, with generations above all old ones.
// 2. Its high-water mark is copied over the old mark. Equal marks therefore mean that the new log is whole.
// 3. The old segments are moved out, and then the new ones in, oldest first.
//
// From step 2 until the last move the log ends before its mark, so no release mistakes a part for the whole.

extension LogRemains {
  /// The payload bytes after which a batch of the new log is written.
  private static let batchBytes: UInt64 = 512 << 10

  /// The folder of the new log. While it holds files, ``finishRebuilding(in:movingOldSegmentsTo:on:)`` is due.
  public static func rebuildingFolder(in directory: String) -> String { directory + "/rebuilding" }

  /// Takes steps 1 and 2. Call ``finishRebuilding(in:movingOldSegmentsTo:on:)`` next, also after an error. Blocks.
  ///
  /// - Parameter isInDoubt: whether the member must settle the log's end with its peers before it votes.
  public func rebuild(isInDoubt: Bool, settings: LogSettings, on fileSystem: any FileSystem) throws {
    let folder: String = Self.rebuildingFolder(in: directory)
    let markPath: String = WriteAheadLog.highWaterMarkPath(in: folder)
    try fileSystem.perform([.createDirectory(path: folder), .syncDirectory(path: directory)])
    // A new log begins above the generation of the mark that it finds.
    try HighWaterMark(identity: identity, generation: generation, offset: 0, lastIndex: .zero)
      .write(to: markPath, on: fileSystem)
    var log: WriteAheadLog = try WriteAheadLog.recover(
      directory: folder, identity: identity, snapshotIndex: snapshot.index, snapshotTerm: snapshot.term,
      fileSystem: fileSystem, settings: settings
    ).log
    defer { try? fileSystem.perform([.unlockDirectory(path: folder)]) }
    try copyEntries(to: &log, on: fileSystem)

    let end: HighWaterMark = log.currentMark
    // A complete log keeps the doubt of an earlier crash.
    var next: HighWaterMark = verdict == .complete ? mark ?? end : end
    (next.generation, next.offset, next.lastIndex, next.isClosed) = (end.generation, end.offset, end.lastIndex, true)
    // An operator has put the copy in place, so it waits for absent voters no longer than a torn write does.
    if isInDoubt { (next.doubtTerm, next.isTorn) = (hardState.term, verdict == .copied) }
    try next.write(to: markPath, on: fileSystem)
    try fileSystem.perform([.syncDirectory(path: folder)])
    try fileSystem.replace(
      WriteAheadLog.highWaterMarkName, in: directory, with: fileSystem.read(markPath, at: 0, count: HighWaterMark.size))
  }

  private func copyEntries(to log: inout WriteAheadLog, on fileSystem: any FileSystem) throws {
    let limit: Int = Int(min(Self.batchBytes, log.settings.segmentBytes / 4))
    var pending: (entries: [Entry], bytes: Int) = ([], 0)
    for stretch in stretches {
      let origin: UInt64 = UInt64(stretch.bytes.lowerBound)
      try fileSystem.read(stretch.path, at: origin, count: stretch.bytes.count).withUnsafeBytes { bytes in
        var offset: Int = 0
        while offset < stretch.bytes.count {
          guard let stored = BatchDecoder.batch(in: bytes, at: offset, origin: origin, generation: stretch.generation)
          else { throw PersistenceError(.corrupt, "a batch has changed since it was read", path: stretch.path) }
          for entry in try BatchDecoder.decode(stored, wanted: snapshot.index.next...LogIndex(.max)).entries {
            if let last = pending.entries.last, last.index.next != entry.index || pending.bytes >= limit {
              try log.completed(log.append(hardState: nil, entries: pending.entries).perform(on: fileSystem))
              pending = ([], 0)
            }
            pending.entries.append(entry)
            pending.bytes += entry.payload.count + MemoryLayout<Entry>.stride
          }
          offset += stored.stride
        }
      }
    }
    try log.completed(log.append(hardState: hardState, entries: pending.entries).perform(on: fileSystem))
    invariant(log.lastIndex == lastIndex, "the rebuilt log ends at \(log.lastIndex), not at \(lastIndex)")
  }

  /// Takes step 3 if step 2 was taken, and removes the folder of the new log. The caller has locked the log. Blocks.
  ///
  /// - Parameter aside: creates the folder for the old segments.
  public static func finishRebuilding(
    in directory: String, movingOldSegmentsTo aside: () throws(PersistenceError) -> String,
    on fileSystem: any FileSystem
  ) throws(PersistenceError) {
    func move(from source: String, to target: String) throws(PersistenceError) {
      for (number, path) in try WriteAheadLog.segmentFiles(in: source, fileSystem: fileSystem) {
        try fileSystem.perform([
          .rename(from: path, to: WriteAheadLog.path(of: number, in: target)), .syncDirectory(path: target),
          .syncDirectory(path: source),
        ])
      }
    }
    func mark(in folder: String) throws(PersistenceError) -> [UInt8] {
      let path: String = WriteAheadLog.highWaterMarkPath(in: folder)
      return try fileSystem.size(path) == nil ? [] : fileSystem.read(path, at: 0, count: HighWaterMark.size)
    }
    let folder: String = rebuildingFolder(in: directory)
    let new: [UInt8] = try mark(in: folder)
    if new.contains(where: { $0 != 0 }), try new == mark(in: directory) {
      // A process that was killed may have left a rename unsynced.
      try fileSystem.perform([.syncDirectory(path: directory)])
      // Until the first new segment has been moved, all segments in the log's folder are old.
      if try fileSystem.size(WriteAheadLog.path(of: 1, in: folder)) != nil { try move(from: directory, to: aside()) }
      try move(from: folder, to: directory)
    }
    let removals: [FileOperation] = try fileSystem.list(folder).map { .remove(path: "\(folder)/\($0)") }
    try fileSystem.perform(removals + [.syncDirectory(path: folder), .remove(path: folder)])
  }
}
