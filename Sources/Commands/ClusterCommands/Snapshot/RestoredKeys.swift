import ArgumentParser
import Backup
import ClusterPlan
import Diagnostics
import EtcdTools
import Linux
import Machines
import PastObjects
import Primitives
import RequestHandlers
import StoreMember

/// Chooses the keys of a restored cluster: the newest that are known, unless a flag asks for the backup's.
struct RestoredKeys: ParsableArguments {
  /// What the later steps of the restore need, once it knows the revisions.
  struct Choice {
    /// The archives that may show what happened after the backup.
    let archives: [ArchiveSource]
    fileprivate let known: KnownKeys
    /// The backup's own keys; nil if the restore adds none to them.
    fileprivate let original: ClusterKeys?

    /// - Parameters:
    ///   - revision: the backup's.
    ///   - present: that of the store that the restore replaces; zero without one.
    func keepEncryptionKeys(in backup: inout ClusterBackup, revision: Int64, present: Int64) {
      guard let original, let keys = backup.keys,
        let merged = known.addingEncryptionKeys(to: keys, original: original, after: revision, present: present)
      else { return }
      backup.keys = merged
      printNow("The cluster keeps its newer encryption keys, beside those of the backup.")
    }
  }

  @Flag(
    help: ArgumentHelp(
      "Restore the backup's CAs and keys even if this machine or the archive has newer ones. Credentials that "
        + "'martlet certificate' has revoked since the backup then work again, and newer ones may stop working. "
        + "Workers that were removed since the backup are accepted again too."))
  var undoRotations: Bool = false

  /// Gives the backup its keys, and has the restore revoke the credentials in its store that those keys have outlived.
  ///
  /// - Parameter source: the archive that the backup was replayed from.
  func choose(
    for backup: inout ClusterBackup, of restore: inout ClusterRestore, place: SnapshotPlace, source: ArchiveSource?,
    scratch: Scratch
  ) async throws -> Choice {
    let (readable, failures): ([ArchiveSource], [String]) = await archives(at: place, beside: source)
    let known: KnownKeys = await KnownKeys(
      directory: restore.directory, snapshots: place.folder, archives: readable, failures: failures, scratch: scratch)
    let original: ClusterKeys? = backup.keys
    let given: ClusterKeys = try original ?? ClusterKeys(dataDirectory: restore.directory)
    guard !undoRotations else {
      if let original, let serial = known.rotations(after: original).map(\.mark.serial).max() {
        backup.keys = try original.undoingRotations(through: serial)
        printNow("The restore undoes later rotations, so the credentials that they revoked work again.")
      }
      return Choice(archives: readable, known: known, original: nil)
    }
    let successor: KnownKeys.Find? = try known.successor(of: given)
    for failure in known.failures { printNow(LogLines.escaped("Warning: \(failure).")) }
    if let find = successor, let newer = find.keys {
      // A backup with keys replaces the machine's ranges too.
      if original == nil, backup.network == nil {
        backup.network = try MachineState(directory: restore.directory).network?.object
      }
      backup.keys = try KnownKeys.rotating(given, to: newer)
      report(find)
    }
    let revoked: RevokedCredentials = RevokedCredentials(by: (backup.keys ?? given).mark, since: original?.mark)
    if !revoked.isEmpty {
      let past: ClusterPast = try ClusterPast(
        dataDirectory: backup.keys == nil ? restore.directory : nil, keyFile: nil, scratch: scratch)
      restore.puts += try past.read(backup, revoked.puts)
    }
    return Choice(archives: readable, known: known, original: original)
  }

  /// Keeps the certificates of the workers revoked that were removed after the backup.
  ///
  /// - Parameter present: the state of the machine's own store.
  func keepRemovals(
    in backup: ClusterBackup, _ restored: ClusterOutline, over present: ClusterOutline?, place: SnapshotPlace,
    archives: [ArchiveSource], past: ClusterPast
  ) async throws -> [(key: String, value: [UInt8])] {
    guard !undoRotations else { return [] }
    var removed: RemovedWorkers = RemovedWorkers(restoring: restored)
    // A removal in a rehearsal is no part of the cluster's history.
    if let present, (try? HistoryRecord(directory: place.dataDirectory))?.claim.isRehearsal != true {
      removed.add(present)
    }
    for archive in archives { await removed.add(archive, past: past) }
    for failure in removed.failures {
      printNow(LogLines.escaped("Warning: \(failure). Repeat each later 'martlet remove' after the restore."))
    }
    guard !removed.added.isEmpty else { return [] }
    let names: String = removed.added.keys.sorted().joined(separator: ", ")
    printNow(LogLines.escaped("The certificates of these removed workers stay revoked: \(names)."))
    return try past.read(backup, removed.puts)
  }

  /// Whether a backup's keys bring back credentials that the machine's own have replaced.
  static func revives(_ keys: ClusterKeys, beside own: ClusterKeys) -> Bool {
    !keys.mark.supersedes(own.mark) && ["ca.crt", "sa.key", "admin.token"].contains { keys.files[$0] != own.files[$0] }
  }

  private func archives(at place: SnapshotPlace, beside source: ArchiveSource?) async -> (
    readable: [ArchiveSource], failures: [String]
  ) {
    var failures: [String] = []
    var found: [ArchiveSource?] = [source]
    do { if try Disk.isPresent(place.folder) { found.append(try ArchiveSource(directory: place.folder)) } } catch {
      failures.append("cannot look for newer keys in \(place.folder): \(error)")
    }
    if source == nil, place.s3.etcdS3 {
      do { found.append(try await place.archive()) } catch {
        failures.append("cannot look for newer keys in the bucket: \(error)")
      }
    }
    var names: Set<String> = []
    return (found.compactMap(\.self).filter { names.insert($0.name).inserted }, failures)
  }

  private func report(_ find: KnownKeys.Find) {
    printNow(
      LogLines.escaped(
        "The cluster keeps the newer keys in \(find.place), so the credentials that were revoked after the backup "
          + "stay revoked. To restore the backup's keys instead, give --undo-rotations."))
    guard find.mark.tokenKeys?.trustsOthers == true else { return }
    printNow("Warning: those keys are of an unfinished rotation; run 'martlet certificate rotate-ca' afterwards.")
  }
}
