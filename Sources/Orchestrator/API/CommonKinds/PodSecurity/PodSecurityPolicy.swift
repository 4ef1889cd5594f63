import KubeAPI

/// How much pods may do to their node: the levels of Kubernetes' Pod Security Standards, the strictest one last.
public enum PodSecurityLevel: String, Sendable, CaseIterable {
  /// Everything.
  case privileged
  /// What pods usually need; known ways out of a container are closed.
  case baseline
  /// As little as possible; pods must say that they can do without the rest.
  case restricted

  func isStricter(than other: Self) -> Bool { strictness > other.strictness }

  private var strictness: Int {
    switch self {
    case .privileged: 0
    case .baseline: 1
    case .restricted: 2
    }
  }
}

/// What the labels of a namespace ask of its pods. Source: Kubernetes, "Pod Security Admission".
public struct PodSecurityPolicy: Sendable, Equatable {
  /// A level as of some version of Kubernetes, such as `restricted:latest`.
  public struct Standard: Sendable, Equatable, CustomStringConvertible {
    public var level = PodSecurityLevel.privileged
    public var version = "latest"
    /// What `latest` and all later versions mean.
    var served: KubernetesVersion = .oldest

    public init() {}
    public var description: String { "\(level.rawValue):\(version)" }
  }

  /// Pods that don't meet it are refused.
  public private(set) var enforced = Standard()
  /// Who makes pods that don't meet it, or what makes such pods, is told so. Where the labels don't say, it is what is
  /// enforced: who makes a template learns at once that its pods will be refused.
  public private(set) var warned = Standard()
  /// Pods that don't meet it are noted in the audit log.
  public private(set) var audited: Standard = Standard()
  /// What is wrong with the labels. A level to enforce that can't be read is the strictest one.
  public private(set) var errors: [FieldError] = []

  /// - Parameter defaults: what holds where a label is missing.
  public init(labels: Value, version: KubernetesVersion = .oldest, defaults: PodSecurityPolicy? = nil) {
    enforced = standard("enforce", labels, defaults?.enforced, unreadable: .restricted)
    audited = standard("audit", labels, defaults?.audited, unreadable: .privileged)
    warned = standard("warn", labels, defaults?.warned, unreadable: .privileged)
    (enforced.served, audited.served, warned.served) = (version, version, version)
    let isEnforcedReadable = PodSecurityLevel(rawValue: labels[Self.label("enforce")].string ?? "") != nil
    if labels[Self.label("warn")].isNull, isEnforcedReadable, enforced.level.isStricter(than: warned.level) {
      warned.level = enforced.level
      if labels[Self.label("warn") + "-version"].isNull { warned.version = enforced.version }
    }
  }

  /// The standards by the names of their labels.
  public var modes: [(name: String, standard: Standard)] {
    [("enforce", enforced), ("audit", audited), ("warn", warned)]
  }

  private static func label(_ mode: String) -> String { "pod-security.kubernetes.io/\(mode)" }

  private mutating func standard(
    _ mode: String, _ labels: Value, _ usual: Standard?, unreadable: PodSecurityLevel
  ) -> Standard {
    var standard = usual ?? Standard()
    let label = Self.label(mode)
    if let text = labels[label].string {
      let level = PodSecurityLevel(rawValue: text)
      if level == nil {
        let levels = PodSecurityLevel.allCases.map(\.rawValue).joined(separator: ", ")
        note("must be one of \(levels)", label, text)
      }
      standard.level = level ?? unreadable
    }
    if let text = labels["\(label)-version"].string {
      if Self.isVersion(text) {
        standard.version = text
      } else {
        standard.version = "latest"
        note("must be \"latest\" or \"v1.x\"", "\(label)-version", text)
      }
    }
    return standard
  }

  private mutating func note(_ why: String, _ label: String, _ text: String) {
    errors.append(.invalid(FieldPath("metadata.labels").key(label), .string(text), why))
  }

  private static func isVersion(_ text: String) -> Bool {
    if text == "latest" { return true }
    guard text.hasPrefix("v1.") else { return false }
    let minor = text.dropFirst(3)
    // The number's one way to be written.
    return Int(minor).map { $0 >= 0 && String($0) == minor } ?? false
  }
}

extension PodSecurityPolicy.Standard {
  /// What a pod does that this forbids, in Kubernetes' words; nil where it does nothing of the kind.
  ///
  /// - Parameter pod: a pod, or the template of some.
  public func violations(by pod: Value) -> String? {
    let found = findings(in: pod)
    return found.isEmpty ? nil : found.joined(separator: ", ")
  }

  /// A reason each, and in parentheses who does it.
  private func findings(in pod: Value) -> [String] {
    if level == .privileged { return [] }
    let minor: Int = min(Int(version.dropFirst("v1.".count)) ?? .max, served.minor)
    let subject = PodSecuritySubject(pod, minor: minor)
    let judged: KubernetesVersion = KubernetesVersion(rawValue: minor) ?? .oldest
    let hasOwnUsers: Bool = subject.spec["hostUsers"] == false && judged.has(.userNamespacesPodSecurityStandards)
    return PodSecurityCheck.all.filter { $0.levels.contains(level) && $0.since <= minor && minor < $0.until }.compactMap
    {
      hasOwnUsers && $0.waivedForOwnUsers == level ? nil : $0.judge(subject)
    }
  }

  // MARK: Pods that are there

  /// Whether pods that another standard lets through may violate this one.
  public func mayForbidMore(than other: Self) -> Bool {
    level != .privileged && (version != other.version || level.isStricter(than: other.level))
  }

  /// What whoever enforces this in a namespace is told of its pods, in Kubernetes' words: they stay, but would not be
  /// let in again. Pods that do the same are told of together.
  ///
  /// - Parameters:
  ///   - pods: those that are looked at.
  ///   - count: how many there are.
  public func warnings(about pods: [Value], of count: Int, in namespace: String) -> [String] {
    /// The names of pods by what they do.
    var violators: [String: [String]] = [:]
    for pod in pods {
      let reasons = findings(in: pod).map { String($0.prefix(while: { $0 != "(" }).dropLast()) }
      if reasons.isEmpty { continue }
      violators[reasons.joined(separator: ", "), default: []].append(pod["metadata"]["name"].string ?? "")
    }
    var warnings: [String] = []
    if pods.count < count {
      warnings.append(
        "new PodSecurity enforce level only checked against the first \(pods.count) of \(count) existing pods")
    }
    if violators.isEmpty { return warnings }
    warnings.append(
      "existing pods in namespace \"\(namespace)\" violate the new PodSecurity enforce level \"\(description)\"")
    var lines: [String] = []
    for (reasons, names) in violators {
      let others = names.count - 1
      let more = others == 0 ? "" : " (and \(others) other \(PodSecuritySubject.plural("pod", others)))"
      lines.append("\(names.min() ?? "")\(more): \(reasons)")
    }
    return warnings + lines.sorted()
  }
}
