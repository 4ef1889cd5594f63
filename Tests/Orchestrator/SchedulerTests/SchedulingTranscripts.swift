import KubeAPI
import KubeClient
import KubeYAML
import TestKit
import Testing

@testable import Scheduler

/// Scheduling decisions as transcripts. The language:
///
/// - `node NAME cpu=2 memory=4Gi pods=10 label=zone=a taint=key=value:NoSchedule cordoned`
///   adds a node or changes it; `remove-node NAME` removes it.
/// - `schedule NAME cpu=500m memory=1Gi selector=zone=a affinity="zone In a,b" node=NAME port=80/UDP`
///   `address=10.0.0.1 init-cpu=1 sidecar-cpu=1 toleration=key=value:NoSchedule` decides for a pod, prints
///   every node's verdict and the outcome, and counts the pod where it goes.
///   `owner=ReplicaSet/web` names its controller.
///   Its labels, priority and pod affinity terms can stand as JSON in its input: `{"labels", "spec"}`.
///   Shorter: `app=web priority=1 image=NAME started=SECONDS volume=CLAIM deleting`, and `avoid=`, `near=`, `spread=` or
///   `soft-spread=` with `APP:TOPOLOGY-KEY`.
/// - `try NAME ...` decides without counting the pod; `run NAME node=NODE ...` counts a pod without a decision.
/// - `given` takes commands that print nothing, one on each line. `reset` empties the cluster.
/// - `version 1.34` chooses the scores. `service APP` adds a Service, and `controller APP` gives owners a selector.
///   A node takes `image=NAME=MIB`, and `zone=ZONE` for the standard labels of host and zone.
/// - `preempt NAME ...` prints which pods would make room, and for that `budget app=web allowed=1` protects all but
///   one. A budget as JSON replaces all others.
/// - `nominate NAME NODE ...` keeps room on a node.
/// - `explain NAME ...` prints what `martlet explain` prints, and counts the pod nowhere.
/// - `storage` gives claims, volumes and classes as JSON: `{"claims": [], "volumes": [], "classes": []}`, and the
///   kinds of CSI under their plurals.
/// - `class NAME`, `slice NAME node=NODE pool=POOL generation=1 of=1 devices=COUNT` and `claim NAME` take a spec as YAML.
///   A pod uses them by `claim=NAME`. `written POD` carries out and prints its plan; `free CLAIM` deallocates.
///   `rule NAME` takes the spec of a DeviceTaintRule; with `deleted` it removes the rule.
/// - `finish NAME` takes a pod away; `show` prints what each node carries.
@Suite("Scheduling")
struct SchedulingTranscripts {
  @Test(arguments: GoldenRunner().files)
  func transcript(file: String) throws {
    var world = World()
    try GoldenRunner().run(file) { try world.perform($0) }
  }
}

private struct World {
  var snapshot = ClusterSnapshot()
  var budgets: [Value] = []
  var inventory = DeviceInventory()
  var services: [Value] = []
  var controller: Value?

  mutating func perform(_ command: GoldenCommand) throws -> String {
    let name = command.arguments.first ?? ""
    switch command.name {
    case "node":
      snapshot.set(node: NodeView(Self.node(command)))
      return ""
    case "given":
      return try command.input.split(separator: "\n").map { try perform(GoldenCommand(text: String($0))) }.joined()
    case "reset":
      self = World()
      return ""
    case "version":
      snapshot.version = try #require(KubernetesVersion(name))
      return ""
    case "service":
      services.append(["spec": ["selector": ["app": Value(name)]]])
      return ""
    case "controller":
      controller = ["spec": ["selector": ["matchLabels": ["app": Value(name)]]]]
      return ""
    case "run":
      let pod = PodView(CachedPod.trim(try Self.wholePod(command)))
      snapshot.place(pod, on: pod.nodeName)
      return ""
    case "try":
      var copy = self
      return copy.schedule(PodView(CachedPod.trim(try Self.wholePod(command))))
    case "remove-node":
      snapshot.remove(node: name)
      return ""
    case "storage":
      let input = try Value(json: Array(command.input.utf8))
      snapshot.storage = PodStorage(
        claims: input["claims"].elements.map(VolumeClaimView.init),
        volumes: input["volumes"].elements.map(VolumeView.init),
        classes: input["classes"].elements.map(StorageClassView.init))
      var lists: [ResourceType: [Value]] = [
        .volumeClaims: input["claims"].elements, .volumes: input["volumes"].elements,
        .storageClasses: input["classes"].elements,
      ]
      for type in StorageCatalog.types where lists[type] == nil { lists[type] = input[type.plural].elements }
      snapshot.storage.catalog = StorageCatalog(lists)
      return ""
    case "class", "slice", "rule", "claim", "free", "written": return try performOnDevices(command, name)
    case "finish":
      inventory.assume(nil, for: PodView(["metadata": ["uid": Value(name)]]))
      snapshot.remove(pod: name)
      return ""
    case "schedule":
      return schedule(PodView(try Self.wholePod(command)))
    case "explain":
      let pod = PodView(try Self.wholePod(command))
      snapshot.devices = DynamicResources(pod, inventory, version: .newest)
      let explanation = Explanation(pod, snapshot, budgets: budgets)
      let decision = ScheduleResult.decide(pod, snapshot)
      guard explanation.outcome == decision.outcome else {
        throw GoldenError(message: "the explanation tells of another decision")
      }
      return explanation.text
    case "budget" where !command.input.isEmpty:
      budgets = [try Value(json: Array(command.input.utf8))]
      return ""
    case "budget":
      let parts = name.split(separator: "=").map(String.init)
      budgets.append([
        "spec": ["selector": ["matchLabels": [parts[0]: Value(parts[1])]]],
        "status": ["disruptionsAllowed": Value(Int64(command.value("allowed") ?? "") ?? 0)],
      ])
      return ""
    case "nominate":
      snapshot.nominate(PodView(try Self.wholePod(command)), for: command.arguments[1])
      return ""
    case "preempt":
      guard
        let plan = Preemption.decide(
          PodView(try Self.wholePod(command)), snapshot, budgets: budgets)
      else { return "nobody" }
      return "on \(plan.node): " + plan.victims.map(\.name).joined(separator: " ")
    case "show":
      return snapshot.nodes.map { node in
        let amounts = node.requested.amounts.filter { !$0.amount.isZero }
          .map { "\($0.name)=\($0.amount)" }.sorted()
        return ([node.name + ":"] + amounts + node.pods.keys.sorted()).joined(separator: " ")
      }.joined(separator: "\n")
    default:
      throw GoldenError(message: "unknown command \(command.name)")
    }
  }

  private mutating func performOnDevices(_ command: GoldenCommand, _ name: String) throws -> String {
    var object: Value = ["metadata": ["name": Value(name), "uid": Value(name)]]
    var spec = command.input.isEmpty ? [:] : try YAML.parse(Array(command.input.utf8))
    func number(_ key: String) -> Int? { command.value(key).flatMap { Int($0) } }
    switch command.name {
    case "class":
      object["spec"] = spec
      inventory.update(.deviceClasses, object)
    case "slice":
      (spec["driver"], spec["nodeName"]) = ("gpu.test", Value(command.value("node")))
      spec["pool"] = [
        "name": Value(command.value("pool") ?? name), "generation": Value(number("generation") ?? 1),
        "resourceSliceCount": Value(number("of") ?? 1),
      ]
      for index in 0..<(number("devices") ?? 0) {
        spec["devices"].append(["name": Value("d\(index)"), "attributes": ["index": ["int": Value(index)]]])
      }
      object["spec"] = spec
      inventory.update(.resourceSlices, object, isDeleted: command.has("deleted"))
    case "rule":
      object["spec"] = spec
      inventory.update(.deviceTaintRules, object, isDeleted: command.has("deleted"))
    case "claim":
      object["spec"]["devices"] = spec
      inventory.update(.resourceClaims, object)
    case "free":
      object["spec"] = try #require(inventory.claims[ObjectKey(object)]).object["spec"]
      inventory.update(.resourceClaims, object)
    default:
      let claims = try #require(inventory.plans[name]).toAllocate
      for claim in claims { inventory.update(.resourceClaims, claim.object) }
      inventory.assume(nil, for: PodView(object))
      return claims.map(\.allocation.jsonString).joined(separator: "\n")
    }
    return ""
  }

  private mutating func schedule(_ pod: PodView) -> String {
    snapshot.spreadGroup = SpreadGroup(pod, services: services, controller: pod.controller == nil ? .none : controller)
    defer { snapshot.spreadGroup = nil }
    snapshot.devices = DynamicResources(pod, inventory, version: .newest)
    let decision = ScheduleResult.decide(pod, snapshot)
    var lines = decision.statuses.map { verdict in
      "  \(verdict.node): "
        + (verdict.reasons.isEmpty
          ? "score \(verdict.score)" : verdict.reasons.joined(separator: "; "))
    }
    switch decision.outcome {
    case .bind(let node):
      snapshot.place(pod, on: node)
      lines.append("\(pod.name) -> \(node)")
      snapshot.assume(volumes: decision.volumes, for: pod)
      lines += decision.volumes.map { "  \($0.key) gets \($0.value)" }.sorted()
      guard let plan = snapshot.takeDevicePlan(on: node) else { break }
      inventory.assume(plan, for: pod)
      lines += (plan.toReserve + plan.toAllocate).map { claim in
        claim.results.reduce("  \(claim.name):") { "\($0) \($1["request"].string ?? "")=\(DeviceID($1).device)" }
      }
      lines += plan.extendedStatus["requestMappings"].elements.map {
        "  \($0["containerName"]) uses \($0["requestName"])"
      }
    case .unschedulable(let message):
      lines.append(message)
      if !decision.statuses.isEmpty { lines.append(Preemption.failureMessage(for: pod, snapshot, after: decision)) }
      if snapshot.devices != nil {
        lines = [message] + snapshot.takeDeviceReleases(after: decision).map { "releases \($0.name)" }
      }
    }
    return lines.joined(separator: "\n")
  }

  // MARK: Objects

  private static func node(_ command: GoldenCommand) -> Value {
    var object: Value = ["metadata": ["name": Value(command.arguments[0])]]
    for resource in ["cpu", "memory", "pods", "example.com/gpu"] {
      if let amount = command.value(resource) {
        object["status"]["allocatable"][resource] = Value(amount)
      }
    }
    for label in values(command, "label") {
      let (key, value) = halves(label, "=")
      object["metadata"]["labels"][key] = Value(value)
    }
    if let zone = command.value("zone") {
      object["metadata"]["labels"][Topology.hostKey] = object["metadata"]["name"]
      object["metadata"]["labels"][Topology.zoneKey] = Value(zone)
    }
    for (name, size) in values(command, "image").map({ halves($0, "=") }) {
      object["status"]["images"].append(["names": [Value(name)], "sizeBytes": Value((Int(size) ?? 0) << 20)])
    }
    for taint in values(command, "taint") { object["spec"]["taints"].append(effect(taint)) }
    object["status"]["declaredFeatures"] = Value(values(command, "feature"))
    if command.has("cordoned") { object["spec"]["unschedulable"] = true }
    return object
  }

  /// A pod with what its input says besides.
  private static func wholePod(_ command: GoldenCommand) throws -> Value {
    var object = pod(command)
    addShorthands(command, to: &object)
    guard !command.input.isEmpty else { return object }
    let more = try Value(json: Array(command.input.utf8))
    if !more["labels"].isNull { object["metadata"]["labels"] = more["labels"] }
    for member in more["spec"].members { object["spec"][member.key] = member.value }
    return object
  }

  private static func addShorthands(_ command: GoldenCommand, to pod: inout Value) {
    for (key, text) in command.arguments.dropFirst().map({ halves($0, "=") }) {
      let (app, topology) = halves(text, ":")
      var term: Value = ["topologyKey": Value(topology)]
      term["labelSelector"]["matchLabels"] = app.isEmpty ? [:] : ["app": Value(app)]
      switch key {
      case "app": pod["metadata"]["labels"]["app"] = Value(text)
      case "deleting": pod["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
      case "priority": pod["spec"]["priority"] = Value(Int(text) ?? 0)
      case "image": pod["spec"]["containers"][0]["image"] = Value(text)
      case "started": pod["status"]["startTime"] = Value(Timestamp(secondsSinceEpoch: Int64(text) ?? 0))
      case "volume": pod["spec"]["volumes"].append(["persistentVolumeClaim": ["claimName": Value(text)]])
      case "avoid": pod["spec"]["affinity"]["podAntiAffinity"][RandomObjects.required].append(term)
      case "near": pod["spec"]["affinity"]["podAffinity"][RandomObjects.required].append(term)
      case "spread", "soft-spread":
        term["whenUnsatisfiable"] = key == "spread" ? "DoNotSchedule" : "ScheduleAnyway"
        term["minDomains"] = command.value("domains").flatMap { Int($0) }.map { Value($0) } ?? .null
        term["nodeTaintsPolicy"] = Value(command.value("taints"))
        pod["spec"]["topologySpreadConstraints"].append(term)
      default: break
      }
    }
  }

  private static func pod(_ command: GoldenCommand) -> Value {
    let name = command.arguments[0]
    var container: Value = ["name": "main"]
    for resource in ["cpu", "memory", "example.com/gpu"] {
      if let amount = command.value(resource) {
        container["resources"]["requests"][resource] = Value(amount)
      }
    }
    for port in values(command, "port") {
      let (number, proto) = halves(port, "/")
      var entry: Value = ["hostPort": Value(Int64(number) ?? 0)]
      if !proto.isEmpty { entry["protocol"] = Value(proto) }
      if let address = command.value("address") { entry["hostIP"] = Value(address) }
      container["ports"].append(entry)
    }
    var object: Value = [
      "metadata": ["name": Value(name), "uid": Value(name)], "spec": ["containers": [container]],
    ]
    for claim in values(command, "claim") {
      object["spec"]["resourceClaims"].append(["name": Value(claim), "resourceClaimName": Value(claim)])
    }
    if let owner = command.value("owner") {
      let (kind, name) = halves(owner, "/")
      object["metadata"]["ownerReferences"] = [
        ["kind": Value(kind), "name": Value(name), "uid": Value(name), "controller": true]
      ]
    }
    for (key, policy) in [("init-cpu", nil), ("sidecar-cpu", "Always")] as [(String, String?)] {
      if let amount = command.value(key) {
        object["spec"]["initContainers"].append([
          "name": Value(key), "restartPolicy": Value(policy),
          "resources": ["requests": ["cpu": Value(amount)]],
        ])
      }
    }
    for label in values(command, "selector") {
      let (key, value) = halves(label, "=")
      object["spec"]["nodeSelector"][key] = Value(value)
    }
    // Each `affinity` is a term; expressions are parted by semicolons.
    for term in values(command, "affinity") {
      let expressions = term.split(separator: ";").map { text -> Value in
        let words = text.split(separator: " ").map(String.init)
        var expression: Value = ["key": Value(words[0]), "operator": Value(words[1])]
        if words.count > 2 {
          expression["values"] = Value(words[2].split(separator: ",").map(String.init))
        }
        return expression
      }
      let isField = term.hasPrefix("metadata.")
      object["spec"]["affinity"]["nodeAffinity"][
        "requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"].append([
          isField ? "matchFields" : "matchExpressions": .array(expressions)
        ])
    }
    for toleration in values(command, "toleration") {
      var value = effect(toleration)
      if value["value"].isNull { value["operator"] = "Exists" }
      if value["effect"] == "*" { value.remove("effect") }
      object["spec"]["tolerations"].append(value)
    }
    if let node = command.value("node") { object["spec"]["nodeName"] = Value(node) }
    return object
  }

  /// `key=value:Effect`.
  private static func effect(_ text: String) -> Value {
    let (rest, effect) = halves(text, ":")
    let (key, value) = halves(rest, "=")
    return [
      "key": Value(key), "value": value.isEmpty ? nil : Value(value), "effect": Value(effect),
    ]
  }

  private static func values(_ command: GoldenCommand, _ key: String) -> [String] {
    command.arguments.filter { $0.hasPrefix(key + "=") }.map { String($0.dropFirst(key.count + 1)) }
  }

  private static func halves(_ text: String, _ separator: Character) -> (String, String) {
    guard
      let index = text.lastIndex(of: separator).map({
        separator == "=" ? text.firstIndex(of: "=")! : $0
      })
    else { return (text, "") }
    return (String(text[..<index]), String(text[text.index(after: index)...]))
  }
}
