import Archive
import MVCC
import Persistence
import Primitives
import Replica
import SnapshotStorage

/// One moment of an archive, written as a snapshot file.
public struct ReplayedArchive: Sendable {
  /// Ends the warning about a damaged file.
  static let avoidedDamage: String = "; a restore goes around it"

  public let path: String
  public let history: String
  public let revision: Int64
  /// Microseconds since 1970.
  public let time: Int64
  public let keyCount: Int
  public let attachments: [String: [UInt8]]
  public let warnings: [String]
  /// A sentence that says what was replayed.
  public let summary: String

  public static func replay(
    _ catalog: ArchiveCatalog, of source: ArchiveSource, to target: ArchiveTarget, in scratch: Scratch
  )
    async throws -> ReplayedArchive
  {
    try await source.read(catalog, scratch: scratch) { reader in
      let state: ReplayedState = try reader.state(at: target)
      let (files, isExact): ([String: [UInt8]], Bool) = try reader.attachments(at: state.index)
      var warnings: [String] = reader.damage.map { "\($0)" + avoidedDamage }
      if !isExact, !files.isEmpty { warnings.append("the cluster's keys are those of the nearest moment that has any") }
      if target == .latest, let newer = source.newerUnderAnotherKey(than: catalog) { warnings.append(newer) }
      let time: Int64 =
        switch target {
        case .time(let time): time
        case .revision: reader.changeTime
        case .latest: max(reader.changeTime, catalog.spans.last?.endTime ?? 0)
        }
      let (history, revision): (String, Int64) = (
        ArchiveFile.folder(of: catalog.history), state.store.revision.rawValue
      )
      let file: SnapshotFile = try state.snapshotTask().write(into: scratch.path, on: LinuxFileSystem()) {
        try scratch.checkRoom()
      }
      return ReplayedArchive(
        path: file.path, history: history, revision: revision, time: time, keyCount: state.store.publish().keyCount,
        attachments: files, warnings: warnings,
        summary:
          "Replayed history \(history) in \(source.name) as of \(TypedTime.text(time)), up to revision \(revision).")
    }
  }

  public var report: VerificationReport {
    VerificationReport(
      history: history, revision: revision, time: time.archiveTimeText, keys: keyCount, warnings: warnings)
  }
}
