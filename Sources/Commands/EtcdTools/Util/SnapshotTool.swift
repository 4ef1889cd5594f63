import ArgumentParser
import Diagnostics
import EtcdStorage
import Persistence
import Primitives
import Replica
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
    subcommands: [Save.self, Status.self, Restore.self])

  struct Save: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Get a snapshot from a running member: 'martlet ctl snapshot save'.")

    @OptionGroup var save: SnapshotCommand.Save

    func run() async throws { try await save.run() }
  }

  struct Status: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Verify a snapshot and print its hash, revision, keys and size.",
      discussion: """
        The keys are the entries of all buckets, as etcdutl counts them. A copy of an etcd member's member/snap/db is \
        accepted, too.
        """)

    @Argument(help: "The snapshot file.")
    var file: String

    @Option(name: [.short, .long], help: "simple, fields, table or json.")
    var writeOut = "simple"

    func run() throws {
      guard let format = CtlPrinter.Format(rawValue: writeOut), format != .protobuf else {
        throw UsageFailure("--write-out must be simple, fields, table or json, not '\(writeOut)'")
      }
      try Self.report(file, CtlPrinter(format, isHex: false))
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
            + #""totalSize":\#(size)}"#)
      case .protobuf: throw printer.unsupported
      }
      printer.flush()
    }
  }

  struct Restore: ParsableCommand {
    static let configuration = CommandConfiguration(
      abstract: "Create the data directory of a new cluster's member from a snapshot.",
      discussion: """
        Every member of the new cluster is restored from the same file, each with its own name and peer URL and all \
        with the same --initial-cluster. By default the revision is increased, and all earlier ones are compacted: \
        clients that watched the lost cluster must relist, and none mistakes a new revision for an old one that it has \
        seen.
        """)

    @Argument(help: "The snapshot file.")
    var file: String

    @OptionGroup(title: "Member")
    var member: FoundingMember

    @Option(help: "Amount to increase the revision by.")
    var bumpRevision: Int64 = 1_000_000_000

    @Flag(inversion: .prefixedNo, help: "Compact all earlier revisions (needed with a bump).")
    var markCompacted = true

    @Flag(help: "Ignore the SHA-256 at the snapshot's end.")
    var skipHashCheck = false

    @Option(help: .init("Ignored; accepted for etcdutl compatibility.", visibility: .hidden))
    var initialMemoryMapSize: UInt64?

    func run() throws {
      guard bumpRevision >= 0 else { throw UsageFailure("--bump-revision must not be negative") }
      guard markCompacted || bumpRevision == 0 else {
        throw UsageFailure(
          "--no-mark-compacted needs --bump-revision 0: the skipped revisions have no history")
      }
      let place = try member.place()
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
        throw StartFailure("cannot restore \(file)", cause: error)
      }
    }
  }
}
