import Primitives
import Raft

// Keeps the high-water mark of a log, and the bytes of a tail that recovery drops. `HighWaterMark.swift` has the
// design.

/// The bytes behind a log's last valid batch, which a torn write or damage has left.
public struct DroppedTail: Sendable {
  /// The segment, and the offset at which its valid batches end.
  public var path: String
  public var offset: UInt64
  /// The file that keeps the bytes; nil if they were all zero, or if the file could not be written.
  public var copy: String?
}

extension WriteAheadLog {
  /// What the log knows about the file of its high-water mark.
  struct MarkFile: Sendable {
    let path: String
    /// Whether the file exists. While it doesn't, appends go on without it, and background work creates it.
    var exists: Bool = false
    /// Whether the file is out of date in more than its position, so that the next append must sync it.
    var isStale: Bool = true
    var doubtTerm: Term?
    var isTorn: Bool = false

    init(in directory: String) { path = WriteAheadLog.highWaterMarkPath(in: directory) }
  }

  public static let highWaterMarkName: String = "high-water-mark"
  static let droppedTailPrefix: String = "dropped-tail-"

  public static func highWaterMarkPath(in directory: String) -> String { "\(directory)/\(highWaterMarkName)" }

  public var highWaterMarkPath: String { markFile.path }

  /// The paths of the copies of dropped tails, as a shell pattern.
  public var droppedTailsPattern: String { "\(directory)/\(Self.droppedTailPrefix)*" }

  /// Whether an idle member should append an empty batch, which brings the high-water mark up to date.
  public var hasStaleMark: Bool { markFile.isStale && markFile.exists }

  /// Records with the next append that the member again has everything that its doubtful tail may have held.
  public mutating func endDoubt() { (markFile.doubtTerm, markFile.isTorn, markFile.isStale) = (nil, false, true) }

  var currentMark: HighWaterMark {
    HighWaterMark(
      identity: identity, generation: segments[segments.count - 1].generation, offset: writeOffset,
      lastIndex: lastIndex, doubtTerm: markFile.doubtTerm, isTorn: markFile.isTorn)
  }

  /// Adds the write of the mark to the job of the batch that was just placed. The mark's bytes go to `place` in
  /// `buffer`.
  mutating func addMark(
    to operations: inout [FileOperation], in buffer: DiskBuffer, at place: Int, isSynced: Bool
  ) {
    guard markFile.exists else { return }
    currentMark.encode(into: buffer.base + place)
    operations.append(
      .write(path: markFile.path, offset: 0, bytes: .buffer(buffer, start: place, count: HighWaterMark.size)))
    if isSynced || markFile.isStale { operations.append(.syncData(path: markFile.path)) }
    markFile.isStale = false
  }

  /// Writes the mark of a log that was just opened. A full disk must not keep a member from starting. Blocks.
  mutating func openMark(isCreated: Bool, on fileSystem: some FileSystem) throws(PersistenceError) {
    do throws(PersistenceError) {
      if isCreated { try fileSystem.perform(HighWaterMark.creation(at: markFile.path, in: directory)) }
      markFile.exists = true
      try currentMark.write(to: markFile.path, on: fileSystem)
      markFile.isStale = false
    } catch {
      guard error.code == .diskFull else { throw error }
    }
  }

  /// Records an orderly stop in the mark, and unlocks the directory. No job may be running, or be performed later.
  /// Blocks.
  ///
  /// The mark is read back, because a member that stops doesn't learn whether its last job has succeeded.
  public static func close(directory: String, identity: LogIdentity, on fileSystem: some FileSystem)
    throws(PersistenceError)
  {
    defer { try? fileSystem.perform([.unlockDirectory(path: directory)]) }
    guard var mark = try HighWaterMark.read(in: directory, of: identity, on: fileSystem).mark else { return }
    mark.isClosed = true
    try mark.write(to: highWaterMarkPath(in: directory), on: fileSystem)
  }

  /// Copies a dropped tail to a file before appends overwrite it, and removes the oldest such files. Blocks.
  ///
  /// - Returns: the file's path; nil if there is nothing to keep, or if the file can't be written.
  func keep(droppedTail bytes: [UInt8], on fileSystem: some FileSystem) -> String? {
    guard !bytes.isEmpty else { return nil }
    let numbers: [UInt] = ((try? fileSystem.list(directory)) ?? []).filter { $0.hasPrefix(Self.droppedTailPrefix) }
      .compactMap { UInt32($0.dropFirst(Self.droppedTailPrefix.count)).map(UInt.init) }.sorted()
    let stem: String = "\(directory)/\(Self.droppedTailPrefix)"
    // A member that stops before its next append finds the same tail again.
    if let last = numbers.last, (try? fileSystem.read(stem + String(last), at: 0, count: bytes.count + 1)) == bytes {
      return stem + String(last)
    }
    let name: String = Self.droppedTailPrefix + String((numbers.last ?? 0) + 1)
    do {
      try fileSystem.perform(numbers.dropLast(Limits.droppedTails - 1).map { .remove(path: stem + String($0)) })
      try fileSystem.replace(name, in: directory, with: bytes)
    } catch {
      return nil
    }
    return "\(directory)/\(name)"
  }
}
