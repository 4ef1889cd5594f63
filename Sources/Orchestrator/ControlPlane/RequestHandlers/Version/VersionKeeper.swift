import ClusterSettings
import EtcdTransport
import HostEnvironment
import KubeAPI
import Logging
import Primitives
import Synchronization

/// The version of Kubernetes that the cluster serves. `Docs/Internals/Formats/Cluster.md` has the format.
package struct VersionSetting: ClusterSetting {
  package let key: String = "/registry/clusterversion/kubernetes"

  package init() {}

  package func encode(_ version: KubernetesVersion) -> [UInt8] {
    (["version": Value(version.description)] as Value).json
  }

  package func decode(_ stored: [UInt8]) throws -> KubernetesVersion {
    guard let text: String = (try? Value(json: stored))?["version"].string else {
      throw StartFailure("the store's record \(key) is damaged: it must hold the cluster's version of Kubernetes")
    }
    guard let version: KubernetesVersion = KubernetesVersion(text) else {
      throw StartFailure("the cluster serves Kubernetes \(text), which this build lacks: install a newer build")
    }
    return version
  }
}

/// Makes a server serve the cluster's version, even when that version is raised while the server runs.
///
/// A store without the record is a new cluster if it has no namespaces. Otherwise it predates the record, or comes from
/// kube-apiserver (``ForeignVersion``). So the record is written before the first namespace. A server that can't serve
/// the cluster's version stops: at a lower one it would drop fields that the others accept.
package final class VersionKeeper: Sendable {
  private static let retryInterval: Duration = .milliseconds(200)

  /// `--emulated-version`.
  private let emulated: KubernetesVersion?
  /// Whether the admission configuration has a `staticManifestsDir`.
  private let hasStaticManifests: Bool
  private let setting: VersionSetting = VersionSetting()
  private let store: any ObjectStore
  private let encryption: @Sendable () -> EncryptionConfiguration
  private let schemes: SchemeSource
  private let logger: Logger
  private let hasLoaded: Atomic<Bool> = Atomic(false)

  package init(
    emulated: KubernetesVersion?, hasStaticManifests: Bool = false, store: any ObjectStore,
    encryption: @escaping @Sendable () -> EncryptionConfiguration = { EncryptionConfiguration() },
    schemes: SchemeSource, logger: Logger
  ) {
    self.encryption = encryption
    self.hasStaticManifests = hasStaticManifests
    (self.emulated, self.store, self.schemes, self.logger) = (emulated, store, schemes, logger)
  }

  var isLoaded: Bool { hasLoaded.load(ordering: .acquiring) }
  package var current: KubernetesVersion { schemes.servedVersion }

  /// Reads the version, and gives a new cluster one. It waits for the store until the task is cancelled.
  ///
  /// - Throws: also if a kube-apiserver is using the store.
  package func load() async throws {
    while !Task.isCancelled {
      do {
        let namespaces: StoreQuery = StoreQuery(.prefix(Array("/registry/namespaces/".utf8)), limit: 1)
        guard try await store.read(namespaces).records.isEmpty else { return try await loadExisting() }
        let first: KubernetesVersion = emulated ?? .newest
        let absent: KubernetesVersion? = first == .oldest ? first : nil
        return try serve(await setting.update(in: StoreSettings(store), absent: absent) { $0 ?? first })
      } catch let error as StoreError {
        if Task.isCancelled { return }
        logger.warning("cannot read the cluster's version from the store: {error}", metadata: ["error": "\(error)"])
        try? await Task.pause(for: Self.retryInterval)
      }
    }
  }

  private func loadExisting() async throws {
    try await ForeignServers(store: store, encryption: encryption(), logger: logger).waitUntilGone()
    if Task.isCancelled { return }
    let foreign: ForeignVersion = ForeignVersion(store: store, encryption: encryption(), emulated: emulated)
    let shown: KubernetesVersion? = try await foreign.read()
    // Even 1.34 is recorded if the flag overrules the roles, or a start without the flag would raise the version.
    let version: KubernetesVersion = try await setting.update(
      in: StoreSettings(store), absent: shown == nil ? .oldest : nil
    ) { stored in
      let known: KubernetesVersion = stored ?? .oldest
      guard let shown, shown > known else { return known }
      return max(known, try foreign.served(after: shown))
    }
    try serve(version)
    guard let shown else { return }
    logger.log(
      level: shown > version ? .warning : .notice,
      "kube-apiserver {found} has served this store, and this server serves Kubernetes {version}",
      metadata: ["found": "\(shown)", "version": "\(version)"])
  }

  /// Calls `onRise` whenever the version has risen above `first`, until the task is cancelled.
  package func follow(from first: KubernetesVersion, onRise: () async -> Void) async throws {
    var known: KubernetesVersion = first
    while !Task.isCancelled {
      // Store errors are ignored here, because the watch cache already reports them.
      if let (record, revision) = try? await store.get(setting.key) {
        if let record { try serve(setting.decode(record.value)) }
        if known != current {
          known = current
          logger.notice("the cluster now serves Kubernetes {version}", metadata: ["version": "\(known)"])
          await onRise()
        }
        try? await store.watch(.key(Array(setting.key.utf8)), from: revision.next) { update in
          if case .changes = update { throw CancellationError() }
        }
      }
      try? await Task.pause(for: Self.retryInterval)
    }
  }

  package func raise(to version: KubernetesVersion) async throws {
    try serve(await setting.update(in: StoreSettings(store), absent: .oldest) { max($0 ?? version, version) })
  }

  private func serve(_ version: KubernetesVersion) throws {
    if let emulated, emulated != version {
      let advice: String = emulated < version ? "a version can't be lowered" : "then run 'martlet version raise'"
      throw StartFailure(
        "the cluster serves Kubernetes \(version): start without --emulated-version=\(emulated); \(advice)")
    }
    if hasStaticManifests, !version.has(.manifestBasedAdmissionControlConfig) {
      throw StartFailure(
        "staticManifestsDir needs Kubernetes 1.37, and the cluster serves \(version): start without that key in "
          + "--admission-control-config-file, run 'martlet version raise', and add it again")
    }
    schemes.raise(to: version)
    hasLoaded.store(true, ordering: .releasing)
  }
}
