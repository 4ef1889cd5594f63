import Archive
import ArgumentParser
import Diagnostics
import MVCC
import Persistence
import Primitives
import Replica
import SnapshotStorage
import StoreMember

/// The flags with which a restore names a moment in the archive of changes, in place of a file.
public struct RestorePointFlags: ParsableArguments, Sendable {
  @Option(help: .init("Restore the state at this time, such as 2027-01-31T14:05:00Z.", valueName: "RFC3339"))
  var toTime: String?

  @Option(help: .init("Restore the state right after the change with this revision.", valueName: "n"))
  var toRevision: Int64?

  @Flag(help: "Restore the newest archived state.")
  var toLatest: Bool = false

  @Option(help: .init("The history to restore, where 'snapshot list' shows several that fit.", valueName: "id"))
  var history: String?

  public init() {}

  /// Nil if the restore is from `file`.
  public func target(file: String?) throws -> ArchiveTarget? {
    let given: Int = [file != nil, toTime != nil, toRevision != nil, toLatest].count { $0 }
    guard given == 1 else {
      throw UsageFailure("give \(given == 0 ? "" : "only ")one of a snapshot, --to-time, --to-revision and --to-latest")
    }
    guard file == nil || history == nil else { throw UsageFailure("--history can't be combined with a snapshot") }
    if let toTime { return try .time(toTime, flag: "--to-time") }
    if let toRevision { return try .revision(toRevision, flag: "--to-revision") }
    return toLatest ? .latest : nil
  }

  /// Replays the archive, and calls `body` with the path of a snapshot of the target, and with the attachments.
  ///
  /// - Parameter directory: holds the temporary files.
  public func withSnapshot<Outcome>(
    at target: ArchiveTarget, of source: ArchiveSource, in directory: String,
    _ body: (String, [String: [UInt8]]) throws -> Outcome
  ) async throws -> Outcome {
    let catalog: ArchiveCatalog = try source.catalog(for: target, named: history)
    let staging: StagingFolder = try StagingFolder(in: directory)
    defer { staging.remove() }
    let (path, attachments): (String, [String: [UInt8]]) = try await source.read(catalog, scratch: staging.path) {
      reader in
      let state: ReplayedState = try reader.state(at: target)
      for damage in reader.damage { printError("martlet: \(damage); the restore goes around it") }
      let name: String = ArchiveFile.folder(of: catalog.history)
      printNow("Replayed history \(name) in \(source.name) up to revision \(state.store.revision).")
      return (
        try state.snapshotTask().write(into: staging.path, on: LinuxFileSystem()).path,
        try reader.attachments(at: state.index)
      )
    }
    return try body(path, attachments)
  }
}

extension ArchiveTarget {
  public static func time(_ text: String, flag: String) throws -> ArchiveTarget {
    guard let time = try? CivilTime.parse(text), time.secondsSinceEpoch >= 0 else {
      throw UsageFailure("\(flag) '\(text)' is not a time such as 2027-01-31T14:05:00Z or 2027-01-31T15:05:00+01:00")
    }
    return .time(time.secondsSinceEpoch * 1_000_000 + time.nanoseconds / 1_000)
  }

  public static func revision(_ number: Int64, flag: String) throws -> ArchiveTarget {
    guard number > 0 else { throw UsageFailure("\(flag) must be positive") }
    return .revision(number)
  }
}
