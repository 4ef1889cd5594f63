import KubeAPI

/// The ports at which a node serves Ingresses; 0 for one that is turned off.
public struct IngressPorts: Sendable, Hashable {
  /// On a Node whose ports aren't the standard ones: `8080,8443`.
  private static let annotation: String = "martlet.io/ingress-ports"
  private static let standard: IngressPorts = IngressPorts(http: 80, https: 443)

  public let http: Int
  public let https: Int

  public init(http: Int, https: Int) {
    self.http = http
    self.https = https
  }

  public init(node: Value) {
    let numbers = AnyObjectView(node).annotations[Self.annotation].string?.split(separator: ",").compactMap { Int($0) }
    self = numbers.flatMap { $0.count == 2 ? IngressPorts(http: $0[0], https: $0[1]) : nil } ?? Self.standard
  }

  /// The merge patch that records them on a Node.
  public var nodePatch: Value {
    let text: Value = self == Self.standard ? .null : Value("\(http),\(https)")
    return ["metadata": ["annotations": [Self.annotation: text]]]
  }
}
