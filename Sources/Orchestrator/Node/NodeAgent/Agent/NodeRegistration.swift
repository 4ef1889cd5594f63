import KubeAPI
import Primitives

/// What the operator adds to a node's Node object.
public struct NodeRegistration: Sendable {
  /// Set at every start.
  private(set) var labels: Value = [:]
  /// Set when the Node is created. A node may not change its taints later.
  private(set) var taints: [Value] = []
  private(set) var maxPods: Int = 110
  public var reservation: ResourceReservation = ResourceReservation()

  init() {}

  /// Reads labels as `KEY=VALUE`, and taints as `KEY[=VALUE]:EFFECT`.
  public init(labels: [String], taints: [String], maxPods: Int?) throws(UsageFailure) {
    self.maxPods = maxPods ?? self.maxPods
    guard (1...Int(Int32.max)).contains(self.maxPods) else { throw UsageFailure("--max-pods must be 1 to 2147483647") }
    for label in labels {
      let (key, value) = try Self.pair(label[...], flag: "--node-labels")
      guard NodeLabels.forbidden(among: [key]).isEmpty else {
        throw UsageFailure("--node-labels: a node may not give itself the label \(key); use 'kubectl label node'")
      }
      self.labels.set(key, to: Value(value))
    }
    for text in taints {
      let parts = text.split(separator: ":", omittingEmptySubsequences: false)
      guard parts.count == 2, ["NoSchedule", "PreferNoSchedule", "NoExecute"].contains(parts[1]) else {
        throw UsageFailure("--register-with-taints: '\(text)' must end in :NoSchedule, :PreferNoSchedule or :NoExecute")
      }
      let (key, value) = try Self.pair(parts[0], flag: "--register-with-taints")
      var taint: Value = ["key": Value(key), "effect": Value(String(parts[1]))]
      guard !self.taints.contains(where: { Self.isSame($0, taint) }) else {
        throw UsageFailure("--register-with-taints: \(key) has the effect \(parts[1]) twice")
      }
      if !value.isEmpty { taint["value"] = Value(value) }
      self.taints.append(taint)
    }
  }

  /// The `spec` of a new Node.
  var spec: Value { taints.isEmpty ? [:] : ["taints": .array(taints)] }

  /// The keys of the taints that an existing Node lacks.
  func missingTaints(of node: Value) -> [String] {
    taints.filter { taint in !node["spec"]["taints"].elements.contains { Self.isSame($0, taint) } }
      .compactMap { $0["key"].string }
  }

  private static func isSame(_ a: Value, _ b: Value) -> Bool { a["key"] == b["key"] && a["effect"] == b["effect"] }

  private static func pair(_ text: Substring, flag: String) throws(UsageFailure) -> (key: String, value: String) {
    let key = String(text.prefix { $0 != "=" })
    let value = String(text.dropFirst(key.count + 1))
    if let problem = (Names.qualifiedNameProblems(key) + Names.labelValueProblems(value)).first {
      throw UsageFailure("\(flag): '\(text)': \(problem)")
    }
    return (key, value)
  }
}
