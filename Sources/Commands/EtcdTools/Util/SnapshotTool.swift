import Archive
import ArgumentParser
import Diagnostics
import EtcdStorage
import Foundation
import Persistence
import Primitives
import Replica
import SnapshotStorage
import StoreMember

/// `martlet util snapshot`: what `etcdctl snapshot save` wrote of a store.
struct SnapshotTool: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "snapshot",
    abstract: "Take a snapshot, check one, or restore a cluster from one.",
    discussion: """
      A snapshot is made by the running store. It uses etcd's database format, so that 'etcdutl snapshot status' and \
      'restore' accept it as well:

        martlet util snapshot save backup.snap --endpoints http://127.0.0.1:2379
        martlet util snapshot status backup.snap -w table
        martlet util snapshot restore backup.snap --data-dir restored
        martlet store --data-dir restored
      """,
    subcommands: [Save.self, List.self, Status.self, Restore.self])

  struct Save: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "save", abstract: "Get a snapshot from a running member, and with --s3 upload it.")

    @OptionGroup var save: SnapshotCommand.Save

    @OptionGroup(title: "S3") var s3: S3Flags

    func run() async throws {
      let bucket: SnapshotBucket? = try s3.bucketForUploads()
      try await save.run()
      if let url = try await bucket?.upload(save.arguments[0]) { CtlOutput.line("Snapshot uploaded to \(url)") }
    }
  }

  struct List: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
      commandName: "list", abstract: "List the snapshots in a bucket, oldest first, and the spans of an archive.",
      aliases: ["ls"])

    @Option(name: [.short, .long], help: "table or json.")
    var writeOut: String = "table"

    @Option(help: "List and verify the archive in this snapshot directory, instead of a bucket.")
    var dir: String?

    @Flag(help: "List only the archive's spans. JSON has them only with this flag, or with --dir.")
    var archive: Bool = false

    @OptionGroup(title: "S3") var s3: S3Flags

    func run() async throws {
      guard dir != nil || archive else { return try await s3.printList(format: writeOut) }
      guard ["table", "json"].contains(writeOut) else {
        throw UsageFailure("the format must be table or json, not '\(writeOut)'")
      }
      guard dir == nil || !s3.etcdS3 else { throw UsageFailure("give either --dir or --etcd-s3") }
      let source: ArchiveSource = try await s3.archive(orIn: dir)
      if source.catalogs.isEmpty { CtlOutput.complain("No archived changes in \(source.name).") }
      try source.printSpans(asJSON: writeOut == "json")
    }
  }

  struct Status: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "status", abstract: "Verify a snapshot and print its hash, revision, keys and size.",
      discussion: """
        As in etcdutl, the keys include old versions and metadata. A copy of an etcd member's member/snap/db is \
        accepted, too.
        """)

    @Argument(help: "The snapshot file; with --s3, its name in the bucket.")
    var file: String

    @Option(name: [.short, .long], help: "simple, fields, table or json.")
    var writeOut = "simple"

    @OptionGroup(title: "S3") var s3: S3Flags

    func run() async throws {
      guard let format = CtlPrinter.Format(rawValue: writeOut), format != .protobuf else {
        throw UsageFailure("--write-out must be simple, fields, table or json, not '\(writeOut)'")
      }
      try await s3.withPlainFile(file, in: FileManager.default.temporaryDirectory.path) {
        try Self.report($0, CtlPrinter(format, isHex: false))
      }
    }

    static func report(_ file: String, _ printer: CtlPrinter) throws {
      let snapshot = try ClientSnapshotFile(file)
      try snapshot.verify(skipsHashCheck: !snapshot.hasChecksum)
      let status: EtcdBackend.Status
      do { status = try snapshot.backend().status() } catch {
        throw StartFailure("\(file) is not a valid snapshot", cause: error)
      }
      let (keys, size) = (status.totalKeys, status.databaseBytes)
      let table = TextTable(
        titles: ["hash", "revision", "total keys", "total size"],
        rows: [
          [
            GoText.hexadecimal(UInt64(status.hash)), "\(status.revision)", "\(keys)",
            GoText.size(size),
          ]
        ])
      switch printer.format {
      case .simple: for line in table.lines { printer.line(line) }
      case .table: printer.line(table.text)
      case .fields:
        printer.field("Hash", status.hash)
        printer.field("Revision", status.revision)
        printer.field("Keys", keys)
        printer.field("Size", size)
      case .json:
        printer.line(
          #"{"hash":\#(status.hash),"revision":\#(status.revision),"totalKey":\#(keys),"#
            + #""totalSize":\#(size),"version":\#(GoJSON.string(status.version))}"#)
      case .protobuf: throw printer.unsupported
      }
      printer.flush()
    }
  }

  struct Restore: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "restore",
      abstract: "Create the data directory of a new cluster's member from a snapshot or an archive.",
      discussion: """
        Every member of the new cluster is restored from the same file, each with its own name and peer URL and all \
        with the same --initial-cluster. By default the revision is increased, and all earlier ones are compacted: \
        clients that watched the lost cluster must relist, and none mistakes a new revision for an old one that it has \
        seen.
        """)

    @Argument(help: "The snapshot file; with --s3, its name in the bucket.")
    var file: String?

    @OptionGroup(title: "From the archive of changes, in place of a file") var point: RestorePointFlags

    @Option(help: "The snapshot directory with the archive, unless that is in a bucket.")
    var dir: String?

    @OptionGroup(title: "Member")
    var member: FoundingMember

    @Option(help: "Amount to increase the revision by.")
    var bumpRevision: Int64 = 1_000_000_000

    @Flag(inversion: .prefixedNo, help: "Compact all earlier revisions (needed unless --bump-revision is 0).")
    var markCompacted = true

    @Flag(help: "Ignore the SHA-256 at the snapshot's end.")
    var skipHashCheck = false

    @Option(help: .init("Ignored; accepted for etcdutl compatibility.", visibility: .hidden))
    var initialMemoryMapSize: UInt64?

    @OptionGroup(title: "S3") var s3: S3Flags

    func run() async throws {
      guard bumpRevision >= 0 else { throw UsageFailure("--bump-revision must not be negative") }
      guard markCompacted || bumpRevision == 0 else {
        throw UsageFailure(
          "--no-mark-compacted needs --bump-revision 0: the skipped revisions have no history")
      }
      let target: ArchiveTarget? = try point.target(file: file)
      guard dir == nil || target != nil && !s3.etcdS3 else {
        throw UsageFailure("--dir can't be combined with a snapshot or --etcd-s3")
      }
      let place = try member.place()
      // The data's disk has room for a snapshot, while the temporary directory may be in memory.
      let parent: String = URL(filePath: place.directory).deletingLastPathComponent().path
      let scratch: String = access(parent, W_OK) == 0 ? parent : FileManager.default.temporaryDirectory.path
      guard let target else {
        return try await s3.withPlainFile(file ?? "", in: scratch) { try restore($0, at: place) }
      }
      try await point.withSnapshot(at: target, of: s3.archive(orIn: dir), in: scratch) { path, _ in
        try restore(path, named: "\(target)", at: place)
      }
    }

    private func restore(_ file: String, named name: String? = nil, at place: FoundingMember.Place) throws {
      // A member's own snapshot has checksums inside, which reading it verifies.
      if (try? SnapshotRestore.isOwnFile(file, fileSystem: LinuxFileSystem())) != true {
        try ClientSnapshotFile(file).verify(skipsHashCheck: skipHashCheck)
      }
      do {
        let revision = try SnapshotRestore.restore(
          file, into: place.directory, logDirectory: place.logDirectory, identity: place.identity,
          founders: place.founders,
          bump: bumpRevision, fileSystem: LinuxFileSystem(), budget: MemoryLimit.ofThisProcess?.budget)
        try place.settle()
        print("restored \(place.directory) at revision \(revision)")
      } catch {
        throw StartFailure("cannot restore \(name ?? file)", cause: error)
      }
    }
  }
}
