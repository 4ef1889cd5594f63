import KubeAPI
import KubeKinds
import KubeSchema
import Primitives
import RequestHandlers

/// The priority levels and FlowSchemas that every cluster starts with: the mandatory ones, and the suggested ones here.
///
/// A deleted object is recreated. A modified suggested object is reset, unless its annotation
/// `apf.kubernetes.io/autoupdate-spec` is `false`.
/// Source: Kubernetes, "API Priority and Fairness", "Defaults"; the values are kube-apiserver 1.34's.
enum StandardFlowControl {
  static let levelResource = resource("prioritylevelconfigurations")
  static let schemaResource = resource("flowschemas")

  static let options: WriteOptions = {
    var options = WriteOptions()
    options.fieldManager = "martlet-apiserver"
    return options
  }()

  private static let autoUpdate = "apf.kubernetes.io/autoupdate-spec"

  private static func resource(_ plural: String) -> ResourceDefinition? {
    Scheme.builtIn.resource(GroupResource(group: FlowControl.group, resource: plural))
  }

  /// Creates the missing objects. Of those that have auto-update on, it resets modified ones and removes obsolete ones.
  static func keep(reader: ObjectReader, pipeline: WritePipeline) async throws(StatusError) {
    guard let levelResource, let schemaResource else { return }
    try await reader.waitForCache(.zero)
    let all = [(levelResource, FlowControl.levels, levels), (schemaResource, FlowControl.schemas, schemas)]
    for (resource, mandatory, suggested) in all {
      for (index, wanted) in (mandatory + suggested).enumerated() {
        let key = resource.storageKey(namespace: "", name: wanted["metadata"]["name"].string ?? "")
        do throws(StatusError) {
          guard let old = reader.cache.get(key: key, prefix: resource.storageKeyPrefix()) else {
            _ = try await pipeline.create(wanted, of: resource, namespace: "", options)
            continue
          }
          var object = old.value
          let flag = object["metadata"]["annotations"][autoUpdate]
          let isOurs = flag == "true" || flag != "false" && object["metadata"]["generation"] == 1
          guard index >= mandatory.count, isOurs, object["spec"] != wanted["spec"] else { continue }
          object["spec"] = wanted["spec"]
          _ = try await pipeline.update(old, to: object, of: resource, subresource: "", options)
        } catch  where error.code < 500 {
          // Another server was faster, or a policy refuses it: the server must start all the same.
        }
      }
      let names: Set<String> = Set((mandatory + suggested).map { AnyObjectView($0).name })
      for old in reader.cache.list(prefix: resource.storageKeyPrefix(), namespace: nil).objects
      where !names.contains(old.name) && isLeftByKubernetes(old.value) {
        _ = try await pipeline.remove(old, of: resource, options)
      }
    }
  }

  /// Whether an object is one that kube-apiserver maintained. A user's copy of such an object has the annotation too.
  static func isLeftByKubernetes(_ object: Value) -> Bool {
    object["metadata"]["annotations"][autoUpdate] == "true" && AnyObjectView(object).finalizers.isEmpty
      && object["metadata"]["managedFields"].elements.contains {
        $0["manager"] == "api-priority-and-fairness-config-producer-v1"
      }
  }

  // MARK: The suggested objects

  static var levels: [Value] {
    let table: [(name: String, shares: Int, lendablePercent: Int, queues: Int, handSize: Int)] = [
      ("leader-election", 10, 0, 16, 4), ("node-high", 40, 25, 64, 6), ("system", 30, 33, 64, 6),
      ("workload-high", 40, 50, 128, 6), ("workload-low", 100, 90, 128, 6), ("global-default", 20, 50, 128, 6),
    ]
    return table.map { level in
      object(
        "PriorityLevelConfiguration", level.name,
        """
        {"type":"Limited","limited":{"nominalConcurrencyShares":\(level.shares),
        "lendablePercent":\(level.lendablePercent),"limitResponse":{"type":"Queue",
        "queuing":{"queues":\(level.queues),"handSize":\(level.handSize),"queueLengthLimit":50}}}}
        """)
    }
  }

  static var schemas: [Value] {
    func user(_ name: String) -> String { #"{"kind":"User","user":{"name":"system:\#(name)"}}"# }
    func group(_ name: String) -> String { #"{"kind":"Group","group":{"name":"system:\#(name)"}}"# }
    let system = #"{"kind":"ServiceAccount","serviceAccount":{"namespace":"kube-system","name":"*"}}"#
    let everybody = group("unauthenticated") + "," + group("authenticated")
    let (manager, scheduler) = (user("kube-controller-manager"), user("kube-scheduler"))
    let leases = #""apiGroups":["coordination.k8s.io"],"resources":["leases"],"namespaces":["*"]"#
    let probes = #""nonResourceRules":[{"verbs":["get"],"nonResourceURLs":["/healthz","/readyz","/livez"]}]"#
    let elections = #""resourceRules":[{"verbs":["get","create","update"],\#(leases)}]"#
    let heartbeats = """
      "resourceRules":[{"verbs":["*"],"apiGroups":[""],"resources":["nodes","nodes/status"],"clusterScope":true,
      "namespaces":["*"]},{"verbs":["*"],\(leases)}]
      """
    let all = """
      "resourceRules":[{"verbs":["*"],"apiGroups":["*"],"resources":["*"],"clusterScope":true,"namespaces":["*"]}],
      "nonResourceRules":[{"verbs":["*"],"nonResourceURLs":["*"]}]
      """
    let table: [(name: String, level: String, precedence: Int, flows: String, subjects: String, rules: String)] = [
      ("probes", "exempt", 2, "", everybody, probes),
      ("system-leader-election", "leader-election", 100, "ByUser", "\(manager),\(scheduler),\(system)", elections),
      ("system-node-high", "node-high", 400, "ByUser", group("nodes"), heartbeats),
      ("system-nodes", "system", 500, "ByUser", group("nodes"), all),
      ("kube-controller-manager", "workload-high", 800, "ByNamespace", manager, all),
      ("kube-scheduler", "workload-high", 800, "ByNamespace", scheduler, all),
      ("kube-system-service-accounts", "workload-high", 900, "ByNamespace", system, all),
      ("service-accounts", "workload-low", 9_000, "ByUser", group("serviceaccounts"), all),
      ("global-default", "global-default", 9_900, "ByUser", everybody, all),
    ]
    return table.map { schema in
      let flows = schema.flows.isEmpty ? "" : #""distinguisherMethod":{"type":"\#(schema.flows)"},"#
      return object(
        "FlowSchema", schema.name,
        """
        {"priorityLevelConfiguration":{"name":"\(schema.level)"},"matchingPrecedence":\(schema.precedence),\(flows)
        "rules":[{"subjects":[\(schema.subjects)],\(schema.rules)}]}
        """)
    }
  }

  private static func object(_ kind: String, _ name: String, _ spec: String) -> Value {
    [
      "kind": Value(kind), "apiVersion": Value("\(FlowControl.group)/v1"),
      "metadata": ["name": Value(name), "annotations": [autoUpdate: "true"]],
      "spec": (try? Value(json: spec)) ?? .null,
    ]
  }
}
