import APIServer
import Archive
import ArgumentParser
import Backup
import ClusterPlan
import Diagnostics
import EtcdTools
import Linux
import Machines
import PastObjects
import Primitives
import StoreMember
import Supervisor

extension ClusterSnapshotCommand {
  /// The flags that name what `restore` and `verify` read.
  struct Origin: ParsableArguments {
    @Argument(help: "The snapshot: a path, or a name in the snapshot directory; with --s3, a name in the bucket.")
    var file: String?

    @OptionGroup(title: "Using the archive of changes instead of a snapshot file") var point: RestorePointFlags
    @OptionGroup var scratch: ScratchFlags
    @OptionGroup var place: SnapshotPlace

    /// Calls `body` with the backup, and with its replay and its archive if it isn't a file.
    func withBackup(
      at target: ArchiveTarget?, isRestore: Bool, in scratch: Scratch,
      _ body: (ClusterBackup, (replayed: ReplayedArchive, source: ArchiveSource)?) async throws -> Void
    ) async throws {
      guard let target else {
        return try await place.bucketFlags().withPlainFile(place.snapshot(named: file ?? ""), in: scratch) {
          try await body(ClusterBackup(file: NodeFiles.absolute($0), scratch: scratch), nil)
        }
      }
      var source: ArchiveSource = try await place.archive()
      let own: String? = place.ownHistory
      if case .time = target,
        source.catalogs.contains(where: { ArchiveFile.folder(of: $0.history) == own && !$0.covers(target) })
      {
        source = try await place.archive(reaching: target)
      }
      let replayed: ReplayedArchive = try await point.replay(
        source, to: target, own: own, isRestore: isRestore, in: scratch)
      try await body(ClusterBackup(replayed), (replayed, source))
    }
  }

  struct Verify: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "verify", abstract: "Check that a backup could be restored on a fresh machine. Changes nothing.",
      discussion: """
        Without a file or a --to-* flag, the command replays the archive to its newest state. You can run it while the \
        cluster is running. The cluster also makes this check by itself once a day, and after its keys have changed.

          martlet snapshot verify --s3
        """)

    @OptionGroup var origin: Origin

    @Option(name: [.short, .long], help: "Output format.")
    var output: StatusCommand.Output = .text

    func run() async throws {
      let target: ArchiveTarget? = try origin.point.target(file: origin.file, fallback: .latest)
      try await origin.scratch.withScratch(near: origin.place.dataDirectory) { scratch in
        try await origin.withBackup(at: target, isRestore: false, in: scratch) { backup, archive in
          try backup.checkKeys(beside: nil)
          let outline: ClusterOutline = try ClusterPast(dataDirectory: nil, keyFile: nil, scratch: scratch)
            .read(backup) { try ClusterOutline($0, time: backup.time) }
          let preview: RestorePreview = RestorePreview(restoring: outline, over: nil)
          try VerificationReport(
            history: archive?.replayed.history, revision: outline.revision, time: backup.time?.archiveTimeText,
            keys: outline.keyCount, warnings: backup.warnings + preview.faults
          ).print(asJSON: output == .json, after: [archive?.replayed.summary].compactMap(\.self) + preview.summary)
        }
      }
    }
  }

  struct Restore: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "restore",
      abstract: "Restore a cluster on this machine, from a snapshot or to a point in time.",
      discussion: """
        Try the command with --dry-run first, and then stop all machines of the old cluster. If the old cluster still \
        has a quorum, the restore becomes a rehearsal: a copy that runs beside the old cluster instead of replacing \
        it. The backup is verified before anything changes, and existing data is moved to \
        DATA-DIR/before-restore-TIME. After the restore, start the cluster with 'martlet up', and run 'martlet rejoin' \
        on each other machine. A store-only snapshot from 'etcdctl snapshot save' works if the data directory still \
        has the cluster's keys.
        """)

    @OptionGroup var origin: Origin

    @Flag(
      help: ArgumentHelp(
        "Show what the restore would bring back, remove and change, without doing it. Also works while the "
          + "cluster is running."))
    var dryRun: Bool = false

    @OptionGroup var intent: RestoreIntent
    @OptionGroup var keys: RestoredKeys

    @Option(
      help: .init(
        "Bind this PersistentVolume to its claim in the backup, even if another claim has used it since.",
        valueName: "volume"))
    var bindVolume: [String] = []

    @Option(
      help: .init(
        "Directory of kubeadm's keys, usually /etc/kubernetes/pki. Give it to migrate a kubeadm cluster from an "
          + "etcd snapshot.", valueName: "dir"))
    var pki: String?

    @Option(
      help: .init(
        "With --pki: the EncryptionConfiguration file with which kube-apiserver encrypted objects.", valueName: "file"))
    var encryptionProviderConfig: String?

    @Option(
      help: .init(
        "With --pki: move in without these settings, which Martlet can't enforce. Separate the names by commas.",
        valueName: "names"))
    var acceptLoss: [String] = []

    @Option(
      help: ArgumentHelp(
        "Client ports of the store's members; must match --store-ports of 'martlet up' (default: those of this "
          + "machine's last start, or else 2379,22379,32379)."))
    var storePorts: String?

    @Option(
      help: ArgumentHelp(
        "Amount to increase the revision by, so that clients relist (default: beyond every revision that clients "
          + "may have seen, also of an earlier restore)."))
    var bumpRevision: Int64?

    private static let usualPorts: String = "2379,22379,32379"

    private var directory: String { origin.place.dataDirectory }
    private var isService: Bool { directory == SystemService.dataDirectory.map(DataDirectory.resolved) }

    /// A backup holds no flags, so only a machine that has run knows them.
    private var lastStart: LastStart? {
      (isService ? try? ServiceSettings.load() : nil).map { LastStart($0) } ?? LastStart.read(in: directory)
    }

    func run() async throws {
      try DataDirectory.checkIsUnambiguous(origin.place.dataDir)
      guard bumpRevision ?? 0 >= 0 else { throw UsageFailure("--bump-revision must not be negative") }
      var restore: ClusterRestore = ClusterRestore(directory: directory, storePorts: try ports(), bump: 0)
      let target: ArchiveTarget? = try origin.point.target(file: origin.file)
      // Check before the download, so that the user doesn't wait for it only to get this error.
      if !dryRun { try restore.checkNothingRuns() }
      let isRunning: Bool = (try? restore.checkNothingRuns()) == nil
      try await origin.scratch.withScratch(near: directory, sparesDisk: isRunning) { scratch in
        try await origin.withBackup(at: target, isRestore: true, in: scratch) { read, archive in
          let (whole, flags): (ClusterBackup, [String]) = try completed(read, for: &restore, in: scratch)
          if let archive { printNow(LogLines.escaped(archive.replayed.summary)) }
          var backup: ClusterBackup = whole
          let choice: RestoredKeys.Choice = try await keys.choose(
            for: &backup, of: &restore, place: origin.place, source: archive?.source, scratch: scratch)
          let (revision, replaced) = try await plan(
            &restore, from: backup, archives: choice.archives, isRunning: isRunning, in: scratch)
          choice.keepEncryptionKeys(in: &backup, revision: revision, present: replaced)
          guard !dryRun else { return printNow("Nothing was changed.") }
          // An earlier restore's cluster has used revisions too, and its store may be lost or on another machine.
          let used: Int64 = RevisionBump.highestRevision(in: choice.archives.flatMap(\.catalogs))
          restore.bump =
            bumpRevision
            ?? RevisionBump.clearing(max(used, replaced, restore.history.claim.revision ?? 0), from: revision)
          report(try restore.install(backup), of: restore, flags: flags)
        }
      }
    }

    /// Gives a snapshot of the store alone the keys of `--pki`, and the ranges that its objects show.
    ///
    /// - Returns: also the flags that the printed `martlet up` needs.
    private func completed(_ read: ClusterBackup, for restore: inout ClusterRestore, in scratch: Scratch) throws -> (
      ClusterBackup, [String]
    ) {
      var backup: ClusterBackup = read
      guard pki != nil ? read.keys == nil : encryptionProviderConfig == nil else {
        throw UsageFailure("--pki goes with a snapshot of etcd, and --encryption-provider-config with --pki")
      }
      guard pki != nil || acceptLoss.isEmpty else { throw UsageFailure("--accept-loss goes with --pki") }
      if let pki { backup.keys = try ClusterKeys(kubeadmFolder: pki, encryption: encryptionProviderConfig) }
      try backup.checkKeys(beside: directory)
      guard
        read.hasLostNetwork
          || read.keys == nil && (pki != nil || (try? MachineState(directory: directory))?.network == nil)
      else {
        return (backup, [])
      }
      let past: ClusterPast = try ClusterPast(
        dataDirectory: backup.keys == nil ? directory : nil, keyFile: nil, scratch: scratch)
      var notes: [String] = []
      let (found, kubeadm, warnings): (StoredNetwork?, KubeadmConfiguration?, [String]) = try past.read(backup) {
        state in
        guard pki != nil else { return (try? StoredNetwork(state), nil, []) }
        if let problem = try ClusterOutline(state, time: nil).unreadable {
          throw StartFailure("some objects would be lost; give --encryption-provider-config: \(problem)")
        }
        let kubeadm: KubeadmConfiguration = try KubeadmConfiguration(state)
        let adoption: KubeadmAdoption = try KubeadmAdoption(state)
        restore.puts += try adoption.puts(into: state, version: kubeadm.version)
        notes = [try kubeadm.version.summary()] + adoption.notes
        return (try StoredNetwork(state), kubeadm, try ForeignParts.warnings(about: state))
      }
      var network: ClusterNetwork? = found?.network
      if kubeadm?.hasSeccompDefault == true, network != nil {
        network?.agent["seccomp-default"] = "true"
        notes.append("Its nodes keep seccompDefault, also those that join later.")
      }
      (backup.network, backup.nodeRanges) = (network?.object, found?.nodeRanges?.flagValue)
      var lines: [String] = [found?.summary].compactMap(\.self) + notes
      if let flags = kubeadm?.tokenFlags, !flags.isEmpty, let key = backup.keys?.files["sa.key"] {
        restore.puts.append(try RestoredAccess.record(of: flags, tokenKey: key))
        let words: [String] = flags.sorted { $0.key < $1.key }.flatMap { name, values in
          values.map { "--\(name)=\($0)" }
        }
        lines.append("Its service account tokens stay valid: the cluster keeps \(words.joined(separator: " ")).")
      }
      let advice: KubeadmAdvice = KubeadmAdvice(
        kubeadm?.settings(network: network, hasEncryptionFile: encryptionProviderConfig != nil) ?? [])
      if kubeadm != nil { restore.files[KubeadmFlags.fileName] = advice.kept.text }
      if !advice.kept.flags.isEmpty {
        lines.append("Every start keeps these settings, from \(directory)/\(KubeadmFlags.fileName):")
        lines += advice.kept.flags.map { "  \($0.title)=\($0.value)" }
      }
      for line in lines + (warnings + advice.warnings).map({ "Warning: \($0)." }) { printNow(LogLines.escaped(line)) }
      try advice.checkLosses(accepted: acceptLoss)
      return (backup, advice.words)
    }

    private func ports() throws -> [Int] {
      let last: LastStart? = lastStart
      let inFile: [String] =
        last?.configFile.flatMap { try? UpConfigFile(path: $0) }?.arguments(of: "store-ports") ?? []
      let text: String? =
        storePorts ?? last?.value(of: "--store-ports") ?? UpOptions.value(of: "--store-ports", in: inFile)
      let ports: [Int] = try UpOptions.ports(text ?? Self.usualPorts, "--store-ports", most: 65_534)
      guard Set(ports + ports.map { $0 + 1 }).count == 2 * ports.count else {
        throw UsageFailure("the ports overlap: each store port also uses the next port for peers")
      }
      return ports
    }

    /// Decides what the restore does, and prints that.
    ///
    /// - Returns: the revisions of the backup and of the store that it replaces.
    private func plan(
      _ restore: inout ClusterRestore, from backup: ClusterBackup, archives: [ArchiveSource], isRunning: Bool,
      in scratch: Scratch
    ) async throws -> (Int64, Int64) {
      // Damaged files of the machine must not keep it from being restored.
      let past: ClusterPast =
        try (try? ClusterPast(dataDirectory: directory, keyFile: nil, scratch: scratch)).flatMap {
          $0.isUsable ? $0 : nil
        }
        ?? ClusterPast(dataDirectory: nil, keyFile: nil, scratch: scratch)
      var (present, warnings): (ClusterOutline?, [String]) = (nil, backup.warnings)
      do { present = try await .present(in: directory, isRunning: isRunning, past: past) } catch {
        warnings.append("the store that this replaces can't be read, and may be newer: \(error)")
      }
      let (restored, servers): (ClusterOutline, [String]) = try past.read(backup) {
        (
          try ClusterOutline($0, time: backup.time).disregardingTokens(at: restore.puts.map(\.key)),
          (try? $0.apiServers()) ?? []
        )
      }
      if let name = bindVolume.first(where: { !restored.hasVolume(named: $0) }) {
        throw UsageFailure("--bind-volume: the backup has no PersistentVolume \(name)")
      }
      let volumes: VolumeHistory = await origin.place.volumeHistory(after: restored, past: past)
      var preview: RestorePreview = RestorePreview(
        restoring: restored, over: present, volumes: volumes, forced: Set(bindVolume))
      if case let withheld = preview.withheldVolumes, !withheld.isEmpty, !dryRun {
        restore.puts += try past.read(backup) { try $0.puts(of: withheld) }
      }
      if !dryRun {
        restore.puts += try await keys.keepRemovals(
          in: backup, restored, over: present, place: origin.place, archives: archives, past: past)
      }
      let (record, outcome): (HistoryRecord, String) = try await intent.decide(
        backup, servers: servers, in: directory, isRunning: isRunning)
      (restore.history, preview.isRehearsal) = (record, record.claim.isRehearsal)
      if !preview.replacesAnotherCluster, let old = backup.keys, let own = try? ClusterKeys(dataDirectory: directory),
        RestoredKeys.revives(old, beside: own)
      {
        warnings.append(
          "the backup has other keys than this machine, so credentials that were replaced are valid again")
      }
      for line in preview.summary { printNow(LogLines.escaped(line)) }
      if dryRun, let changes = preview.changes { printNow(changes) }
      for warning in warnings + preview.faults + preview.warnings { printNow(LogLines.escaped("Warning: \(warning).")) }
      printNow(outcome)
      return (restored.revision, present?.revision ?? 0)
    }

    private func report(_ outcome: (revision: Int64, aside: String?), of restore: ClusterRestore, flags: [String]) {
      print("Restored \(directory) at revision \(outcome.revision).")
      if let aside = outcome.aside { print("The previous data was moved to \(aside).") }
      let isRehearsal: Bool = restore.history.claim.isRehearsal
      var words: [String] = isService ? ["--service"] : []
      words += ["--data-dir", directory.shellWord]
      let ports: String = restore.storePorts.map(String.init).joined(separator: ",")
      if ports != Self.usualPorts { words += ["--store-ports", ports] }
      words += flags
      let recorded: String? = lastStart?.commandAfterRestore(with: words)
      let advice: String =
        recorded != nil
        ? "It has the flags of this machine's last start."
        : "Neither the backup nor this machine records the earlier flags, so you must add them, such as --config, "
          + "--advertise-address and the flags of snapshots and the archive."
      let command: String = recorded ?? (["martlet", "up"] + words).joined(separator: " ")
      print(
        """
        Start the \(isRehearsal ? "REHEARSAL without pods" : "cluster") with this command. \(advice)

          \(LogLines.escaped(command))

        """)
      guard isRehearsal else {
        return print("Then run 'martlet rejoin' on each other machine. \(RejoinCommand.newMachineAdvice).")
      }
      print(
        "To run your pods and CronJobs too, add --rehearsal-pods. They have their real Secrets, so first cut this "
          + "machine off from your production databases, mail servers and NFS exports.")
    }
  }
}
