import KubeAPI

/// The last deletion of each object, from its changes in order. Pure.
///
/// A deletion begins with the first version that is on its way out: one with a `deletionTimestamp`, or a record of Helm
/// that is being uninstalled.
struct Deletions: Sendable {
  struct Deletion: Sendable {
    /// As it was before the deletion began.
    let past: PastObject
    let revision: Int64
    /// Microseconds since 1970.
    let time: Int64?
    let isExact: Bool
    /// For a record of Helm, when the uninstall ended.
    var uninstallEnd: Int64?

    var object: Value { past.object }
  }

  /// The revisions from the beginning of a deletion to the object's removal.
  struct Span: Sendable {
    let start: Int64
    var end: Int64
    /// Microseconds since 1970.
    let time: Int64?
  }

  private static let precedingMicroseconds: Int64 = 60_000_000

  private var alive: [String: Value] = [:]
  private(set) var last: [String: Deletion] = [:]
  /// The newest deletions of each claim that had a volume, oldest first.
  private(set) var claims: [String: [Deletion]] = [:]
  /// All deletions of each object that may have taken data along, oldest first.
  private(set) var spans: [String: [Span]] = [:]
  /// The status of each record of Helm that exists although its deletion has begun.
  private var uninstalls: [String: String] = [:]
  /// The keys of each release's records in `last`.
  private var releases: [HelmRecord.Release: Set<String>] = [:]

  mutating func add(_ change: ClusterPast.Change) {
    let (key, record): (String, HelmRecord?) = (change.key, change.object.flatMap(HelmRecord.init))
    if let status = uninstalls.removeValue(forKey: key), change.object == nil || record?.isUninstalled == true {
      if status == "uninstalling" { last[key]?.uninstallEnd = change.time }
      uninstalls[key] = record?.status
      return
    }
    // A new installation counts its revisions from the start, so the records of an earlier one don't fit it.
    if let record, record.status == "pending-install" {
      for old in releases.removeValue(forKey: record.release) ?? [] { last[old] = nil }
    }
    let before: HelmRecord? = alive[key].flatMap(HelmRecord.init)
    if record?.isUninstalled == true, before?.isUninstalled == false {
      uninstalls[key] = record?.status
    } else if let object = change.object, !AnyObjectView(object).isBeingDeleted {
      alive[key] = object
      return
    }
    guard let object = alive.removeValue(forKey: key) else {
      if let index = spans[key]?.indices.last { spans[key]?[index].end = change.revision }
      return
    }
    if object.isContainer || object.isKind("StatefulSet") {
      spans[key, default: []].append(Span(start: change.revision, end: change.revision, time: change.time))
    }
    let deletion: Deletion = Deletion(
      past: PastObject(key: key, object: object), revision: change.revision, time: change.time, isExact: change.isExact)
    last[key] = deletion
    if let before { releases[before.release, default: []].insert(key) }
    if object.isClaim, !object["spec"]["volumeName"].isEmpty {
      claims[key] = claims[key, default: []].suffix(3) + [deletion]
    }
  }

  /// The objects of a namespace or a definition that were deleted shortly before it, as `kubectl delete -f` does. An
  /// uninstall that reaches into that time counts from its beginning.
  func preceding(_ container: Deletion) -> [Deletion] {
    guard container.isExact, let end = container.time else { return [] }
    let (name, minute): (String, Int64) = (AnyObjectView(container.object).name, end - Self.precedingMicroseconds)
    let earlier: [Deletion] = last.values.filter { other in
      guard other.isExact, other.revision < container.revision, let key = ObjectKeyName(other.past.key) else {
        return false
      }
      return container.object.isKind("Namespace") ? key.namespace == name : key.resource == name
    }
    let start: Int64 = earlier.filter { $0.uninstallEnd ?? .min >= minute }.compactMap(\.time).reduce(minute, min)
    return earlier.filter { $0.time ?? 0 >= start }.sorted { $0.past.key < $1.past.key }
  }
}
