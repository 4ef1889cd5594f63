import Archive
import ArgumentParser
import Diagnostics
import EtcdTransport
import Foundation
import HTTP1Client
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
        "Amount to increase the revision by (default: 1000000000, or a multiple of it if that is needed to "
          + "exceed the archive's highest revision)."))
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
            try restore(path, named: path, at: place, bump: bumpRevision ?? RevisionBump.step)
          }
        }
        let source: ArchiveSource = try await origin.s3.archive(orIn: origin.dir)
        let replayed: ReplayedArchive = try await origin.point.replay(source, to: target, isRestore: true, in: scratch)
        if dryRun { return try replayed.report.print(asJSON: false, after: [replayed.summary]) }
        for warning in replayed.warnings { printError("martlet: \(warning)") }
        printNow(replayed.summary)
        let bump: Int64 = try await bump(
          for: replayed, of: source, hasRunningPeer: await hasRunningPeer(place), in: scratch)
        try restore(replayed.path, named: "\(target)", at: place, bump: bump)
        guard place.founders.count > 1 else { return }
        // A revision doesn't show the leases and users that came after it, so a time must be repeated as a time.
        let moment: String =
          if case .revision = target { "--to-revision \(replayed.revision)" } else {
            "--to-time \(replayed.time.archiveTimeText)"
          }
        printNow("Restore the other members with --history \(replayed.history) \(moment) --bump-revision \(bump).")
      }
    }

    /// A founder joins an earlier restore only while that cluster runs. Otherwise it would repeat its revisions.
    private func hasRunningPeer(_ place: FoundingMember.Place) async -> Bool {
      for url in place.founders.filter({ $0.id != place.identity.member }).flatMap(\.peerURLs) {
        guard let peer = StoreClient.Endpoint(url) else { continue }
        if await HTTPProbe.isListening(host: peer.host, port: peer.port) { return true }
      }
      return false
    }

    private func bump(
      for replayed: ReplayedArchive, of source: ArchiveSource, hasRunningPeer: Bool, in scratch: Scratch
    )
      async throws -> Int64
    {
      if let bumpRevision { return bumpRevision }
      let (bump, joined): (Int64, String?) = try await RevisionBump.forFounder(
        at: replayed.revision, of: source, hasRunningPeer: hasRunningPeer, scratch: scratch)
      if let joined {
        printError(
          "martlet: the history \(joined) began with this very restore, and another founder runs, so this member joins "
            + "that cluster. To replace that cluster, stop all its members, and restore each again")
      }
      return bump
    }

    private func restore(_ file: String, named name: String, at place: FoundingMember.Place, bump: Int64) throws {
      do {
        // Scripts look for etcdutl's words in the standard error.
        printError("restoring snapshot \(name) into \(place.directory)")
        let revision: Revision = try SnapshotRestore.restore(
          file, into: place.directory, logDirectory: place.logDirectory, identity: place.identity,
          founders: place.founders, bump: bump, fileSystem: LinuxFileSystem(), budget: MemoryLimit.ofThisProcess?.budget
        )
        try place.settle()
        printError("restored snapshot \(name)")
        print("restored \(place.directory) at revision \(revision)")
      } catch {
        throw StartFailure("cannot restore \(name)", cause: error)
      }
    }
  }
}
