import KubeAPI

/// One thing that must be right for a request to arrive.
struct Hop: Sendable {
  enum State: String, Sendable {
    case ok, warning, broken, unknown
  }

  var name: String = ""
  let state: State
  /// Whole sentences.
  var text: String
  /// References to the objects to look at next.
  var objects: [Value] = []
  /// For ``SiteSurvey``: what a hop is about, where a broken one needn't be a fault or a sound one may hide one.
  var topic: Topic?

  enum Topic: Sendable {
    case selector(ServiceView)
    case readiness(ServiceView)
    case targetPort
    /// The ready endpoints of a Service's port.
    case endpoints([(endpoint: Value, port: Int64)])
  }

  init(_ state: State, _ text: String) { (self.state, self.text) = (state, text) }

  /// A hop whose objects can't be read is unknown, never ok.
  init(_ name: String, judge: () throws -> Hop) {
    do { self = try judge() } catch {
      self.init(.unknown, "Not checked: \((error as? Unread)?.cause ?? "\(error)").")
    }
    self.name = name
  }

  func about(_ topic: Topic) -> Hop {
    var hop: Hop = self
    hop.topic = topic
    return hop
  }

  func about(_ kind: String, _ views: [some ObjectView]) -> Hop {
    let version = ["Ingress", "NetworkPolicy"].contains(kind) ? "networking.k8s.io/v1" : "v1"
    var hop = self
    hop.objects += views.prefix(Trace.Limits.names).map {
      ["apiVersion": Value(version), "kind": Value(kind), "namespace": Value($0.namespace), "name": Value($0.name)]
    }
    return hop
  }

  var value: Value {
    ["name": Value(name), "state": Value(state.rawValue), "text": Value(text), "objects": .array(objects)]
  }
}

/// `a, b, c and 2 more`, each once.
func listed(_ names: [String]) -> String {
  var seen: Set<String> = []
  let distinct = names.filter { seen.insert($0).inserted }
  let rest = distinct.count - Trace.Limits.names
  return distinct.prefix(Trace.Limits.names).joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
}

func counted(_ number: Int, _ noun: String) -> String { "\(number) \(noun)\(number == 1 ? "" : "s")" }

extension Value {
  /// The protocol of a port in a Service, a container or a policy.
  var transport: String { self["protocol"].string ?? "TCP" }
  /// A port's name or number.
  var portText: String { string ?? jsonString }
  /// The load balancer addresses in the status of a Service or an Ingress.
  var balancerAddresses: [String] {
    self["status"]["loadBalancer"]["ingress"].elements.compactMap { $0["ip"].string ?? $0["hostname"].string }
  }
}

extension PodView {
  /// The ports of the pod's containers and sidecars.
  var ports: [Value] {
    (containers + initContainers.filter { $0["restartPolicy"] == "Always" }).flatMap { $0["ports"].elements }
  }

  /// - Parameter port: a number, or the name of a container's port.
  func number(of port: Value, _ transport: String) -> Int64? {
    port.integer ?? ports.first { $0["name"] == port && $0.transport == transport }?["containerPort"].integer
  }
}
