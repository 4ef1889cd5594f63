import KubeAPI
import RequestHandlers

// From a stored object back to what a user would apply.

extension Value {
  /// Annotations that record the progress of controllers.
  private static let controllerAnnotations: [String] = [
    "deployment.kubernetes.io/revision", "deprecated.daemonset.template.generation", "pv.kubernetes.io/bind-completed",
    "pv.kubernetes.io/bound-by-controller", "volume.kubernetes.io/selected-node",
    "volume.kubernetes.io/storage-provisioner", "volume.beta.kubernetes.io/storage-provisioner",
    "kubernetes.io/service-account.uid", "endpoints.kubernetes.io/last-change-trigger-time",
    FormerManagers.key,
  ]
  private static let jobLabels: [String] = ["controller-uid", "job-name"].flatMap { [$0, "batch.kubernetes.io/" + $0] }

  /// Without the copy of the manifest that `kubectl apply` keeps in an annotation.
  var withoutLastApplied: Value { removingAnnotations(["kubectl.kubernetes.io/last-applied-configuration"]) }

  private func removingAnnotations(_ names: [String]) -> Value {
    var object: Value = self
    for name in names { object["metadata"]["annotations"].remove(name) }
    if object["metadata"]["annotations"].isEmpty { object["metadata"].remove("annotations") }
    return object
  }

  /// The object without its status and without what the cluster has assigned to it: UIDs, owners, addresses, a node.
  var manifest: Value {
    var result: Value = ["apiVersion": self["apiVersion"], "kind": self["kind"]]
    for key in ["name", "namespace", "labels", "annotations"] { result["metadata"][key] = self["metadata"][key] }
    for member in members where !["apiVersion", "kind", "metadata", "status"].contains(member.key) {
      result[member.key] = member.value
    }
    if isKind("Namespace") {
      result.remove("spec")
    } else if isKind("Service") {
      result["spec"] = serviceSpec
    } else if isKind("Pod") {
      result["spec"] = podSpec
    } else if isKind("Job", in: "batch"), self["spec"]["manualSelector"] != true {
      result["spec"].remove("selector")
      for label in Self.jobLabels {
        result["spec"]["template"]["metadata"]["labels"].remove(label)
        result["metadata"]["labels"].remove(label)
      }
    } else if isKind("Secret"), self["type"] == "kubernetes.io/service-account-token" {
      // The token names the former service account's UID. The controller issues a new one.
      result.remove("data")
    } else if isKind("PersistentVolume") {
      for key in ["uid", "resourceVersion"] { result["spec"]["claimRef"].remove(key) }
    }
    return result.withoutLastApplied.removingAnnotations(Self.controllerAnnotations)
  }

  /// The manifest, with the annotation from which the API server restores who manages its fields.
  var manifestWithManagers: Value {
    var result: Value = manifest
    result["metadata"]["annotations"][FormerManagers.key] = FormerManagers.annotation(for: self)
    return result
  }

  /// Whether a client has set a field. No manager owns what the API server has allocated.
  ///
  /// - Parameter path: the keys in `fieldsV1`.
  private func isChosen(_ path: String...) -> Bool {
    self["metadata"]["managedFields"].elements.contains { $0["fieldsV1"].find(path: path) != nil }
  }

  private var serviceSpec: Value {
    var spec: Value = self["spec"]
    if spec["clusterIP"] != "None", !isChosen("f:spec", "f:clusterIP"), !isChosen("f:spec", "f:clusterIPs") {
      for key in ["clusterIP", "clusterIPs"] { spec.remove(key) }
    }
    if !isChosen("f:spec", "f:healthCheckNodePort") { spec.remove("healthCheckNodePort") }
    for (index, port) in spec["ports"].elements.enumerated() {
      let key: Value = ["port": port["port"], "protocol": port["protocol"]]
      if !isChosen("f:spec", "f:ports", "k:" + key.jsonString, "f:nodePort") { spec["ports"][index].remove("nodePort") }
    }
    return spec
  }

  /// Without what admission and the scheduler add.
  private var podSpec: Value {
    func withoutToken(_ list: Value) -> Value {
      let rest: [Value] = list.elements.filter { $0["name"].string?.hasPrefix("kube-api-access-") != true }
      return rest.isEmpty ? .null : .array(rest)
    }
    var spec: Value = self["spec"]
    if !isChosen("f:spec", "f:nodeName") { spec.remove("nodeName") }
    for key in ["ephemeralContainers", "priority", "preemptionPolicy", "overhead"] { spec.remove(key) }
    spec["volumes"] = withoutToken(spec["volumes"])
    for list in ["initContainers", "containers"] {
      for (index, container) in spec[list].elements.enumerated() {
        spec[list][index]["volumeMounts"] = withoutToken(container["volumeMounts"])
      }
    }
    return spec
  }
}
