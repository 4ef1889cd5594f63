import KubeAPI

/// Fields behind feature gates that are off by default in Kubernetes 1.34.
///
/// They are in the schema, so a manifest that has them passes strict validation. A write then drops them, unless the
/// stored object already uses them: it may come from a kube-apiserver with the gate on.
///
/// A StatefulSet's `maxUnavailable` is gated too, but stays: the controller here acts on it.
/// Source: Kubernetes, "Feature Gates".
enum GatedFields {
  /// The members to follow, in turn; `*` is every element of a list.
  private typealias Path = ArraySlice<String>

  private struct Gates: Sendable {
    var fields: [Path] = []
    /// Where the kind has a pod's specification.
    var podSpec: Path?
  }

  private static func paths(_ text: String) -> [Path] {
    text.split(whereSeparator: \.isWhitespace).map { $0.split(separator: ".").map(String.init)[...] }
  }

  private static let byKind: [String: Gates] = {
    let fields = [
      "Deployment": "status.terminatingReplicas", "ReplicaSet": "status.terminatingReplicas",
      "HorizontalPodAutoscaler": "spec.behavior.scaleUp.tolerance spec.behavior.scaleDown.tolerance",
      "CSIDriver": "spec.nodeAllocatableUpdatePeriodSeconds", "Lease": "spec.strategy spec.preferredHolder",
      "VolumeAttachment": "status.attachError.errorCode status.detachError.errorCode",
      "DeviceClass": "spec.extendedResourceName", "ResourceClaim": claim("spec") + " status.devices.*.shareID",
      "ResourceClaimTemplate": claim("spec.spec"),
      "ResourceSlice": "spec.perDeviceNodeSelection spec.sharedCounters "
        + [
          "taints", "consumesCounters", "nodeName", "nodeSelector", "allNodes", "bindsToNode", "bindingConditions",
          "bindingFailureConditions", "allowMultipleAllocations",
        ].map { "spec.devices.*.\($0)" }.joined(separator: " "),
    ]
    var gates = fields.mapValues { Gates(fields: paths($0)) }
    var specs = ["Pod": "spec", "PodTemplate": "template.spec", "CronJob": "spec.jobTemplate.spec.template.spec"]
    for kind in ["Deployment", "ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job"] {
      specs[kind] = "spec.template.spec"
    }
    for (kind, path) in specs { gates[kind, default: Gates()].podSpec = paths(path)[0] }
    return gates
  }()

  private static func claim(_ spec: String) -> String {
    ["requests.*.exactly.capacity", "requests.*.firstAvailable.*.capacity", "constraints.*.distinctAttribute"]
      .map { "\(spec).devices.\($0)" }.joined(separator: " ")
  }

  private static let containerLists = ["containers", "initContainers", "ephemeralContainers"]
  private static let ofPod = paths(
    "hostnameOverride volumes.*.projected.sources.*.clusterTrustBundle volumes.*.projected.sources.*.podCertificate")
  private static let stopSignal: Path = ["*", "lifecycle", "stopSignal"]
  private static let ofContainers = paths("*.env.*.valueFrom.fileKeyRef *.restartPolicyRules")

  /// - Parameters:
  ///   - old: null for a new object.
  ///   - kind: a built-in one.
  static func drop(from object: inout Value, old: Value, kind: String) {
    guard let gates = byKind[kind] else { return }
    drop(gates.fields, from: &object, old: old)
    guard let path = gates.podSpec, let spec = object.find(path: path) else { return }
    let before = old.find(path: path) ?? .null
    // Most updates leave it alone.
    if spec == before { return }
    update(path, in: &object) { drop(fromPod: &$0, old: before) }
  }

  private static func drop(fromPod spec: inout Value, old: Value) {
    drop(ofPod, from: &spec, old: old)
    for list in containerLists where spec.has(list) {
      if has(stopSignal, spec[list]), !has(stopSignal, old[list]) { dropStopSignals(from: &spec[list], old: old[list]) }
      drop(ofContainers, from: &spec[list], old: old[list])
    }
    // Of containers' own restart policies only that of sidecars is not gated.
    for list in ["containers", "initContainers"] {
      func isGated(_ container: Value) -> Bool {
        container.has("restartPolicy") && (list == "containers" || container["restartPolicy"] != "Always")
      }
      for index in spec[list].elements.indices
      where isGated(spec[list][index]) && !old[list].elements.contains(where: isGated) {
        spec[list][index].remove("restartPolicy")
      }
    }
    let images: Path = ["volumes", "*", "image"]
    guard has(images, spec), !has(images, old) else { return }
    let names = Set(spec["volumes"].elements.filter { $0.has("image") }.compactMap { $0["name"].string })
    func remove(_ list: inout Value) {
      let rest = list.elements.filter { !names.contains($0["name"].string ?? "") }
      list = rest.isEmpty ? .null : .array(rest)
    }
    remove(&spec["volumes"])
    for list in containerLists { update([list, "*", "volumeMounts"], in: &spec, remove) }
  }

  /// A `lifecycle` that held nothing else goes too, unless an earlier release stored it empty: a pod's can't change.
  private static func dropStopSignals(from containers: inout Value, old: Value) {
    for index in containers.elements.indices where containers[index]["lifecycle"].has("stopSignal") {
      containers[index]["lifecycle"].remove("stopSignal")
      if containers[index]["lifecycle"].isEmpty, old[index]["lifecycle"] != [:] {
        containers[index].remove("lifecycle")
      }
    }
  }

  private static func drop(_ paths: [Path], from value: inout Value, old: Value) {
    for path in paths where has(path, value) && !has(path, old) { update(path, in: &value) { $0 = .null } }
  }

  private static func has(_ path: Path, _ value: Value) -> Bool {
    guard let step = path.first else { return true }
    if step == "*" { return value.elements.contains { has(path.dropFirst(), $0) } }
    return value.find(step).map { has(path.dropFirst(), $0) } ?? false
  }

  /// Changes the values that are there at the end of a path.
  private static func update(_ path: Path, in value: inout Value, _ change: (inout Value) -> Void) {
    guard let step = path.first else { return change(&value) }
    if step == "*" {
      for index in value.elements.indices { update(path.dropFirst(), in: &value[index], change) }
    } else if value.has(step) {
      update(path.dropFirst(), in: &value[step], change)
    }
  }
}
