import Archive
import KubeAPI
import KubeYAML
import Primitives

/// The versions of one object, oldest first.
public struct ObjectVersions: Sendable {
  public struct Version: Sendable {
    public let revision: Int64
    /// RFC 3339; nil for an entry without a time.
    public let time: String?
    /// False if `time` is only the latest at which the change can have happened.
    public let isExact: Bool
    /// `created`, `changed`, `deleted`, or `existed` for an object that is older than the archive.
    public let action: String
    /// The field managers that made the change.
    public let managers: [String]
    /// Null for a deletion.
    public let object: Value
    let previous: Value

    /// The changed lines of the object's YAML behind `-` and `+`, with two lines of context.
    public var difference: [String] { object.isNull ? [] : Self.difference(Self.lines(previous), Self.lines(object)) }
  }

  public private(set) var versions: [Version] = []
  /// How many older versions were left out.
  public private(set) var omitted: Int = 0
  private var newest: Value = .null
  private let limit: Int

  init(limit: Int) { self.limit = limit }

  mutating func add(_ change: ClusterPast.Change) {
    let object: Value = change.object ?? .null
    let action: String = object.isNull ? "deleted" : !newest.isNull ? "changed" : change.isExact ? "created" : "existed"
    versions.append(
      Version(
        revision: change.revision, time: change.time?.archiveTimeText, isExact: change.isExact, action: action,
        managers: action == "existed" ? [] : Version.managers(of: object, after: newest), object: object,
        previous: newest))
    newest = object
    if versions.count > limit {
      versions.removeFirst()
      omitted += 1
    }
  }
}

extension ObjectVersions.Version {
  private static let contextLines: Int = 2

  /// The managers whose entry in `managedFields` the write has renewed. An entry's time counts seconds, so a write may
  /// leave it as it was: it is then the newest of those that own a changed field.
  static func managers(of object: Value, after previous: Value) -> [String] {
    let (entries, before): ([Value], [Value]) = (
      object["metadata"]["managedFields"].elements, previous["metadata"]["managedFields"].elements
    )
    var found: [Value] = entries.filter { entry in
      !before.contains { old in ["manager", "operation", "subresource", "time"].allSatisfy { old[$0] == entry[$0] } }
    }
    if found.isEmpty {
      let owners: [Value] = entries.filter { ownsChange($0["fieldsV1"], from: previous, to: object) }
      let newest: String? = owners.compactMap { $0["time"].string }.max()
      found = owners.filter { $0["time"].string == newest }
    }
    return Set(found.compactMap { $0["manager"].string }).sorted()
  }

  private static func ownsChange(_ fields: Value, from old: Value, to new: Value) -> Bool {
    guard old != new else { return false }
    let named: [Value.Object.Member] = fields.members.filter { $0.key.hasPrefix("f:") }
    return named.isEmpty
      || named.contains { field in
        let name: String = String(field.key.dropFirst(2))
        return ownsChange(field.value, from: old[name], to: new[name])
      }
  }

  private static func lines(_ object: Value) -> [String] {
    guard !object.isNull else { return [] }
    var shown: Value = object
    for key in ["managedFields", "resourceVersion"] { shown["metadata"].remove(key) }
    return YAML.text(of: shown.withoutLastApplied).split(separator: "\n", omittingEmptySubsequences: false).dropLast()
      .map(String.init)
  }

  static func difference(_ old: [String], _ new: [String]) -> [String] {
    var (removed, inserted): (Set<Int>, Set<Int>) = ([], [])
    for step in new.difference(from: old) {
      switch step {
      case .remove(let offset, _, _): removed.insert(offset)
      case .insert(let offset, _, _): inserted.insert(offset)
      }
    }
    var lines: [String] = []
    var (left, right): (Int, Int) = (0, 0)
    while left < old.count || right < new.count {
      if removed.contains(left) {
        lines.append("- " + old[left])
        left += 1
      } else {
        lines.append((inserted.contains(right) ? "+ " : "  ") + new[right])
        (left, right) = (inserted.contains(right) ? left : left + 1, right + 1)
      }
    }
    var shown: [String] = []
    var next: Int = 0
    for index in lines.indices
    where lines[max(index - contextLines, 0)...].prefix(min(index, contextLines) + contextLines + 1)
      .contains(where: { $0.utf8.first != UInt8(ascii: " ") })
    {
      if index > next, !shown.isEmpty { shown.append("  ...") }
      shown.append(lines[index])
      next = index + 1
    }
    return shown
  }
}

extension ClusterPast {
  /// The newest versions of the one object that a query names.
  public func versions(of query: ObjectQuery, limit: Int, in archive: ClusterArchive)
    async throws -> (outcome: ObjectVersions, warnings: [String])
  {
    let selections: [ObjectQuery.Selection] = try await resolve(query, in: archive)
    guard selections.count == 1, let name = selections[0].names.first, selections[0].names.count == 1 else {
      throw UsageFailure("name one object, such as deployment/web")
    }
    let key: String = selections[0].prefix + name
    let isWanted: @Sendable (String) -> Bool = { $0 == key }
    return try await reduce([(key, isWanted)], in: archive, into: ObjectVersions(limit: limit)) {
      $0.add($1)
    }
  }
}
