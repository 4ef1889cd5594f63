import KubeAPI

/// Whether a cluster does what its users asked for. `martlet status`, the Overview, `martlet doctor` and the metrics
/// all show this document.
public struct Verdict: Sendable {
  /// How many troubles and nodes are named; the rest are only counted.
  public static let listed: Int = 20

  private var document: Value = [:]
  private var failures: [String] = []
  /// The headlines of missing evidence, and of what is on its way.
  private var unknowns: [String] = []
  private var waits: [String] = []

  public init() {}

  /// Records a part that the user may not read.
  public mutating func skip(_ part: String) {
    document["unchecked"].append(Value(part))
    skip([part], why: "no permission")
  }

  /// Records what nobody has tried, and what therefore doesn't change the verdict.
  public mutating func skip(_ names: [String], why: String) {
    guard !names.isEmpty else { return }
    let more: String = names.count > Self.listed ? " and \(names.count - Self.listed) more" : ""
    let what: String = names.prefix(Self.listed).joined(separator: ", ") + more
    let rows: [Value] = document["notChecked"].elements
    if let index = rows.firstIndex(where: { $0["why"].string == why }) {
      document["notChecked"][index]["what"] = Value("\(rows[index]["what"].string ?? ""), \(what)")
    } else if rows.count < Self.listed {
      document["notChecked"].append(["what": Value(what), "why": Value(why)])
    }
  }

  /// Adds the headline of something that isn't ready yet, and may take its time.
  public mutating func add(wait headline: String) { waits.append(headline) }

  public mutating func add(applications troubles: [Trouble]) {
    let failing: Int = troubles.count(where: \.isFailing)
    let starting: Int = troubles.count - failing
    if starting > 0 { waits.append(Self.count(starting, "application is", "applications are") + " not ready yet") }
    let shown: [Trouble] = Array((troubles.filter(\.isFailing) + troubles.filter { !$0.isFailing }).prefix(Self.listed))
    document["applications"] = [
      "failing": Value(failing), "starting": Value(starting), "items": .array(shown.map(\.value)),
    ]
    if failing > 0 { failures.append(Self.count(failing, "application is", "applications are") + " failing") }
  }

  /// - Parameter nodes: `ready` is the status of the condition; `pressures` are conditions such as `DiskPressure`.
  /// - Parameter causes: by name, why a node has said that it is not ready.
  public mutating func add(
    nodes: [(name: String, ready: String, isCordoned: Bool, pressures: [String])], causes: [String: String] = [:]
  ) {
    let down: Int = nodes.count { $0.ready != "True" }
    let pressed: Int = nodes.count { $0.ready == "True" && !$0.pressures.isEmpty }
    let items: [Value] = nodes.filter { $0.ready != "True" || $0.isCordoned || !$0.pressures.isEmpty }.prefix(
      Self.listed
    ).map {
      let states: [String] =
        ($0.ready == "True" ? [] : ["NotReady"]) + $0.pressures + ($0.isCordoned ? ["cordoned"] : [])
      var item: Value = ["name": Value($0.name), "states": Value(states)]
      item["cause"] = Value(causes[$0.name])
      return item
    }
    document["nodes"] = ["total": Value(nodes.count), "ready": Value(nodes.count - down), "items": .array(items)]
    if down > 0 { failures.append(Self.count(down, "node is", "nodes are") + " not ready") }
    if pressed > 0 { failures.append(Self.count(pressed, "node is", "nodes are") + " under pressure") }
  }

  /// - Parameter members: as the API server's survey of the store lists them.
  public mutating func add(store members: [Value]) {
    document["store"] = ["members": .array(members)]
    failures += Self.problems(ofStore: members)
  }

  public static func problems(ofStore members: [Value]) -> [String] {
    let silent: Int = members.count { $0["role"] == "silent" }
    var problems: [String] = members.contains { $0["role"] == "leader" } ? [] : ["The store has no leader"]
    // A leader that is cut off leads nobody, and doesn't know that yet.
    if case let leaders = members.count(where: { $0["role"] == "leader" }), leaders > 1 {
      problems.append("The store has \(leaders) leaders")
    }
    if silent > 0 { problems.append(count(silent, "store member does", "store members do") + " not answer") }
    if case let lost = members.count(where: { $0["role"] == "leaderless" }), lost > 0,
      members.contains(where: { $0["role"] == "leader" })
    {
      problems.append(count(lost, "store member has", "store members have") + " lost the leader")
    }
    if members.contains(where: { !$0["errors"].isEmpty }) { problems.append("The store reports an error") }
    return problems
  }

  /// - Parameter backups: `destination`, `lastSuccess`, `due`, `overdue`, `error` and `archives`, which have the last
  ///   two as well, and `unrestorable`; null without a schedule.
  public mutating func add(backups: Value) {
    document["backups"] = backups.isNull ? ["scheduled": false] : backups
    failures += Self.problems(ofBackups: backups).map(\.headline).filter { !failures.contains($0) }
  }

  public static func problems(ofBackups backups: Value) -> [(headline: String, cause: String)] {
    var problems: [(headline: String, cause: String)] = []
    let (error, archives): (String?, [Value]) = (backups["error"].string, backups["archives"].elements)
    if backups["overdue"] == true {
      problems.append(("A backup is overdue", error ?? "it was due at \(backups["due"].string ?? "")"))
    } else if let error {
      problems.append(("The last backup failed", error))
    }
    if let archive = archives.first(where: { $0["overdue"] == true || !$0["error"].isNull }) {
      problems.append(("Changes are not being archived", archive["error"].string ?? archive["summary"].string ?? ""))
    }
    if let archive = archives.first(where: { $0["unrestorable"] == true }) {
      problems.append(("A trial restore of the archive failed", archive["verificationError"].string ?? ""))
    }
    return problems
  }

  public mutating func add(faults: [ClusterFault]) {
    for fault in faults.prefix(Self.listed) {
      if !(failures + unknowns).contains(fault.headline) {
        if fault.isUnknown { unknowns.append(fault.headline) } else { failures.append(fault.headline) }
      }
      document["faults"].append([
        "headline": Value(fault.headline), "cause": Value(fault.cause), "machine": Value(fault.machine),
      ])
      if !fault.silentNodes.isEmpty { document["nodes"]["silent"] = Value(fault.silentNodes.prefix(Self.listed)) }
    }
  }

  /// Adds what doesn't fail yet, but needs attention.
  public mutating func add(warnings: [String]) {
    for warning in warnings.prefix(Self.listed) { document["warnings"].append(Value(warning)) }
  }

  /// Adds a part that informs, and doesn't change the verdict. A null part is left out.
  public mutating func note(_ name: String, _ part: Value) { document[name] = part }

  public var value: Value {
    let headlines: [String] = failures + unknowns + waits
    var value: Value = [
      "verdict": !failures.isEmpty ? "failing" : !unknowns.isEmpty ? "unknown" : waits.isEmpty ? "healthy" : "starting",
      "headlines": Value(headlines.isEmpty ? ["Nothing is failing"] : headlines),
    ]
    for member in document.members { value[member.key] = member.value }
    return value
  }

  public static func count(_ number: Int, _ one: String, _ many: String) -> String {
    "\(number) \(number == 1 ? one : many)"
  }
}
