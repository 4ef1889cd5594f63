import CommonKinds
import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

/// The steps of a create, from JSON to validation. Decoding and defaults change nothing the second time, and a valid
/// object is the same to a client that reads it as protobuf. Admission, a write of the status and tables can use it.
enum ObjectFuzzer: Fuzzer {
  private static let scheme: Scheme = .builtIn(at: .newest)
  private static let now: Timestamp = Timestamp(secondsSinceEpoch: 1)

  static func run(_ bytes: [UInt8]) -> Bool { (try? Value(json: bytes)).map(create) ?? false }

  /// - Returns: whether the object is valid.
  static func create(_ value: Value) -> Bool {
    guard let version = GroupVersion(apiVersion: value["apiVersion"].string ?? ""),
      let resource = scheme.resource(for: GroupVersionKind(version, value["kind"].string ?? "")),
      var object = try? resource.decode(value).value
    else { return false }
    let again = try? resource.decode(object)
    invariant(again?.value == object && again?.unknownFields == [], "decoding twice changes an object")
    resource.applyDefaults(&object)
    var twice = object
    resource.applyDefaults(&twice)
    invariant(twice == object, "defaults change an object the second time")
    let creation = ResourceDefinition.Creation(
      namespace: object["metadata"]["namespace"].string ?? "", uid: "1", now: now,
      random: RandomSource(seed: 1))
    do {
      try resource.prepareForCreate(&object, creation)
      try resource.validate(object)
    } catch {
      return false
    }
    use(object, status: twice["status"], of: resource)
    let copy = ProtobufFuzzer.body(of: object).flatMap { try? ProtobufObject.decode($0) }
    guard let read = copy.map(resource.current) else { invariantFailure("a valid object has no protobuf form") }
    // A definition's schema keeps unknown keywords and 64-bit bounds, which its protobuf form can't hold.
    if resource.kind.kind == "CustomResourceDefinition" { return true }
    invariant(areSame(read, resource.current(object)), "as protobuf \(object) is \(read)")
    return true
  }

  /// Runs the code that calculates with a stored object's numbers, times and quantities.
  private static func use(_ object: Value, status: Value, of resource: ResourceDefinition) {
    _ = (resource.warnings(about: object), QuotaUsage.of(object, resource.groupResource))
    var stored: Value = object
    stored["status"] = status
    resource.prepareForUpdate(&stored, from: object, subresource: "status", now: now)
    if (try? resource.validateUpdate(stored, from: object, subresource: "status")) == nil { stored = object }
    invariant(resource.printer.cells(stored, now).count == resource.printer.columns.count, "a row lacks cells")
    switch resource.kind.kind {
    case "Pod":
      _ = PodSecurityPolicy(labels: ["pod-security.kubernetes.io/enforce": "restricted"]).enforced.violations(
        by: object)
    case "LimitRange":
      var limited: Value = (try? Value(json: pod)) ?? nil
      LimitRanges([object]).complete(&limited)
      _ = LimitRanges([object]).refusal(of: PodView(limited))
    case "CustomResourceDefinition":
      for custom in CustomResource.resources(of: object) {
        var instance: Value = ["metadata": ["name": "a"], "spec": ["n": .integer(.min), "l": ["a", "a"]]]
        custom.applyDefaults(&instance)
        _ = (try? custom.validate(instance), custom.printer.cells(instance, now))
      }
    default: break
    }
  }

  /// Equal, except for the unused bits at the end of base64, and for empty lists, which protobuf can't express.
  private static func areSame(_ a: Value, _ b: Value) -> Bool {
    switch (a, b) {
    case (.string(let a), .string(let b)): a == b || Base64.decode(a).map { $0 == Base64.decode(b) } ?? false
    case (.array(let a), .array(let b)): a.elementsEqual(b, by: areSame)
    case (.object, .object):
      (a.members + b.members.filter { !a.has($0.key) }).allSatisfy { areSame(a[$0.key], b[$0.key]) }
    case (.null, .array(let items)): items.isEmpty
    default: a == b
    }
  }

  static let pod: String = """
    {"apiVersion":"v1","kind":"Pod","metadata":{"generateName":"web-","namespace":"a","labels":{"app":"web"},\
    "finalizers":["a/b","a/c"]},"spec":{"terminationGracePeriodSeconds":30,"securityContext":{"runAsUser":1000},\
    "containers":[{"name":"a","image":"busybox:1","env":[{"name":"A","value":"1"}],\
    "ports":[{"name":"http","containerPort":80}],"resources":{"limits":{"cpu":"500m","memory":"1Gi"}},\
    "livenessProbe":{"httpGet":{"path":"/","port":"http"},"periodSeconds":5},\
    "volumeMounts":[{"name":"v","mountPath":"/v"}]},{"name":"b","image":"b"}],\
    "volumes":[{"name":"v","configMap":{"name":"c","defaultMode":420}}],\
    "tolerations":[{"key":"k","operator":"Exists","effect":"NoExecute","tolerationSeconds":60}]}}
    """

  private static func template(restartPolicy: String) -> String {
    """
    "template":{"metadata":{"labels":{"a":"b"}},\
    "spec":{"restartPolicy":"\(restartPolicy)","containers":[{"name":"a","image":"a"}]}}
    """
  }

  private static func object(_ apiVersion: String, _ kind: String, _ members: String) -> String {
    #"{"apiVersion":"\#(apiVersion)","kind":"\#(kind)","metadata":{"name":"a","namespace":"a"},\#(members)}"#
  }

  static let seeds: [[UInt8]] = [
    pod,
    object(
      "apps/v1", "Deployment",
      """
      "spec":{"replicas":3,"minReadySeconds":1,"selector":{"matchLabels":{"a":"b"}},\
      "strategy":{"rollingUpdate":{"maxSurge":"25%","maxUnavailable":1}},\(template(restartPolicy: "Always"))}
      """),
    object(
      "batch/v1", "CronJob",
      """
      "spec":{"schedule":"*/5 1-3 * jan mon","startingDeadlineSeconds":10,"jobTemplate":{"spec":{"completions":4,\
      "parallelism":2,"completionMode":"Indexed",\(template(restartPolicy: "Never"))}}}
      """),
    object(
      "v1", "Service",
      """
      "spec":{"type":"NodePort","clusterIP":"10.96.0.7","selector":{"a":"b"},\
      "ports":[{"port":80,"targetPort":8080,"nodePort":30080}]}
      """),
    object("v1", "Secret", #""type":"Opaque","data":{"a":"YQ==","b":""},"stringData":{"c":"d"}"#),
    object(
      "networking.k8s.io/v1", "NetworkPolicy",
      """
      "spec":{"podSelector":{},"ingress":[{"from":[{"ipBlock":{"cidr":"10.0.0.0/8","except":["10.1.0.0/16"]}}],\
      "ports":[{"port":80,"endPort":90}]}]}
      """),
    object(
      "coordination.k8s.io/v1", "Lease",
      #""spec":{"leaseDurationSeconds":15,"renewTime":"2026-01-02T03:04:05.000006Z"}"#),
    """
    {"apiVersion":"apiextensions.k8s.io/v1","kind":"CustomResourceDefinition","metadata":{"name":"as.example.com"},\
    "spec":{"group":"example.com","scope":"Cluster","names":{"plural":"as","kind":"A"},"versions":[{"name":"v1",\
    "served":true,"storage":true,"schema":{"openAPIV3Schema":{"type":"object","properties":{"spec":{"type":"object",\
    "properties":{"n":{"type":"integer","maximum":5,"multipleOf":2,"default":2},\
    "l":{"type":"array","maxItems":3,"items":{"type":"string","maxLength":9,"pattern":"^a+$"}}},\
    "x-kubernetes-validations":[{"rule":"self.n > 1"}]}}}}}]}}
    """,
  ].bytes
}

/// A decoded Kubernetes protobuf message is a valid JSON value, doesn't change on further round trips, and goes through
/// the steps of a create.
enum ProtobufFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    guard let value = try? ProtobufObject.decode(bytes) else { return false }
    // The server refuses deeper objects before it writes them.
    guard let json = value.json(nestedAtMost: Value.Limits.objectDepth) else { return true }
    invariant((try? Value(json: json)) == value, "a message reads as something that JSON can't hold")
    // The first round trip may drop what the schema doesn't allow, such as a year beyond 9999.
    if let written = body(of: value) {
      guard let once = try? ProtobufObject.decode(written) else { invariantFailure("a written message is refused") }
      let twice = body(of: once).flatMap { try? ProtobufObject.decode($0) }
      invariant(twice == once, "a message changes with each round trip")
    }
    _ = ObjectFuzzer.create(value)
    return true
  }

  static func body(of object: Value) -> [UInt8]? {
    ProtobufForm(of: object).map { $0.body($0.message(json: object.json)) }
  }

  static let seeds: [[UInt8]] = ObjectFuzzer.seeds.map { (try? Value(json: $0)).flatMap(body) ?? [] }
}

/// Patches of a pod. A JSON patch does the same in two halves; a merge patch does nothing the second time; a strategic one
/// leaves alone what it doesn't name. All results are JSON that the server can read again.
enum PatchFuzzer: Fuzzer {
  private static let pod: Value = (try? Value(json: ObjectFuzzer.pod)) ?? nil

  static func run(_ bytes: [UInt8]) -> Bool {
    guard let patch = try? Value(json: bytes), let result = patch.object == nil ? apply(patch) : merge(patch) else {
      return false
    }
    invariant((try? Value(json: result.json)) == result, "a patch makes what can't be read again")
    return true
  }

  private static func apply(_ patch: Value) -> Value? {
    guard let result = try? JSONPatch.apply(patch, to: pod) else { return nil }
    let (operations, half) = (patch.elements, patch.elements.count / 2)
    let first = try? JSONPatch.apply(.array(Array(operations[..<half])), to: pod)
    let second = first.flatMap { try? JSONPatch.apply(.array(Array(operations[half...])), to: $0) }
    invariant(second == result, "a JSON patch does something else in two halves")
    return result
  }

  private static func merge(_ patch: Value) -> Value? {
    guard let merged = try? MergePatch.apply(patch, to: pod),
      let schema = SchemaCatalog.kubernetes.schema(for: GroupVersionKind(group: "", version: "v1", kind: "Pod"))
    else { invariantFailure("a merge patch is refused") }
    invariant((try? MergePatch.apply(patch, to: merged)) == merged, "a merge patch does more the second time")
    guard let result = try? StrategicMergePatch.apply(patch, to: pod, schema: schema) else { return nil }
    if patch.members.contains(where: { $0.key.hasPrefix("$") }) { return result }
    for member in pod.members where !patch.has(member.key) {
      invariant(result[member.key] == member.value, "a patch changes \(member.key) without naming it")
    }
    return result
  }

  static let seeds: [[UInt8]] = [
    """
    [{"op":"test","path":"/kind","value":"Pod"},{"op":"add","path":"/spec/containers/-","value":{"name":"c"}},\
    {"op":"copy","from":"/spec/containers/0","path":"/spec/containers/1/a~1b"},\
    {"op":"move","from":"/metadata/labels","path":"/spec/nodeSelector"},{"op":"remove","path":"/spec/volumes/-1"},\
    {"op":"replace","path":"/spec/containers/0/image","value":[1,null]}]
    """,
    #"{"metadata":{"labels":{"app":null,"a":"b"},"$deleteFromPrimitiveList/finalizers":["a/b"],"finalizers":["a/d"]}}"#,
    """
    {"spec":{"$setElementOrder/containers":[{"name":"c"},{"name":"a"}],"containers":[{"name":"c","image":"c"},\
    {"name":"b","$patch":"delete"},{"name":"a","ports":[{"containerPort":80,"name":null}]}],\
    "volumes":[{"name":"v","$retainKeys":["name","emptyDir"],"emptyDir":{}}],"securityContext":{"$patch":"replace"}}}
    """,
  ].bytes
}
