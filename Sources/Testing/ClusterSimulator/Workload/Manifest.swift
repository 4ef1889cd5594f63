import KubeAPI
import KubeClient

/// The objects that simulated users hand in.
enum Manifest {
  static let widgets: ResourceType = ResourceType(
    GroupVersionKind(group: "example.com", version: "v1", kind: "Widget"), plural: "widgets", isNamespaced: true)
  /// The first has the quota, and the second is deleted and recreated.
  static let namespaces: [String] = ["default", "team"]
  /// How many large pods the quota allows.
  static let largePods: Int = 4
  static let userTaint: String = "example.com/reserved"
  /// The label by which some pods select nodes.
  static let pool: Value = ["pool": "chosen"]
  private static let priorityClasses: ResourceType = ResourceType(
    GroupVersionKind(group: "scheduling.k8s.io", version: "v1", kind: "PriorityClass"), plural: "priorityclasses",
    isNamespaced: false)

  /// What every run begins with.
  static var fixtures: [(ResourceType, Value)] {
    let schema: Value = ["openAPIV3Schema": ["type": "object", "x-kubernetes-preserve-unknown-fields": true]]
    let definition: Value = [
      "group": "example.com", "scope": "Namespaced", "names": ["kind": "Widget", "plural": "widgets"],
      "versions": [["name": "v1", "served": true, "storage": true, "schema": schema]],
    ]
    return [
      (.customResourceDefinitions, object("widgets.example.com", definition)), (.namespaces, object(namespaces[1])),
      (.storageClasses, StorageClassView.local),
      (.storageClasses, ["metadata": ["name": "disks"], "provisioner": Value(StorageDriver.name)]),
      (.volumes, volume("static", className: "reserved")),
      (.resourceQuotas, object("large", ["hard": ["pods": Value("\(largePods)")], "scopes": ["Terminating"]])),
      (priorityClasses, ["metadata": ["name": "urgent"], "value": 10]),
      (priorityClasses, ["metadata": ["name": "patient"], "value": 20, "preemptionPolicy": "Never"]),
      (widgets, widget("journal")),
    ]
  }

  static func object(_ name: String, _ spec: Value = .null) -> Value {
    var object: Value = ["metadata": ["name": Value(name), "labels": ["app": Value(name)]]]
    object["spec"] = spec
    return object
  }

  static func widget(_ name: String) -> Value {
    var widget: Value = object(name, ["entries": []])
    (widget["apiVersion"], widget["kind"]) = ("example.com/v1", "Widget")
    return widget
  }

  /// Only large pods request memory, so all others fit on any node.
  static func podSpec(ends: Bool = false, memory: String? = nil, mounts: Bool = false) -> Value {
    var container: Value = ["name": ends ? "task" : "app", "image": "app:1", "resources": ["requests": ["cpu": "10m"]]]
    container["resources"]["requests"]["memory"] = Value(memory)
    if mounts { container["volumeMounts"] = [["name": "data", "mountPath": "/data"]] }
    var spec: Value = ["containers": [container], "restartPolicy": ends ? "Never" : "Always"]
    // Signing a token costs more than the rest of a pod's start, so only pods with volumes get one.
    spec["automountServiceAccountToken"] = Value(mounts)
    if memory != nil { spec["activeDeadlineSeconds"] = 10_000_000 }
    return spec
  }

  static func workload(_ name: String, pod: Value = podSpec(), _ fields: Value = [:]) -> Value {
    var spec: Value = fields
    if pod["restartPolicy"] == "Always" { spec["selector"] = ["matchLabels": ["app": Value(name)]] }
    spec["template"] = ["metadata": ["labels": ["app": Value(name)]], "spec": pod]
    return object(name, spec)
  }

  static func claim(_ name: String, className: String) -> Value {
    object(
      name,
      [
        "storageClassName": Value(className), "accessModes": ["ReadWriteOnce"],
        "resources": ["requests": ["storage": "1Gi"]],
      ])
  }

  static func volume(_ name: String, className: String) -> Value {
    object(
      name,
      [
        "storageClassName": Value(className), "accessModes": ["ReadWriteOnce"], "capacity": ["storage": "1Gi"],
        "csi": ["driver": Value(StorageDriver.name), "volumeHandle": Value(name)],
      ])
  }
}
