import Archive
import Foundation
import IngressRules
import KubeAPI
import NodeNetwork
import RequestHandlers

/// The changes with which a move from kubeadm keeps closed what was closed.
///
/// Martlet has a load balancer and an Ingress controller built in, and both would act on objects that the old cluster
/// left alone or protected elsewhere. The changes are made in the objects, so they hold on every machine, whatever its
/// flags are.
public struct KubeadmAdoption {
  /// An installation of ingress-nginx.
  private struct Controller {
    /// `NAMESPACE/NAME`.
    let configMap: String
    var className: String = "nginx"
    var controller: String = NginxConfigMap.controller
  }

  private(set) var changed: [PastObject] = []
  private(set) var created: [PastObject] = []
  /// A sentence on each kind of change.
  public private(set) var notes: [String] = []

  public init(_ state: PastState) throws {
    try self.init { try state.objects(below: PastState.root + $0) }
  }

  /// - Parameter objects: reads the objects whose keys have a prefix after `/registry/`.
  init(objects: (String) throws -> [PastObject]) throws {
    holdBalancers(try objects("services/specs/"))
    let ingresses: [PastObject] = try objects("ingress/")
    let classes: [Value] = try objects("ingressclasses/").map(\.object)
    withholdDefaultClass(from: ingresses, among: classes)
    guard !ingresses.isEmpty else { return }
    let workloads: [Value] = try (objects("deployments/") + objects("daemonsets/")).map(\.object)
    copyProtections(to: ingresses, among: classes, from: try objects("configmaps/").map(\.object), of: workloads)
  }

  /// The keys and values that the restore writes.
  public func puts(into state: PastState, version: KubeadmVersion) throws -> [(key: String, value: [UInt8])] {
    let served: KubernetesVersion = try version.served()
    var puts: [(key: String, value: [UInt8])] = try state.puts(of: changed)
    puts += try created.map { (key: $0.key, value: try state.values.value(ofNew: $0.object, at: $0.key)) }
    // A store that Martlet's API server has served keeps the version that it has recorded.
    let setting: VersionSetting = VersionSetting()
    if version.isKnown, try KeyPrefix(setting.key).keys(in: state.view, where: { _ in true }).isEmpty {
      puts.append((setting.key, setting.encode(served)))
    }
    return puts
  }

  /// A Service with another controller's address is marked too, or it would open when that controller is removed.
  private mutating func holdBalancers(_ services: [PastObject]) {
    let held: [PastObject] = services.filter {
      $0.object["spec"]["type"] == "LoadBalancer" && $0.object["spec"]["loadBalancerClass"].isEmpty
    }
    for var service in held {
      service.object["metadata"]["annotations"][BalancerClients.keepPendingAnnotation] = "true"
      changed.append(service)
    }
    guard !held.isEmpty else { return }
    notes.append(
      "Martlet's load balancer leaves a Service alone until you remove its annotation "
        + "\(BalancerClients.keepPendingAnnotation): \(ForeignParts.names(of: held.map(\.object))).")
  }

  private mutating func withholdDefaultClass(from ingresses: [PastObject], among classes: [Value]) {
    guard !ingresses.isEmpty || !classes.isEmpty, !IngressClasses(classes).contains(IngressClasses.name) else { return }
    var own: Value = IngressClasses.plainClass
    own["metadata"]["uid"] = Value(UUID().uuidString.lowercased())
    own["metadata"]["creationTimestamp"] = Value(Timestamp(secondsSinceEpoch: Int64(Date().timeIntervalSince1970)))
    own["metadata"]["generation"] = 1
    created.append(PastObject(key: PastState.root + "ingressclasses/" + IngressClasses.name, object: own))
    notes.append(
      "Martlet serves no Ingress that names no class, until you run 'kubectl annotate ingressclass "
        + "\(IngressClasses.name) \(IngressClasses.defaultAnnotation)=true'.")
  }

  private mutating func copyProtections(
    to ingresses: [PastObject], among classes: [Value], from configMaps: [Value], of workloads: [Value]
  ) {
    var controllers: [Controller] = workloads.flatMap(Self.controllers(in:))
    // The controller may run as a static pod, or have been removed for the move.
    controllers += configMaps.map(AnyObjectView.init).filter { map in
      NginxConfigMap.isUsualName(map.name) && !controllers.contains { $0.configMap == map.key }
    }.map { Controller(configMap: $0.key) }
    let byKey: [String: Value] = Dictionary(configMaps.map { (AnyObjectView($0).key, $0) }) { $1 }
    var protected: [Value] = []
    for ingress in ingresses {
      let name: String? = IngressView(ingress.object).className
      let owner: String? = classes.first { AnyObjectView($0).name == name }?["spec"]["controller"].string
      let serving: [Controller] = controllers.filter { name == nil || name == $0.className || owner == $0.controller }
      var next: PastObject = ingress
      NginxConfigMap.adopt(serving.compactMap { byKey[$0.configMap] }, in: &next.object)
      guard next.object != ingress.object else { continue }
      changed.append(next)
      if !NginxConfigMap.copy(in: next.object).isEmpty { protected.append(next.object) }
    }
    guard !protected.isEmpty else { return }
    notes.append(
      "These Ingresses keep the settings of ingress-nginx's ConfigMap, in the annotations \(NginxConfigMap.prefix)*: "
        + "\(ForeignParts.names(of: protected)).")
    let closed: [Value] = protected.filter { IngressSettings(IngressView($0)).isClosed }
    guard !closed.isEmpty else { return }
    notes.append(
      "Warning: Martlet can't enforce the protection of these Ingresses, and answers 503 if you give them to its "
        + "controller: \(ForeignParts.names(of: closed)).")
  }

  private static func controllers(in workload: Value) -> [Controller] {
    workload["spec"]["template"]["spec"]["containers"].elements.compactMap { container in
      let words: [String] = container["command"].strings + container["args"].strings
      func flag(_ name: String) -> String? {
        guard let index = words.lastIndex(where: { $0 == name || $0.hasPrefix(name + "=") }) else { return nil }
        return words[index] == name ? words.dropFirst(index + 1).first : String(words[index].dropFirst(name.count + 1))
      }
      guard let given: String = flag("--configmap"),
        (words + [container["image"].string ?? ""]).contains(where: { $0.contains("nginx") })
      else { return nil }
      var found: Controller = Controller(
        configMap: given.replacing("$(POD_NAMESPACE)", with: AnyObjectView(workload).namespace))
      found.className = flag("--ingress-class") ?? found.className
      found.controller = flag("--controller-class") ?? found.controller
      return found
    }
  }
}
