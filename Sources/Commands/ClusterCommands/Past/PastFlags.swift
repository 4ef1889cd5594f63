import Archive
import ArgumentParser
import Diagnostics
import EtcdTools
import KubeAPI
import Linux
import PastObjects
import Primitives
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

  @OptionGroup var scratch: ScratchFlags
  @OptionGroup var place: SnapshotPlace

  /// Calls `body` with a reader whose temporary files are removed afterwards.
  func withPast<Outcome>(_ body: (ClusterPast) async throws -> Outcome) async throws -> Outcome {
    try await scratch.withScratch(near: place.dataDirectory) {
      try await body(ClusterPast(dataDirectory: place.dataDirectory, keyFile: encryptionProviderConfig, scratch: $0))
    }
  }

  /// All that is archived of the cluster, also from before its restores.
  func wholeArchive(_ past: ClusterPast) async throws -> ClusterArchive {
    let (source, catalog): (ArchiveSource, ArchiveCatalog) = try await archive(for: .latest, past)
    return try await ClusterArchive(catalog, of: source, scratch: past.scratch)
  }

  /// The history for a target. While the cluster runs, this waits for the changes that are on their way to its archive.
  private func archive(for target: ArchiveTarget, _ past: ClusterPast) async throws -> (ArchiveSource, ArchiveCatalog) {
    let own: String? = place.ownHistory
    let live: LiveStore? = own == nil || history != nil ? nil : try? LiveStore(dataDirectory: place.dataDirectory)
    defer { live?.close() }
    let end: ContinuousClock.Instant = .now + Self.longestWait
    var wanted: Int64?
    while true {
      let source: ArchiveSource = try await place.archive()
      let catalog: ArchiveCatalog? = source.catalogs.first { ArchiveFile.folder(of: $0.history) == own }
      let isPast: Bool = target != .latest && catalog.map { $0.covers(target) || $0.begins(after: target) } == true
      if wanted == nil, !isPast { wanted = try? await live?.revision() }
      let isBehind: Bool = !isPast && catalog?.spans.last?.endRevision ?? 0 < wanted ?? 0
      if isBehind, .now < end {
        try await Task.sleep(for: .seconds(place.s3.etcdS3 ? 5 : 1))
        continue
      }
      if isBehind { printError("martlet: \(source.name) lacks the newest changes; run 'martlet doctor backup'") }
      return (source, try await source.catalog(for: target, named: history, own: own, scratch: past.scratch))
    }
  }

  /// Calls `body` with the state at a target, or else in a snapshot; nil if there is neither.
  func read<Outcome: Sendable>(
    at target: ArchiveTarget?, orFrom file: String?, past: ClusterPast,
    _ body: @escaping @Sendable (PastState) throws -> Outcome
  ) async throws -> Outcome? {
    if let target {
      let (source, catalog): (ArchiveSource, ArchiveCatalog) = try await archive(for: target, past)
      return try await past.read(target, in: catalog, of: source, body)
    }
    guard let file else { return nil }
    return try await place.bucketFlags().withPlainFile(place.snapshot(named: file), in: past.scratch) {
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
  @Option(help: .init("A time: \(ArchiveTarget.timeHelp).", valueName: "time"))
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
    return try at.map { try .time($0, flag: "--at") }
  }
}
