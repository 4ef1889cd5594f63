import KubeAPI

/// The Secret or ConfigMap in which Helm keeps one revision of a release.
///
/// `helm uninstall` sets the newest record to `uninstalling`, and deletes the release's objects. Then it deletes all
/// records, or with `--keep-history` sets the newest to `uninstalled`. Helm upgrades no release that is `uninstalling`.
struct HelmRecord: Sendable {
  struct Release: Hashable, Sendable {
    let namespace: String
    let name: String

    var title: String { "The Helm release \(namespace)/\(name)" }

    /// The beginnings of its records' keys in the store.
    var prefixes: [String] {
      ["secrets", "configmaps"].map { "\(PastState.prefix(of: $0))\(namespace)/\(namePrefix)\(name).v" }
    }
  }

  private static let namePrefix: String = "sh.helm.release.v1."

  let view: AnyObjectView
  let release: Release
  let revision: Int
  let status: String

  init?(_ object: Value) {
    view = AnyObjectView(object)
    guard view.name.hasPrefix(Self.namePrefix), object.isKind("Secret") || object.isKind("ConfigMap"),
      view.labels["owner"] == "helm", let name = view.labels["name"].string,
      let revision = view.labels["version"].string.flatMap({ Int($0) })
    else { return nil }
    release = Release(namespace: view.namespace, name: name)
    (self.revision, status) = (revision, view.labels["status"].string ?? "")
  }

  var isUninstalled: Bool { ["uninstalling", "uninstalled"].contains(status) }

  /// The release that has installed an object.
  static func release(of object: Value) -> Release? {
    let annotations: Value = AnyObjectView(object).annotations
    guard let name = annotations["meta.helm.sh/release-name"].string,
      let namespace = annotations["meta.helm.sh/release-namespace"].string
    else { return nil }
    return Release(namespace: namespace, name: name)
  }

  /// Whether Helm makes an object only to take its release down.
  static func isDeleteHook(_ object: Value) -> Bool {
    let hooks: [Substring] = (AnyObjectView(object).annotations["helm.sh/hook"].string ?? "").split {
      ", ".contains($0)
    }
    return !hooks.isEmpty && hooks.allSatisfy { $0.hasSuffix("-delete") }
  }
}

/// Decides which records of Helm come back, so that each release is one that Helm can go on with. Pure.
struct HelmReturns {
  /// The newest record that each release has now.
  private let present: [HelmRecord.Release: HelmRecord]

  init(present objects: some Sequence<Value>) { present = Self.newest(among: objects.compactMap(HelmRecord.init)) }

  /// Of two records for one revision, the later one in the list counts.
  private static func newest(among records: [HelmRecord]) -> [HelmRecord.Release: HelmRecord] {
    Dictionary(records.map { ($0.release, $0) }) { $0.revision > $1.revision ? $0 : $1 }
  }

  /// Whether a past record replaces the present one, which an uninstall has left behind.
  func undoesUninstall(_ object: Value) -> Bool {
    guard let record = HelmRecord(object), let now = present[record.release] else { return false }
    return now.isUninstalled && !record.isUninstalled && now.view.uid == record.view.uid
  }

  /// Whether a record would outrank those of a release that was installed again under the same name.
  func isOutdated(_ object: Value) -> Bool {
    guard let record = HelmRecord(object), let now = present[record.release], let made = record.view.creationTime else {
      return false
    }
    return record.revision > now.revision && now.status != "superseded" && now.view.creationTime ?? made > made
  }

  /// The state of each release after some manifests are applied.
  ///
  /// - Parameter flags: what a further `martlet undelete` needs to read the same archive.
  func notes(after manifests: [Value], flags: String) -> [String] {
    let records: [HelmRecord] = manifests.compactMap(HelmRecord.init)
    let newest: [HelmRecord.Release: HelmRecord] = Self.newest(among: Array(present.values) + records)
    let returning: Set<HelmRecord.Release> = Set(records.map(\.release))
    return returning.union(manifests.compactMap(HelmRecord.release(of:))).compactMap { release -> String? in
      guard returning.contains(release), let record = newest[release] else {
        guard newest[release]?.isUninstalled ?? true else { return nil }
        return "\(release.title) stays uninstalled. To bring its records back too, run 'martlet undelete "
          + "secrets,configmaps -l owner=helm,name=\(release.name) -n \(release.namespace)\(flags)'."
      }
      let state: String = "\(release.title) comes back as \(record.status), at its revision \(record.revision)."
      guard record.isUninstalled || record.status.hasPrefix("pending") else { return state }
      return state + " To deploy it, run 'helm rollback \(release.name) \(record.revision) -n \(release.namespace)'."
    }.sorted()
  }
}
