import Archive
import ArgumentParser
import Diagnostics
import Foundation
import Linux
import MVCC
import Persistence
import Primitives
import Replica
import SnapshotStorage
import StoreMember

extension SnapshotTool {
  /// The flags that name what `restore` and `verify` read.
  struct Origin: ParsableArguments {
    @Argument(help: "The snapshot file; with --s3, its name in the bucket.")
    var file: String?

    @OptionGroup(title: "Using the archive of changes instead of a snapshot file") var point: RestorePointFlags

    @Option(help: "The snapshot directory that holds the archive. Not needed for an archive in a bucket.")
    var dir: String?

    @Flag(help: "Don't verify the SHA-256 checksum at the end of the snapshot.")
    var skipHashCheck: Bool = false

    @OptionGroup var scratch: ScratchFlags
    @OptionGroup(title: "S3") var s3: S3Flags

    /// Nil for a file.
    func target(fallback: ArchiveTarget? = nil) throws -> ArchiveTarget? {
      let target: ArchiveTarget? = try point.target(file: file, fallback: fallback)
      guard dir == nil || target != nil && !s3.etcdS3 else {
        throw UsageFailure("--dir can't be combined with a snapshot or --etcd-s3")
      }
      return target
    }

    /// Calls `body` with the path of the plain file, after checking its hash.
    func withFile<Outcome>(in scratch: Scratch, _ body: (String) throws -> Outcome) async throws -> Outcome {
      try await s3.withPlainFile(file ?? "", in: scratch) { path in
        // A member's own snapshot has checksums inside, which reading it verifies.
        if (try? SnapshotRestore.isOwnFile(path, fileSystem: LinuxFileSystem())) != true {
          try ClientSnapshotFile(path).verify(skipsHashCheck: skipHashCheck)
        }
        return try body(path)
      }
    }

    /// Reads a snapshot file whole.
    static func report(of path: String, in scratch: Scratch) throws -> VerificationReport {
      try scratch.read(snapshot: path) {
        VerificationReport(
          history: nil, revision: $0.revision.rawValue, time: nil, keys: $0.publish().keyCount, warnings: [])
      }
    }
  }

  struct Verify: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "verify", abstract: "Check that a backup could be restored on a fresh machine. Changes nothing.",
      discussion: """
        Without a file or a --to-* flag, the command replays the archive to its newest state.

          martlet util snapshot verify --dir m1.martlet/snapshots
        """)

    @OptionGroup var origin: Origin

    @Option(name: [.short, .long], help: "simple or json.")
    var writeOut: String = "simple"

    func run() async throws {
      guard ["simple", "json"].contains(writeOut) else {
        throw UsageFailure("--write-out must be simple or json, not '\(writeOut)'")
      }
      let target: ArchiveTarget? = try origin.target(fallback: .latest)
      try await origin.scratch.withScratch(near: origin.dir ?? ".") { scratch in
        guard let target else {
          return try await origin.withFile(in: scratch) { try Origin.report(of: $0, in: scratch) }
            .print(asJSON: writeOut == "json", after: [])
        }
        let replayed: ReplayedArchive = try await origin.point.replay(
          origin.s3.archive(orIn: origin.dir), to: target, isRestore: false, in: scratch)
        try replayed.report.print(asJSON: writeOut == "json", after: [replayed.summary])
      }
    }
  }

  struct Restore: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "restore",
      abstract: "Create the data directory of a new cluster's member from a snapshot or an archive.",
      discussion: """
        Every member of the new cluster is restored from the same file, each with its own name and peer URL and all \
        with the same --initial-cluster. By default the revision is increased, and all earlier ones are compacted: \
        clients that watched the lost cluster must relist, and none mistakes a new revision for an old one that it has \
        seen.
        """)

    @OptionGroup var origin: Origin

    @OptionGroup(title: "Member")
    var member: FoundingMember

    @Option(
      help: ArgumentHelp(
        "Amount to increase the revision by (default: beyond every revision that clients may have seen, also of an "
          + "earlier restore)."))
    var bumpRevision: Int64?

    @Flag(inversion: .prefixedNo, help: "Compact all earlier revisions (needed unless --bump-revision is 0).")
    var markCompacted: Bool = true

    @Flag(help: "Say what would be restored, and create nothing.")
    var dryRun: Bool = false

    @Option(help: .init("Ignored; accepted for etcdutl compatibility.", visibility: .hidden))
    var initialMemoryMapSize: UInt64?

    func run() async throws {
      guard bumpRevision ?? 0 >= 0 else { throw UsageFailure("--bump-revision must not be negative") }
      guard markCompacted || bumpRevision == 0 else {
        throw UsageFailure("--no-mark-compacted needs --bump-revision 0: the skipped revisions have no history")
      }
      let target: ArchiveTarget? = try origin.target()
      let place: FoundingMember.Place = try member.place()
      if dryRun, try Disk.list(place.directory).contains(where: { $0 != "lost+found" }) {
        printError("martlet: \(place.directory) is not empty. A restore replaces no files: move them away first")
      }
      let parent: String = URL(filePath: place.directory).deletingLastPathComponent().path
      try await origin.scratch.withScratch(near: parent, sparesDisk: dryRun) { scratch in
        guard let target else {
          return try await origin.withFile(in: scratch) { path in
            if dryRun { return try Origin.report(of: path, in: scratch).print(asJSON: false, after: []) }
            try restore(path, named: path, at: place, used: 0)
          }
        }
        let source: ArchiveSource = try await origin.s3.archive(orIn: origin.dir)
        let replayed: ReplayedArchive = try await origin.point.replay(source, to: target, isRestore: true, in: scratch)
        if dryRun { return try replayed.report.print(asJSON: false, after: [replayed.summary]) }
        for warning in replayed.warnings { printError("martlet: \(warning)") }
        printNow(replayed.summary)
        try restore(
          replayed.path, named: "\(target)", at: place, used: RevisionBump.highestRevision(in: source.catalogs))
        guard place.founders.count > 1 else { return }
        // A revision doesn't show the leases and users that came after it, so a time must be repeated as a time.
        let moment: String =
          if case .revision = target { "--to-revision \(replayed.revision)" } else {
            "--to-time \(replayed.time.archiveTimeText)"
          }
        let bump: String = bumpRevision.map { " --bump-revision \($0)" } ?? ""
        printNow("Restore the other members with --history \(replayed.history) \(moment)\(bump).")
      }
    }

    /// - Parameter used: the highest revision that an earlier history is known to have reached.
    private func restore(_ file: String, named name: String, at place: FoundingMember.Place, used: Int64) throws {
      do {
        // Scripts look for etcdutl's words in the standard error.
        printError("restoring snapshot \(name) into \(place.directory)")
        let fileSystem: LinuxFileSystem = LinuxFileSystem()
        let memory: StoreMemory? = try SnapshotRestore.memory(
          MemoryLimit.ofThisProcess?.budget, in: place.directory, fileSystem: fileSystem)
        let store: Store = try SnapshotRestore.load(file, within: memory, fileSystem: fileSystem)
        let saved: Int64 = store.revision.rawValue
        let bumpsAtStart: Bool = bumpRevision == nil && place.founders.count > 1
        let usual: Int64 = bumpsAtStart ? RevisionBump.firstStep(from: saved) : RevisionBump.clearing(used, from: saved)
        let revision: Revision = try SnapshotRestore.found(
          store, into: place.directory, logDirectory: place.logDirectory, identity: place.identity,
          founders: place.founders, alarms: [], bump: bumpRevision ?? usual, fileSystem: fileSystem,
          history: SnapshotRestore.history(after: file, fileSystem: fileSystem))
        if bumpsAtStart {
          try HistoryFiles(in: place.directory, on: fileSystem).begin(
            .founders(revision: revision.rawValue, used: used))
        }
        try place.settle()
        printError("restored snapshot \(name)")
        let outcome: String =
          bumpsAtStart ? "\(saved) of the backup; the members raise the revision when they first meet" : "\(revision)"
        print("restored \(place.directory) at revision \(outcome)")
      } catch {
        throw StartFailure("cannot restore \(name)", cause: error)
      }
    }
  }
}
