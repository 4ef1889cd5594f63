import KubeAPI

/// The ports at which a node serves Ingresses; 0 for one that is turned off.
public struct IngressPorts: Sendable, Hashable {
  /// On a Node whose ports aren't the standard ones: `8080,8443`.
  private static let annotation: String = "martlet.io/ingress-ports"
  private static let standard: IngressPorts = IngressPorts(http: 80, https: 443)
  /// On a Node that has Ingresses to serve: `80=held,443=failed`. `martlet up --no-ingress` removes it.
  private static let stateAnnotation: String = "martlet.io/ingress-port-states"
  /// The mark stands among the states, where the next controller of any release overwrites it.
  private static let downMark: String = "down"

  public enum State: String, Sendable {
    /// The Ingress listens at all of the node's addresses, so nothing else can.
    case held
    /// The Ingress listens at one address.
    case bound
    /// The Ingress can't listen on the port.
    case failed
  }

  public let http: Int
  public let https: Int
  /// By port. Empty while there is nothing to serve, and for nodes of earlier releases.
  public var states: [Int: State] = [:]
  /// Whether the machine's supervisor has found that the controller stays down. The states are then its last ones.
  public var isDown: Bool = false

  public init(http: Int, https: Int) {
    self.http = http
    self.https = https
  }

  public init(node: Value) {
    let numbers = AnyObjectView(node).annotations[Self.annotation].string?.split(separator: ",").compactMap { Int($0) }
    self = numbers.flatMap { $0.count == 2 ? IngressPorts(http: $0[0], https: $0[1]) : nil } ?? Self.standard
    for entry in AnyObjectView(node).annotations[Self.stateAnnotation].string?.split(separator: ",") ?? [] {
      if entry == Self.downMark { isDown = true }
      let parts = entry.split(separator: "=")
      if parts.count == 2, let port = Int(parts[0]) { states[port] = State(rawValue: String(parts[1])) }
    }
  }

  /// The merge patch that records the ports and their states on a Node.
  public var nodePatch: Value {
    let text: Value = IngressPorts(http: http, https: https) == Self.standard ? .null : Value("\(http),\(https)")
    var entries = states.sorted { $0.key < $1.key }.map { "\($0.key)=\($0.value.rawValue)" }
    if isDown { entries.append(Self.downMark) }
    let state: Value = entries.isEmpty ? .null : Value(entries.joined(separator: ","))
    return ["metadata": ["annotations": [Self.annotation: text, Self.stateAnnotation: state]]]
  }
}
