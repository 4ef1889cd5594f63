import Archive
import ArgumentParser
import Diagnostics
import EtcdTools
import Foundation
import KubeAPI
import Linux
import PastObjects
import Primitives
import Replica
import SnapshotStorage
import StoreMember

/// The objects that `get`, `history` and `undelete` are about, and where their past is.
struct PastFlags: ParsableArguments {
  /// How long a command waits for the newest changes to be archived.
  private static let longestWait: Duration = .seconds(20)

  @Argument(help: .init("The objects, as for kubectl: KIND[,KIND...] [NAME...], or KIND/NAME...", valueName: "objects"))
  var words: [String]

  @Option(name: [.short, .long], help: "The objects' namespace.")
  var namespace: String = "default"

  @Option(help: .init("The history to read, where 'snapshot list' shows several that fit.", valueName: "id"))
  var history: String?

  @Option(help: .init("Further keys for encrypted objects, beside the cluster's own.", valueName: "file"))
  var encryptionProviderConfig: String?

  @OptionGroup var place: SnapshotPlace

  /// Calls `body` with a reader whose temporary files are removed afterwards.
  func withPast<Outcome>(_ body: (ClusterPast, _ scratch: String) async throws -> Outcome) async throws -> Outcome {
    let directory: String = place.dataDirectory
    // The data's disk has room for a snapshot, while the temporary directory may be in memory.
    let staging: StagingFolder = try StagingFolder(
      in: access(directory, W_OK) == 0 ? directory : FileManager.default.temporaryDirectory.path)
    defer { staging.remove() }
    let past: ClusterPast = try ClusterPast(
      dataDirectory: directory, keyFile: encryptionProviderConfig, scratch: staging.path)
    return try await body(past, staging.path)
  }

  /// The history for a target. While the cluster runs, this waits for the changes that are on their way to its archive.
  func archive(for target: ArchiveTarget) async throws -> (source: ArchiveSource, catalog: ArchiveCatalog) {
    let own: String? = ArchiveStatus.read(in: place.dataDirectory).first?.history
    let live: LiveStore? = own == nil || history != nil ? nil : try? LiveStore(dataDirectory: place.dataDirectory)
    defer { live?.close() }
    let end: ContinuousClock.Instant = .now + Self.longestWait
    var wanted: Int64?
    while true {
      let source: ArchiveSource = try await place.archive()
      let catalog: ArchiveCatalog? = source.catalogs.first { ArchiveFile.folder(of: $0.history) == own }
      let isPast: Bool = target != .latest && source.catalogs.contains { $0.covers(target) }
      if wanted == nil, !isPast { wanted = try? await live?.revision() }
      let isBehind: Bool = !isPast && catalog?.spans.last?.endRevision ?? 0 < wanted ?? 0
      if isBehind, .now < end {
        try await Task.sleep(for: .seconds(place.s3.etcdS3 ? 5 : 1))
        continue
      }
      if isBehind { printError("martlet: \(source.name) lacks the newest changes; run 'martlet doctor backup'") }
      return (source, try source.catalog(for: target, named: history, own: own))
    }
  }

  /// Calls `body` with the state at a moment; nil if `moment` names none.
  func read<Outcome: Sendable>(
    at moment: MomentFlags, past: ClusterPast, scratch: String,
    _ body: @escaping @Sendable (PastState) throws -> Outcome
  ) async throws -> Outcome? {
    if let target = try moment.target() {
      let (source, catalog): (ArchiveSource, ArchiveCatalog) = try await archive(for: target)
      return try await past.read(target, in: catalog, of: source, body)
    }
    guard let file = moment.from else { return nil }
    return try await place.bucketFlags().withPlainFile(place.snapshot(named: file), in: scratch) {
      try past.read(snapshot: NodeFiles.absolute($0), body)
    }
  }
}

/// The flags that select many objects.
struct SelectionFlags: ParsableArguments {
  @Flag(name: [.customShort("A"), .long], help: "Look in all namespaces.")
  var allNamespaces: Bool = false

  @Option(name: [.customShort("l"), .long], help: "A label selector, such as app=web.")
  var selector: String?

  func query(_ flags: PastFlags) throws -> ObjectQuery {
    try ObjectQuery(flags.words, namespace: allNamespaces ? nil : flags.namespace, selector: selector)
  }
}

/// The flags that name a moment.
struct MomentFlags: ParsableArguments {
  @Option(help: .init("A time such as 2027-01-31T14:05:00Z, or how long ago, such as 15m.", valueName: "time"))
  var at: String?

  @Option(help: .init("The moment right after the change with this resourceVersion.", valueName: "n"))
  var revision: Int64?

  @Option(help: .init("A snapshot to read instead of the archive: a path or a name.", valueName: "snapshot"))
  var from: String?

  func validate() throws {
    guard [at != nil, revision != nil, from != nil].count(where: \.self) <= 1 else {
      throw ValidationError("give only one of --at, --revision and --from")
    }
  }

  func target() throws -> ArchiveTarget? {
    if let revision { return try .revision(revision, flag: "--revision") }
    guard let at else { return nil }
    guard let ago = GoDuration.parse(at) else { return try .time(at, flag: "--at") }
    return .time(max(ReplicaService.wallClock - Int64(ago.wholeNanoseconds / 1_000), 0))
  }
}
