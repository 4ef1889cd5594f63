import CommonKinds
import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeSchema
import Linux
import Logging
import Primitives
import Prometheus
import Synchronization
import TextFiles

/// An ``AdmissionConfiguration`` at work: the manifests and credentials that it names, and the buckets for events.
///
/// An API server reads all of it from files, so that nobody can lift a restriction through the API. `martlet up` gives a
/// machine without such files an ``AdmissionCopy``. Servers compare their ``report``s to find out that their files differ.
package final class ConfiguredAdmission: Sendable {
  private enum Limits {
    /// How often the webhooks' credentials are read again. Source: client-go, for token files.
    static let loginInterval: Duration = .seconds(60)
    /// Of an error in a report. The log has all of it.
    static let errorCharacters: Int = 500
  }

  let podSecurity: PodSecuritySettings
  private let configuration: AdmissionConfiguration
  private let sources: [StaticManifests.Plugin: StaticManifestSource]
  private let logins: Mutex<[StaticManifests.Plugin: WebhookLogins]>
  private let events: Mutex<EventRateLimit>
  private let began: MonotonicTime = .now
  private let logger: Logger

  /// Reads and checks the files that the configuration names.
  package init(_ configuration: AdmissionConfiguration, now: @escaping @Sendable () -> Timestamp, logger: Logger) throws
  {
    (self.configuration, self.logger, podSecurity) = (configuration, logger, configuration.podSecurity)
    events = Mutex(EventRateLimit(configuration.eventLimits))
    logins = Mutex(try configuration.kubeconfigs.mapValues { try Self.readLogins($0, below: configuration.fileRoot) })
    var sources: [StaticManifests.Plugin: StaticManifestSource] = [:]
    for plugin in StaticManifests.Plugin.allCases {
      guard let path: String = configuration.folders[plugin] else { continue }
      do { sources[plugin] = try StaticManifestSource(plugin, path: path, now: now, logger: logger) } catch {
        throw ConfigurationError("staticManifestsDir \(path) of \(plugin.rawValue)", cause: error)
      }
    }
    self.sources = sources
  }

  private static func readLogins(_ path: String, below root: String) throws -> WebhookLogins {
    do {
      return try WebhookLogins(kubeconfig: path) {
        try TextFile.read(root + $0, limit: ConfigurationField.Limits.fileBytes)
      }
    } catch {
      throw ConfigurationError("kubeConfigFile \(path)", cause: error)
    }
  }

  // MARK: Requests

  func source(of plugin: StaticManifests.Plugin) -> StaticManifestSource? { sources[plugin] }

  func login(of plugin: StaticManifests.Plugin, at address: ExtensionAddress) -> WebhookLogin? {
    guard let target = address.target else { return nil }
    return logins.withLock { $0[plugin] }?.login(host: target.host, port: target.port)
  }

  func admitEvent(_ object: Value, _ write: WriteRequest) throws(StatusError) {
    guard configuration.limitsEvents, write.resource.storage.kind.group.isEmpty, write.resource.plural == "events",
      !write.options.isDryRun, let author: UserInfo = write.options.author
    else { return }
    let (event, namespace): (Value, String) = (write.resource.storage.stored(object), write.namespace)
    let refusal: StatusError? = events.withLock {
      $0.refusal(of: event, in: namespace, by: author.name, at: .now - began)
    }
    if let refusal { throw refusal }
  }

  // MARK: Files

  /// Follows the files until cancelled. It returns at once if there are none.
  package func follow() async {
    await withTaskGroup(of: Void.self) { group in
      for source in sources.values { group.addTask { await source.follow() } }
      for (plugin, path) in configuration.kubeconfigs { group.addTask { await self.followLogins(of: plugin, path) } }
    }
  }

  private func followLogins(of plugin: StaticManifests.Plugin, _ path: String) async {
    while (try? await Task.pause(for: Limits.loginInterval)) != nil {
      do {
        let found: WebhookLogins = try await Disk.onThread { [configuration] in
          try Self.readLogins(path, below: configuration.fileRoot)
        }
        logins.withLock { $0[plugin] = found }
      } catch {
        logger.warning("keeping the previous credentials for webhooks: {error}", metadata: ["error": "\(error)"])
      }
    }
  }

  // MARK: Reports

  /// The server's part of its lease. It is empty for a server without rules.
  package var report: Value {
    let failure: String? = sources.values.compactMap(\.current.failure).min()
    var report: Value = [:]
    report["admissionRules"] = Value(fingerprint)
    report["admissionError"] = Value(failure.map { String($0.prefix(Limits.errorCharacters)) })
    return report
  }

  /// A hash of the rules in force, without paths and credentials, which may differ by machine. Nil if there are none.
  private var fingerprint: String? {
    var parts: [String] = podSecurity.defaults.modes.filter { $0.standard != .init() }.map {
      "\($0.name)=\($0.standard)"
    }
    parts += podSecurity.users.sorted().map { "user=\($0)" }
    parts += podSecurity.namespaces.sorted().map { "namespace=\($0)" }
    parts += podSecurity.runtimeClasses.sorted().map { "runtime=\($0)" }
    parts += configuration.eventLimits.map { "\($0.scope.rawValue)=\($0.rate),\($0.burst),\($0.cacheSize)" }.sorted()
    parts += sources.values.map(\.manifests.hash).filter { !$0.isEmpty }.sorted()
    return parts.isEmpty ? nil : EncryptionConfiguration.hash(of: Value(parts).json)
  }

  /// - Parameter server: a name that no other API server has.
  package func addMetrics(to page: inout PrometheusText, server: @autoclosure () -> String) {
    if sources.isEmpty { return }
    let identity: (String, String) = ("apiserver_id_hash", EncryptionConfiguration.hash(of: Array(server().utf8)))
    let states: [(plugin: String, state: StaticManifestSource.State)] = StaticManifests.Plugin.allCases.compactMap {
      plugin in sources[plugin].map { (plugin.rawValue, $0.current) }
    }
    let prefix: String = "apiserver_manifest_admission_config_controller_"
    func addTallies(_ name: String, _ type: String, _ help: String, _ value: (StaticManifestSource.Tally) -> String) {
      page.family(prefix + name, type, help)
      for (plugin, state) in states {
        for (status, tally) in [("failure", state.failures), ("success", state.successes)] where tally.count > 0 {
          page.sample(
            prefix + name, PrometheusText.labels([identity, ("plugin", plugin), ("status", status)]), value(tally))
        }
      }
    }
    addTallies("automatic_reloads_total", "counter", "Loads of a plugin's manifests, by outcome.") { "\($0.count)" }
    addTallies("automatic_reload_last_timestamp_seconds", "gauge", "The time of the last load with each outcome.") {
      "\($0.last?.secondsSinceEpoch ?? 0)"
    }
    page.family(prefix + "last_config_info", "gauge", "The manifests in force, by the hash of their files.")
    for (plugin, state) in states {
      let labels: String = PrometheusText.labels([identity, ("hash", state.manifests.hash), ("plugin", plugin)])
      page.sample(prefix + "last_config_info", labels, "1")
    }
  }
}
