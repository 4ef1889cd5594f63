import KubeAPI

@testable import Controllers

/// One line of a table of DaemonSet or StatefulSet decisions: `RULE | SET | ITEM, ITEM | OUTCOME`.
struct SetCase {
  static let now: Timestamp = Timestamp(secondsSinceEpoch: 1_000)

  let rule: String
  let options: [String]
  let items: [[String]]
  let outcome: String

  static func table(_ text: String) -> [SetCase] {
    func words(_ text: Substring) -> [String] { text.split(separator: " ").map(String.init) }
    return text.split(separator: "\n").map { line in
      let cells: [Substring] = line.split(separator: "|", omittingEmptySubsequences: false)
      return SetCase(
        rule: String(cells[0]), options: words(cells[1]), items: cells[2].split(separator: ",").map(words),
        outcome: words(cells[3]).joined(separator: " "))
    }
  }

  /// The value of the option `NAME=VALUE`, or null.
  subscript(name: String) -> Value {
    guard let text = options.first(where: { $0.hasPrefix(name + "=") })?.dropFirst(name.count + 1) else { return .null }
    return Int(text).map { Value($0) } ?? Value(String(text))
  }

  /// The set `s`, with a `minReadySeconds` of 10.
  var set: Value {
    var set: Value = ["metadata": ["name": "s"], "spec": ["minReadySeconds": 10]]
    if options.contains("deleted") { set["metadata"]["deletionTimestamp"] = Value(Self.now) }
    set["spec"]["updateStrategy"]["type"] = options.contains("OnDelete") ? "OnDelete" : "RollingUpdate"
    for (option, field) in ["surge": "maxSurge", "down": "maxUnavailable", "partition": "partition"]
    where !self[option].isNull { set["spec"]["updateStrategy"]["rollingUpdate"][field] = self[option] }
    return set
  }

  /// A pod from a word such as `old` or `new-unready-ending`. A `fresh` pod is ready, but not yet available.
  static func pod(_ word: String, name: String) -> Value {
    let traits: [String] = word.split(separator: "-").map(String.init)
    let phase: String = ["Pending", "Failed", "Succeeded"].first(where: traits.contains) ?? "Running"
    var pod: Value = ["metadata": ["name": Value(name)], "status": ["phase": Value(phase)]]
    pod["metadata"]["labels"][RevisionPlan.hashLabel] = Value(traits[0])
    if traits.contains("ending") { pod["metadata"]["deletionTimestamp"] = Value(now) }
    if phase == "Running", !traits.contains("unready") {
      let since: Value = Value(now.adding(.seconds(traits.contains("fresh") ? -1 : -99)))
      pod["status"]["conditions"] = [["type": "Ready", "status": "True", "lastTransitionTime": since]]
    }
    return pod
  }
}
