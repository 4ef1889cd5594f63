import IngressRules
import KubeAPI

/// Finds the sites that an earlier release serves only because it lets the Ingress on a pod's own node pass every
/// network policy.
public struct IngressCutOffs {
  private let readings: Readings

  /// - Parameter objects: all Services, pods, network policies, namespaces and nodes.
  public init(_ objects: [ObjectRead.Resource: [Value]]) {
    let byNamespace: [ObjectRead.Resource: [String: [AnyObjectView]]] = objects.mapValues { list in
      Dictionary(grouping: list.map(AnyObjectView.init), by: \.namespace)
    }
    readings = Readings { read in
      guard let selector = try? LabelSelector(read.labelSelector) else { return nil }
      return (byNamespace[read.resource]?[read.namespace] ?? [])
        .filter { $0.name == read.name ?? $0.name && selector.matches($0.labels) }.map(\.object)
    }
  }

  /// Why a policy will keep the controller from an Ingress's pods or its authentication service; nil if none will.
  public func cause(for ingress: IngressView) -> String? {
    let backends: [(service: Value, port: Value)] = ingress.backends.compactMap { backend in
      guard let service: Value = try? readings.get(.services, backend.service, in: ingress.namespace),
        let port: Value = try? backend.port(of: service)
      else { return nil }
      return (service, port)
    }
    return (backends + authenticationPorts(of: ingress)).lazy
      .flatMap { ServiceHops(ServiceView($0.service), from: .upgradedIngress, readings).hops(of: $0.port) }
      .first { $0.name == PolicyHops.incomingName && $0.state == .broken }?.text
  }

  private func authenticationPorts(of ingress: IngressView) -> [(service: Value, port: Value)] {
    guard let named = NginxAnnotations(ingress).externalAuth?.service,
      let service: Value = try? readings.get(.services, named.name, in: named.namespace)
    else { return [] }
    return ServiceView(service).ports.filter { $0["port"].int == named.port }.map { (service, $0) }
  }
}
