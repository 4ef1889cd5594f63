import Archive
import MVCC
import Primitives
import Replica

/// The revisions that a restore skips, so that clients of every replaced cluster list again.
public enum RevisionBump {
  public static let step: Int64 = 1_000_000_000

  /// The fewest steps that take `revision` well beyond `used`. An archive may lack its cluster's last revisions, and
  /// founders that see different ends of it must still agree.
  public static func clearing(_ used: Int64, from revision: Int64) -> Int64 {
    (max(min(used, 1 << 61) - revision + step / 2, 0) / step + 1) * step
  }

  /// The highest revision in these histories.
  public static func highestRevision(in catalogs: [ArchiveCatalog]) -> Int64 {
    catalogs.flatMap(\.files).map(\.revision).max() ?? 0
  }

  /// The bump for a founder that is restored to `revision` from an archive.
  ///
  /// The last of several founders may be restored when the others already run and archive. It recognizes their history
  /// by the revision at which that was founded, and takes the same bump.
  ///
  /// - Returns: and that history, if there is one.
  public static func forFounder(at revision: Int64, of source: ArchiveSource, hasRunningPeer: Bool, scratch: Scratch)
    async throws -> (bump: Int64, joined: String?)
  {
    let bump: Int64 = clearing(highestRevision(in: source.catalogs), from: revision)
    guard hasRunningPeer,
      let newest = source.catalogs.max(by: { highestRevision(in: [$0]) < highestRevision(in: [$1]) }),
      case let earlier = clearing(
        highestRevision(in: source.catalogs.filter { $0.history != newest.history }), from: revision),
      earlier < bump, let first = newest.spans.first?.snapshot.last
    else { return (bump, nil) }
    let founded: Int64? = try await source.read(newest, scratch: scratch) {
      try $0.state(after: first)?.store.publish().compactRevision.rawValue
    }
    return founded == revision + earlier ? (earlier, ArchiveFile.folder(of: newest.history)) : (bump, nil)
  }
}
