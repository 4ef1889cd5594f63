import ArgumentParser
import Backup
import Diagnostics
import EtcdTools
import Foundation
import KubeAPI
import KubeClient
import Linux
import Primitives
import SnapshotStorage
import StoreMember
import Supervisor

/// `martlet snapshot`: backups of a whole cluster.
struct ClusterSnapshotCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "snapshot", abstract: "Back up a cluster, list its snapshots, or restore it from one.",
    discussion: """
      A snapshot is one tar file with all objects and the cluster's keys: keep it secret, and keep a copy elsewhere, as \
      --s3 does. Volume data is not included. 'martlet up' takes a snapshot every twelve hours on each control-plane \
      machine, and archives every change in between.

        martlet snapshot save
        martlet snapshot list
        martlet snapshot restore FILE     on a fresh machine, or after 'martlet down'
        martlet snapshot restore --to-time 2027-01-31T14:05:00Z
        martlet up
      """,
    subcommands: [Save.self, List.self, Restore.self, SnapshotScheduleCommand.self])

  struct Save: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "save", abstract: "Take a snapshot of the running cluster. Retention never removes it.")

    @Argument(help: "The file to write (default: on-demand-HOST-TIME.tar in the snapshot directory).")
    var file: String?

    @OptionGroup var place: SnapshotPlace

    @Option(help: "URLs of the store, separated by commas (default: this machine's members).")
    var endpoints: String?

    func run() async throws {
      let saver = try place.saver(endpoints: endpoints)
      let bucket: SnapshotBucket? = try place.bucketFlags().bucketForUploads()
      let path = try target(machine: saver.machine)
      let manifest = try await saver.save(to: path, needsQuorum: false)
      printNow("Snapshot saved at \(path) (revision \(manifest.revision))")
      if let url = try await bucket?.upload(path) { print("Snapshot uploaded to \(url)") }
    }

    private func target(machine: String) throws -> String {
      var folder = place.folder
      if let file {
        let path = NodeFiles.absolute(file)
        switch fileType(path) {
        case .typeDirectory?: folder = path
        case nil where path.hasSuffix("/"): folder = String(path.dropLast())
        case nil, .typeRegular?: return path
        default: throw UsageFailure("\(path) is not a regular file")
        }
      }
      func path(_ time: Int64) -> String { "\(folder)/on-demand-\(machine)-\(time).tar" }
      var time = Timestamp.now.secondsSinceEpoch
      while access(path(time), F_OK) == 0 { time += 1 }
      return path(time)
    }
  }

  struct List: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "list",
      abstract: "List and verify this machine's snapshots and the spans of its archive; with --s3, list the bucket.",
      aliases: ["ls"])

    @OptionGroup var place: SnapshotPlace

    @Option(name: [.short, .long], help: "Output format: table or json.")
    var output = "table"

    @Flag(help: "List only the archive's spans. JSON has them only with this flag.")
    var archive: Bool = false

    private struct Row: Encodable {
      var name: String
      var path: String
      var size: Int64
      var created: String?
      var revision: Int64?
      /// Why it can't be restored; nil for a sound one.
      var error: String?
    }

    func run() async throws {
      guard ["table", "json"].contains(output) else {
        throw UsageFailure("--output must be table or json, not '\(output)'")
      }
      if archive { return try await place.archive().printSpans(asJSON: output == "json") }
      if try place.s3.isOn() { return try await place.bucketFlags().printList(format: output) }
      try printSnapshots()
      if output == "table", Disk.exists(place.folder) { try await place.archive().printSpans(asJSON: false) }
    }

    private func printSnapshots() throws {
      let rows = try names().map(row).sorted { ($0.created ?? "", $0.name) < ($1.created ?? "", $1.name) }
      if output == "json" {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        return print(String(decoding: try encoder.encode(rows), as: UTF8.self))
      }
      guard !rows.isEmpty else { return printError("No snapshots in \(place.folder).") }
      let cells: [[String]] = rows.map { row in
        let revision: String = row.revision.map { String($0) } ?? "-"
        let status: String = row.error == nil ? "ok" : "damaged"
        return [row.created ?? "-", revision, GoText.size(UInt64(row.size)), status, row.path]
      }
      printNow(TextTable(titles: ["created", "revision", "size", "status", "file"], rows: cells).text)
      for error in rows.compactMap(\.error) { printError("martlet: \(error)") }
    }

    private func names() throws -> [String] {
      let folder = place.folder
      // A machine that has taken none yet has no folder.
      if place.dir == nil, access(place.dataDirectory, X_OK) == 0, access(folder, F_OK) != 0 { return [] }
      do {
        return try FileManager.default.contentsOfDirectory(atPath: folder)
          .filter { ($0.hasSuffix(".tar") || $0.hasSuffix(".tar.gz")) && fileType("\(folder)/\($0)") == .typeRegular }
      } catch { throw StartFailure("cannot read \(folder): \(StagingFolder.reason(error))").caused(by: error) }
    }

    private func row(_ name: String) -> Row {
      let path = "\(place.folder)/\(name)"
      let size = (try? FileManager.default.attributesOfItem(atPath: path))?[.size] as? NSNumber
      var row = Row(name: name, path: path, size: size?.int64Value ?? 0)
      do {
        let archive = try SnapshotArchive(path: path)
        row.created = archive.manifest.created
        row.revision = archive.manifest.revision
        try archive.verify()
      } catch { row.error = "\(error)" }
      return row
    }
  }

  struct Restore: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "restore",
      abstract: "Restore a cluster from a snapshot or to a point in time, with this machine as its first member.",
      discussion: """
        Stop all machines of the old cluster first. The file is verified before anything changes, and existing data is \
        moved to DATA-DIR/before-restore-TIME. Then 'martlet up' runs the cluster, and the other machines rejoin it. A \
        store-only snapshot from 'etcdctl snapshot save' works if the data directory still has the cluster's keys.
        """)

    @Argument(help: "The snapshot: a path, or a name in the snapshot directory; with --s3, a name in the bucket.")
    var file: String?

    @OptionGroup(title: "From the archive of changes, in place of a file") var point: RestorePointFlags

    @OptionGroup var place: SnapshotPlace

    @Option(help: "Client ports of the store's members; must match --store-ports of 'martlet up'.")
    var storePorts = "2379,22379,32379"

    @Option(help: "Amount to increase the revision by, so that clients of the old cluster relist.")
    var bumpRevision: Int64 = 1_000_000_000

    func run() async throws {
      guard bumpRevision >= 0 else { throw UsageFailure("--bump-revision must not be negative") }
      let ports = try storePorts.split(separator: ",", omittingEmptySubsequences: false).map { text -> Int in
        guard let port = Int(text), (1...65_534).contains(port) else {
          throw UsageFailure("--store-ports: '\(text)' is not a port from 1 to 65534")
        }
        return port
      }
      guard Set(ports + ports.map { $0 + 1 }).count == 2 * ports.count else {
        throw UsageFailure("the ports overlap: each store port also uses the next port for peers")
      }
      let directory = place.dataDirectory
      let restore: ClusterRestore = ClusterRestore(directory: directory, storePorts: ports, bump: bumpRevision)
      let outcome: (revision: Int64, aside: String?) = try await perform(restore)
      print("Restored \(directory) at revision \(outcome.revision).")
      if let aside = outcome.aside { print("The previous data was moved to \(aside).") }
      let service = directory == SystemService.dataDirectory ? " --service" : ""
      let portFlag = ports == [2379, 22379, 32379] ? "" : " --store-ports \(storePorts)"
      print(
        """
        Start the cluster with its previous flags, then rejoin the other machines:

          martlet up\(service) --data-dir \(directory)\(portFlag)
        """)
    }

    private func perform(_ restore: ClusterRestore) async throws -> (revision: Int64, aside: String?) {
      if let target = try point.target(file: file) {
        try restore.checkNothingRuns()
        return try await point.withSnapshot(at: target, of: place.archive(), in: restore.directory, restore.run)
      }
      let snapshot: String = try place.snapshot(named: file ?? "")
      // Check before the download, so that the user doesn't wait for it only to get this error.
      try restore.checkNothingRuns()
      return try await place.bucketFlags().withPlainFile(snapshot, in: restore.directory) {
        try restore.run(from: NodeFiles.absolute($0))
      }
    }
  }
}
