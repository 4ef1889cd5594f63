import KubeAPI

/// An Ingress of networking.k8s.io/v1.
public struct IngressView: ObjectView {
  /// A port of a Service in the Ingress's namespace.
  public struct Backend: Sendable, Hashable {
    /// Empty for a backend that is a `resource`.
    public let service: String
    private let portName: String
    private let portNumber: Int64

    init(_ backend: Value) {
      service = backend["service"]["name"].string ?? ""
      portName = backend["service"]["port"]["name"].string ?? ""
      portNumber = backend["service"]["port"]["number"].integer ?? 0
    }

    /// The port's name or number, as the Ingress gives it.
    public var port: String { portName.isEmpty ? "\(portNumber)" : portName }

    /// The entry of the Service's `spec.ports` that this backend refers to.
    ///
    /// - Parameter object: the Service, if it exists.
    public func port(of object: Value?) throws(IngressProblem) -> Value {
      guard !service.isEmpty else { throw .resourceBackend }
      guard let view = object.map(ServiceView.init) else { throw .missingService(service) }
      // An ExternalName Service would let its author reach any address from the node (CVE-2021-25740).
      guard view.type != "ExternalName" else { throw .externalName(service) }
      // Kong, HAProxy and GKE take access control from the Service, too.
      let protections = ForeignAnnotations(view.annotations).protections
      guard protections.isEmpty else { throw .missingServiceProtection(service: service, protections) }
      let found = view.ports.first {
        ($0["protocol"].string ?? "TCP") == "TCP"
          && (portName.isEmpty ? $0["port"].integer == portNumber : $0["name"].string == portName)
      }
      guard let found else { throw .missingPort(service: service, port: port) }
      return found
    }
  }

  public struct Path: Sendable {
    /// Empty for all hosts.
    public let host: String
    public let path: String
    public let type: String
    public let backend: Backend

    public var isACME: Bool { path.hasPrefix("/.well-known/acme-challenge") }
  }

  public let object: Value
  /// The claims that must not be served, from `IngressOwners`.
  public var refusals: [IngressClaim: IngressProblem] = [:]

  public init(_ object: Value) { self.object = object }

  public var ownerKey: IngressOwners.Key { IngressOwners.Key(namespace: namespace, name: name) }

  /// Whether the Ingress may use its claim of this kind at a host's root.
  public func holds(_ kind: IngressClaim.Kind, of host: String) -> Bool {
    refusals[IngressClaim(kind, of: host)]?.removesRoute != true
  }

  /// The older annotation comes first. Source: Kubernetes' API reference, `IngressSpec`.
  public var className: String? {
    [annotations["kubernetes.io/ingress.class"], object["spec"]["ingressClassName"]].compactMap(\.string)
      .first { !$0.isEmpty }
  }

  /// The host of each rule; an empty string for a rule without a host.
  public var hosts: [String] { object["spec"]["rules"].elements.map { $0["host"].string ?? "" } }

  public var paths: [Path] {
    object["spec"]["rules"].elements.flatMap { rule in
      rule["http"]["paths"].elements.map {
        Path(
          host: rule["host"].string ?? "", path: $0["path"].string ?? "", type: $0["pathType"].string ?? "",
          backend: Backend($0["backend"]))
      }
    }
  }

  public var defaultBackend: Backend? {
    let backend = object["spec"]["defaultBackend"]
    return backend.isNull ? nil : Backend(backend)
  }

  public var backends: [Backend] { paths.map(\.backend) + [defaultBackend].compactMap { $0 } }

  /// The Secrets of `spec.tls`, each with its hosts. An entry that lists no hosts gets the hosts of the rules.
  public var certificates: [(secret: String, hosts: [String])] {
    object["spec"]["tls"].elements.compactMap { entry in
      guard let secret = entry["secretName"].string, !secret.isEmpty else { return nil }
      return (secret, [entry["hosts"].strings, hosts].first { !$0.isEmpty } ?? [""])
    }
  }
}
