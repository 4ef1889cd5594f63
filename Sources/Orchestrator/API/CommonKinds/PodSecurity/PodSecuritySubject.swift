import KubeAPI

/// A pod, or a template of pods, as the checks of the Pod Security Standards see it.
struct PodSecuritySubject {
  let annotations: Value
  let spec: Value
  /// All of them, in the order in which refusals name them.
  let containers: [Value]
  /// The minor version of Kubernetes whose standards apply.
  let minor: Int

  init(_ pod: Value, minor: Int) {
    self.minor = minor
    annotations = pod["metadata"]["annotations"]
    spec = pod["spec"]
    containers = ["initContainers", "containers", "ephemeralContainers"].flatMap { [spec] in spec[$0].elements }
  }

  /// The names of the containers whose security context is bad; it is null where there is none.
  func containers(where isBad: (_ context: Value) -> Bool) -> [String] {
    containers.filter { isBad($0["securityContext"]) }.map { $0["name"].string ?? "" }
  }

  // MARK: Who sets what

  /// Those who set a field of the security context to something bad: the pod for all its containers, and containers.
  struct Setters {
    var isPod = false
    var containers: [String] = []
    /// The bad values.
    var values: [Value] = []

    var isEmpty: Bool { !isPod && containers.isEmpty }
    /// `pod`, `container "a"`.
    var texts: [String] {
      (isPod ? ["pod"] : []) + (containers.isEmpty ? [] : [Self.text(containers)])
    }
    var description: String { texts.joined(separator: " and ") }

    static func text(_ containers: [String]) -> String {
      "\(plural("container", containers.count)) \(list(containers))"
    }
  }

  /// - Parameter isBad: asked about values that are there.
  func setters(of field: String, where isBad: (Value) -> Bool) -> Setters {
    func badValue(_ owner: Value) -> Value? {
      let value = owner["securityContext"][field]
      // In a conditional expression `nil` would be the null value.
      guard !value.isNull, isBad(value) else { return nil }
      return value
    }
    var setters = Setters()
    if let value = badValue(spec) {
      setters.isPod = true
      setters.values.append(value)
    }
    for container in containers {
      guard let value = badValue(container) else { continue }
      setters.containers.append(container["name"].string ?? "")
      setters.values.append(value)
    }
    return setters
  }

  // MARK: Words

  static func plural(_ noun: String, _ count: Int) -> String { count == 1 ? noun : noun + "s" }

  /// `"a", "b"`.
  static func list(_ names: some Sequence<String>) -> String {
    names.map { "\"\($0)\"" }.joined(separator: ", ")
  }
}
