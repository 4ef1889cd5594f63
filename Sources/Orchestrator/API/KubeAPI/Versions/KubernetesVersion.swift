/// A minor version of Kubernetes that Martlet can serve.
///
/// Code asks whether a version ``has(_:)`` a feature. Only ``Feature`` knows in which version a feature arrives.
public enum KubernetesVersion: Int, Sendable, CaseIterable, Comparable, LosslessStringConvertible {
  case v134 = 34
  case v135, v136, v137

  /// The version of a cluster that was created before clusters recorded their version.
  public static let oldest: KubernetesVersion = .v134
  /// What a new cluster serves.
  public static let newest: KubernetesVersion = .v137

  /// Reads `1.36`.
  public init?(_ text: String) {
    guard let version: KubernetesVersion = Self.allCases.first(where: { $0.description == text }) else { return nil }
    self = version
  }

  /// The version nearest to the one that another program reports, such as `1.36` or `v1.37.2+k3s1`.
  public init?(nearest text: String) {
    let digits: Substring? = text.split(separator: ".").dropFirst().first?.prefix(while: \.isNumber)
    guard let minor: Int = digits.flatMap({ Int($0) }) else { return nil }
    self = Self.allCases.last { $0.minor <= minor } ?? .oldest
  }

  public var minor: Int { rawValue }
  public var description: String { "1.\(minor)" }
  /// As in `/version` and a node's `kubeletVersion`.
  public var gitVersion: String { "v\(self).0" }

  public func has(_ feature: Feature) -> Bool { self >= feature.since }

  public static func < (left: KubernetesVersion, right: KubernetesVersion) -> Bool { left.minor < right.minor }
}
