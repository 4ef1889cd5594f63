import KubeAPI

/// Finds out where the pods of a Service listen.
///
/// The API server needn't run on a node, where a Service's own address would mean something, so it goes to the pods.
package struct ServiceEndpoints: Sendable {
  package struct Address: Sendable, Hashable {
    var host: String
    var port: Int
  }

  /// Why a Service leads nowhere.
  package enum Trouble: Error, Equatable, CustomStringConvertible {
    case noService(String)
    case noPort(Int, service: String)
    /// No pod is ready.
    case noEndpoints(String)

    package var description: String {
      switch self {
      case .noService(let name): "service \(quoted(name)) not found"
      case .noPort(let number, let name):
        "no service port \(number) found for service \(quoted(name))"
      case .noEndpoints(let name): "no endpoints available for service \(quoted(name))"
      }
    }
  }

  package static let services = "/registry/services/specs/"
  package static let slices = "/registry/endpointslices/"
  private static let pods = "/registry/pods/"

  let cache: WatchCache

  package init(cache: WatchCache) { self.cache = cache }

  /// The addresses behind a Service's port, of pods that are ready; one at least.
  ///
  /// - Complexity: O(*n*) in the endpoint slices of the namespace.
  package func addresses(of name: String, in namespace: String, port number: Int) throws(Trouble)
    -> [Address]
  {
    guard
      let service = cache.get(key: "\(Self.services)\(namespace)/\(name)", prefix: Self.services)?
        .value
    else {
      throw .noService(name)
    }
    if service["spec"]["type"] == "ExternalName" {
      return [Address(host: service["spec"]["externalName"].string ?? "", port: number)]
    }
    guard let port = service["spec"]["ports"].elements.first(where: { $0["port"].int == number })
    else {
      throw .noPort(number, service: name)
    }
    let addresses = endpointSlices(of: service).flatMap { Self.addresses(in: $0, port: port["name"].string ?? "") }
    if addresses.isEmpty { throw .noEndpoints(name) }
    return addresses
  }

  /// The addresses behind a Service's port, of pods that are ready; one at least.
  ///
  /// Endpoints that no pod has are left out: whoever may write them would reach through this server what only it can.
  ///
  /// - Parameter port: its number or name; empty for the one without a name, or the only one.
  func pods(of service: Value, port text: String) throws(Trouble) -> [Address] {
    let (name, namespace) = (
      service["metadata"]["name"].string ?? "", service["metadata"]["namespace"].string ?? ""
    )
    let port = try Self.portName(of: service, text)
    let addresses = endpointSlices(of: service).flatMap { slice in
      Self.addresses(in: slice, port: port) { isPod($0, in: namespace) }
    }
    if addresses.isEmpty { throw .noEndpoints(name) }
    return addresses
  }

  /// Whether any EndpointSlice belongs to a Service.
  package func hasSlices(of name: String, in namespace: String) -> Bool {
    cache.list(prefix: Self.slices, namespace: namespace).objects
      .contains { $0.labels["kubernetes.io/service-name"].string == name }
  }

  /// Those of the Service's primary family, where it has any: this machine may have no route for the other.
  private func endpointSlices(of service: Value) -> [Value] {
    let view = ServiceView(service)
    let all = cache.list(prefix: Self.slices, namespace: view.namespace).objects
      .filter { $0.labels["kubernetes.io/service-name"].string == view.name }.map(\.value)
    let primary = all.filter { $0["addressType"] == service["spec"]["ipFamilies"][0] && !$0["endpoints"].isEmpty }
    return primary.isEmpty ? all : primary
  }

  /// The name of a Service's port; empty for the one that has none.
  static func portName(of service: Value, _ text: String) throws(Trouble) -> String {
    let ports = service["spec"]["ports"].elements
    if let number = Int(text) {
      guard let port = ports.first(where: { $0["port"].int == number }) else {
        throw .noPort(number, service: service["metadata"]["name"].string ?? "")
      }
      return port["name"].string ?? ""
    }
    return text.isEmpty && ports.count == 1 ? ports[0]["name"].string ?? "" : text
  }

  /// Whether an endpoint's address is that of the pod that it names.
  private func isPod(_ endpoint: Value, in namespace: String) -> Bool {
    let target = endpoint["targetRef"]
    guard target["kind"] == "Pod", target["namespace"].string == namespace,
      let name = target["name"].string, let address = endpoint["addresses"][0].string,
      let status = cache.get(key: "\(Self.pods)\(namespace)/\(name)", prefix: Self.pods)?.value["status"]
    else { return false }
    return status["podIP"].string == address
      || status["podIPs"].elements.contains { $0["ip"].string == address }
  }

  /// Ports of pods are known by the names that the Service gives them.
  private static func addresses(
    in slice: Value, port name: String, where isWanted: (Value) -> Bool = { _ in true }
  ) -> [Address] {
    guard
      let port = slice["ports"].elements.first(where: { $0["name"].string ?? "" == name })?["port"]
        .int
    else {
      return []
    }
    return slice["endpoints"].elements
      .filter { $0["conditions"]["ready"] != false && isWanted($0) }
      .compactMap { $0["addresses"][0].string }.map { Address(host: $0, port: port) }
  }
}
