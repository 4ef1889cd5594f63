import Archive
import Backup
import ClusterPlan
import Linux
import Machines
import Primitives
import RequestHandlers
import StoreMember

/// The keys that a machine, its snapshots and its archives hold, among which a restore looks for newer ones.
///
/// A backup has the keys of its moment. Restored as they are, they would let in everybody whom a later rotation has
/// locked out, and lock out every machine and kubeconfig of today.
public struct KnownKeys: Sendable {
  /// One set of keys, of any cluster.
  public struct Find: Sendable {
    /// Where the keys are, for messages.
    public var place: String
    public var mark: RotationMark
    /// Nil where the place shows a rotation but lacks its keys, as a worker does.
    public var keys: ClusterKeys?
    /// The revision of the store that went with the keys; zero if unknown.
    public var revision: Int64 = 0
  }

  /// How many snapshots are opened, the newest first.
  private static let mostSnapshots: Int = 8
  private static let encryptionFile: String = "encryption-config.yaml"

  var finds: [Find] = []
  /// The data directory's own keys, unless they are a rehearsal's.
  var own: ClusterKeys?
  /// A line for each archive that couldn't be read.
  public private(set) var failures: [String]

  init(finds: [Find], failures: [String] = []) {
    self.finds = finds
    self.failures = failures
  }

  /// Damaged files are passed over, because they must not keep a cluster from being restored.
  ///
  /// - Parameter failures: a line for each archive that couldn't be listed.
  public init(
    directory: String, snapshots folder: String, archives: [ArchiveSource], failures: [String], scratch: Scratch
  ) async {
    self.failures = failures
    // An interrupted restore, a rehearsal or a rejoin has moved the machine's keys aside.
    let asides: [String] = Disk.names(in: directory).sorted().filter {
      $0.hasPrefix(OwnFiles.restorePrefix) || $0.hasPrefix(OwnFiles.asidePrefix)
    }
    for place in [directory] + asides.map({ "\(directory)/\($0)" }) { addMachine(at: place, isOwn: place == directory) }
    addSnapshots(in: folder)
    for archive in archives { await add(archive, scratch: scratch) }
  }

  // MARK: Deciding

  /// The newest keys that rotations have made from `keys`; nil if none are known.
  ///
  /// - Throws: if the newest rotation is known but its keys are not, or if only an unreadable archive could show it.
  public func successor(of keys: ClusterKeys) throws(StartFailure) -> Find? {
    if let failure: String = failures.first, own?.mark.descends(from: keys.mark) != true {
      throw StartFailure(
        "\(failure). So credentials that were revoked after the backup might work again. Restore on one of the "
          + "cluster's control-plane machines, or accept that with --undo-rotations; nothing was changed")
    }
    let later: [Find] = rotations(after: keys)
    let newest: Find? = later.filter { $0.keys != nil }.max { left, right in
      (left.mark.serial, left.mark.caEnd, left.keys?.files.count ?? 0)
        < (right.mark.serial, right.mark.caEnd, right.keys?.files.count ?? 0)
    }
    guard let lost = later.first(where: { $0.mark.serial > (newest?.mark ?? keys.mark).serial }) else { return newest }
    throw StartFailure(
      "\(lost.place) shows that the cluster's credentials were replaced after the backup, but lacks the new keys, so "
        + "the revoked credentials would work again. Restore on a control-plane machine, name a later snapshot's or "
        + "archive's folder with --dir, or accept that with --undo-rotations; nothing was changed")
  }

  /// All that show a later state of `keys`.
  public func rotations(after keys: ClusterKeys) -> [Find] {
    let mark: RotationMark = keys.mark
    return finds.filter { $0.mark.supersedes(mark) }
  }

  /// `keys` with the encryption keys that their cluster got after a revision; nil if it got none.
  ///
  /// - Parameters:
  ///   - original: the backup's keys, by which the cluster is recognized.
  ///   - present: the revision of the machine's store; zero if the store is lost, and then taken to be the latest.
  public func addingEncryptionKeys(
    to keys: ClusterKeys, original: ClusterKeys, after revision: Int64, present: Int64
  ) -> ClusterKeys? {
    let machine: [(keys: ClusterKeys?, revision: Int64)] = [(own, present == 0 ? .max : present)]
    let later: [(keys: ClusterKeys?, revision: Int64)] = (machine + finds.map { ($0.keys, $0.revision) }).filter {
      $0.revision >= revision && $0.keys?.mark.descends(from: original.mark) == true
    }
    guard let newest = later.max(by: { $0.revision < $1.revision })?.keys?.files[Self.encryptionFile],
      let merged = SecretsKeyFile.merging(newest, over: keys.files[Self.encryptionFile])
    else { return nil }
    return try? ClusterKeys(files: keys.files.merging([Self.encryptionFile: merged]) { $1 })
  }

  /// The rotated files of `newer`, with the encryption configuration of `keys`, which the backup's Secrets need.
  public static func rotating(_ keys: ClusterKeys, to newer: ClusterKeys) throws -> ClusterKeys {
    var files: [String: String] = keys.files.filter { !$0.key.hasSuffix(".next.key") }.merging(newer.files) { $1 }
    files[encryptionFile] = keys.files[encryptionFile]
    return try ClusterKeys(files: files)
  }

  // MARK: Reading

  private mutating func add(_ keys: ClusterKeys, at place: String, revision: Int64 = 0) {
    finds.append(Find(place: place, mark: keys.mark, keys: keys.isUsable ? keys : nil, revision: revision))
  }

  private mutating func addMachine(at place: String, isOwn: Bool) {
    // A rehearsal's rotation is no part of the cluster's history.
    guard (try? HistoryRecord(directory: place))?.claim.isRehearsal != true else { return }
    if let keys = try? ClusterKeys(dataDirectory: place) {
      add(keys, at: place + "/pki")
      if isOwn { own = keys }
    }
    for folder in ["pki", "node/pki", "node-1/pki"].map({ "\(place)/\($0)" }) {
      finds.append(Find(place: folder, mark: RotationMark(folder: folder)))
    }
  }

  private mutating func addSnapshots(in folder: String) {
    let snapshots: [SnapshotArchive] = Disk.names(in: folder).filter { $0.hasSuffix(".tar") }
      .compactMap { try? SnapshotArchive(path: "\(folder)/\($0)") }
      .sorted { $0.manifest.created > $1.manifest.created }
    for snapshot in snapshots.prefix(Self.mostSnapshots) {
      if let keys = try? snapshot.keys() { add(keys, at: snapshot.path, revision: snapshot.manifest.revision) }
    }
  }

  private mutating func add(_ archive: ArchiveSource, scratch: Scratch) async {
    for catalog in archive.catalogs {
      do {
        let files: [String: [UInt8]] = try await archive.read(catalog, scratch: scratch) {
          try $0.attachments(at: LogIndex(.max)).files
        }
        guard let keys = ClusterKeys(attachments: files) else { continue }
        add(keys, at: archive.name, revision: catalog.spans.last?.endRevision ?? 0)
      } catch {
        failures.append("cannot look for newer keys in \(archive.name): \(error)")
      }
    }
  }
}
