import KubeAPI

/// Whether a cluster does what its users asked for. The Overview and `martlet status` both show this document.
public struct Verdict: Sendable {
  /// How many troubles and nodes are named; the rest are only counted.
  public static let listed: Int = 20

  private var document: Value = [:]
  private var failures: [String] = []
  private var starting: Int = 0

  public init() {}

  /// Records a part that the user may not read.
  public mutating func skip(_ part: String) { document["unchecked"].append(Value(part)) }

  public mutating func add(applications troubles: [Trouble]) {
    let failing: Int = troubles.count(where: \.isFailing)
    starting = troubles.count - failing
    let shown: [Trouble] = Array((troubles.filter(\.isFailing) + troubles.filter { !$0.isFailing }).prefix(Self.listed))
    document["applications"] = [
      "failing": Value(failing), "starting": Value(starting), "items": .array(shown.map(\.value)),
    ]
    if failing > 0 { failures.append(Self.count(failing, "application is", "applications are") + " failing") }
  }

  /// - Parameter nodes: `ready` is the status of the condition; `pressures` are conditions such as `DiskPressure`.
  public mutating func add(nodes: [(name: String, ready: String, isCordoned: Bool, pressures: [String])]) {
    let down: Int = nodes.count { $0.ready != "True" }
    let pressed: Int = nodes.count { $0.ready == "True" && !$0.pressures.isEmpty }
    let items: [Value] = nodes.filter { $0.ready != "True" || $0.isCordoned || !$0.pressures.isEmpty }.prefix(
      Self.listed
    ).map {
      let states: [String] =
        ($0.ready == "True" ? [] : ["NotReady"]) + $0.pressures + ($0.isCordoned ? ["cordoned"] : [])
      return ["name": Value($0.name), "states": Value(states)]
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
    if silent > 0 { problems.append(count(silent, "store member does", "store members do") + " not answer") }
    if members.contains(where: { !$0["errors"].isEmpty }) { problems.append("The store reports an error") }
    return problems
  }

  /// - Parameter backups: `destination`, `lastSuccess`, `due`, `overdue`, `error` and `archives`, which have the last
  ///   two as well, and `unrestorable`; null without a schedule.
  public mutating func add(backups: Value) {
    document["backups"] = backups.isNull ? ["scheduled": false] : backups
    if backups["overdue"] == true {
      failures.append("A backup is overdue")
    } else if !backups["error"].isNull {
      failures.append("The last backup failed")
    }
    if backups["archives"].elements.contains(where: { $0["overdue"] == true || !$0["error"].isNull }) {
      failures.append("Changes are not being archived")
    }
    if backups["archives"].elements.contains(where: { $0["unrestorable"] == true }) {
      failures.append("A trial restore of the archive failed")
    }
  }

  public mutating func add(faults: [ClusterFault]) {
    for fault in faults.prefix(Self.listed) {
      if !failures.contains(fault.headline) { failures.append(fault.headline) }
      document["faults"].append(["headline": Value(fault.headline), "cause": Value(fault.cause)])
    }
  }

  /// Adds what doesn't fail yet, but needs attention.
  public mutating func add(warnings: [String]) {
    for warning in warnings.prefix(Self.listed) { document["warnings"].append(Value(warning)) }
  }

  /// Adds a part that informs, and doesn't change the verdict. A null part is left out.
  public mutating func note(_ name: String, _ part: Value) { document[name] = part }

  public var value: Value {
    let waits: [String] =
      starting > 0 ? [Self.count(starting, "application is", "applications are") + " not ready yet"] : []
    let headlines: [String] = failures + waits
    var value: Value = [
      "verdict": !failures.isEmpty ? "failing" : starting > 0 ? "starting" : "healthy",
      "headlines": Value(headlines.isEmpty ? ["Nothing is failing"] : headlines),
    ]
    for member in document.members { value[member.key] = member.value }
    return value
  }

  private static func count(_ number: Int, _ one: String, _ many: String) -> String {
    "\(number) \(number == 1 ? one : many)"
  }
}
