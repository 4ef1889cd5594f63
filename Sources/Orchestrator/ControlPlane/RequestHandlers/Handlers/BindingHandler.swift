import HTTPServer
import KubeAPI
import KubeSchema
import Primitives

/// The subresource `pods/binding`, and the resource `bindings`.
///
/// A binding sets `spec.nodeName`, which no update may change. So it skips the steps of an update and stores the pod
/// itself.
struct BindingHandler: Sendable {
  let reader: ObjectReader
  let writer: StoreWriter
  let pipeline: WritePipeline
  let plugins: Admission
  let dynamicAdmission: DynamicAdmission
  let environment: ServerEnvironment

  private static let resource = GroupResource(group: "", resource: "pods/binding")

  /// Records a scheduler's decision by assigning a pod to a node. A pod can be bound only once.
  func bind(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let options = try WriteOptions(call.request, kind: "CreateOptions")
    let answers = try Answers(call.request, now: environment.now, allowsForms: false)
    let kind = GroupVersionKind(group: "", version: "v1", kind: "Binding")
    let version: KubernetesVersion = call.resource.version
    var sent: Value = try RequestBody.value(of: call.request, kind: kind)
    plugins.addTopologyLabels(of: sent["target"]["name"].string, to: &sent, in: version)
    let binding = try await dynamicAdmission.admit(sent, call, options)
    let labels: Value = version.has(.podTopologyLabelsAdmission) ? binding["metadata"]["labels"] : .null
    if let name = binding["metadata"]["name"].string, name != call.info.name {
      throw .badRequest("name in URL does not match name in Binding object")
    }
    let node = binding["target"]["name"].string ?? ""
    let targetKind = binding["target"]["kind"].string ?? "Node"
    var errors: [FieldError] = []
    if targetKind != "Node" && !targetKind.isEmpty {
      errors.append(
        .notSupported(FieldPath("target.kind"), .string(targetKind), ["Node", "<empty>"]))
    }
    if node.isEmpty { errors.append(.required(FieldPath("target.name"))) }
    for label in labels.members {
      let problems: [String] =
        Names.qualifiedNameProblems(label.key) + Names.labelValueProblems(label.value.string ?? "?")
      errors += problems.map { .invalid(FieldPath("metadata.labels"), Value(label.key), $0) }
    }
    if !errors.isEmpty { throw .invalid(kind, name: call.info.name, errors) }
    let uid = binding["metadata"]["uid"].string ?? ""
    _ = try await pipeline.retryOnConflict(call, options) { old async throws(StatusError) in
      if !uid.isEmpty && uid != old.uid {
        throw .uidPrecondition(uid, failedBy: old, of: call.resource)
      }
      var pod = old.value
      if !pod["metadata"]["deletionTimestamp"].isNull {
        throw .conflict(
          Self.resource, name: old.name,
          why: "pod \(old.name) is being deleted, cannot be assigned to a host")
      }
      let assigned = pod["spec"]["nodeName"].string ?? ""
      if !assigned.isEmpty {
        throw .conflict(
          Self.resource, name: old.name,
          why: "pod \(old.name) is already assigned to node \(quoted(assigned))")
      }
      if PodView(pod).isGated {
        throw .conflict(
          Self.resource, name: old.name,
          why: "pod \(old.name) has non-empty .spec.schedulingGates")
      }
      pod["spec"]["nodeName"] = Value(node)
      for annotation in binding["metadata"]["annotations"].members {
        pod["metadata"]["annotations"][annotation.key] = annotation.value
      }
      for label in labels.members { pod["metadata"]["labels"][label.key] = label.value }
      if version.has(.clearingNominatedNodeNameAfterBinding) { pod["status"].remove("nominatedNodeName") }
      Self.setCondition(
        &pod, type: "PodScheduled", status: "True", now: environment.now())
      guard
        case .done(let bound) = try await writer.put(
          pod, of: call.resource, key: old.key, expected: old.revision, options)
      else { return nil }
      return .stored(bound)
    }
    return answers.created()
  }

  /// A Binding sent by itself, to `bindings`, names the pod in its metadata; otherwise it is the same.
  func bindByName(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let binding = try RequestBody.parse(call.request, kind: call.resource.kind).value
    guard let name = binding["metadata"]["name"].string, !name.isEmpty else {
      throw .invalid(call.resource.kind, name: "", [.required(FieldPath("metadata.name"))])
    }
    guard let pods = reader.scheme().resource(call.resource.groupVersion, "pods") else {
      throw .unknownPath
    }
    var info = call.info
    (info.resource, info.name, info.subresource) = (pods.plural, name, "binding")
    return try await bind(call.redirected(to: info, of: pods))
  }

  private static func setCondition(
    _ pod: inout Value, type: String, status: String, now: Timestamp
  ) {
    var conditions = pod["status"]["conditions"].elements
    let condition: Value = [
      "type": Value(type), "status": Value(status), "lastProbeTime": nil,
      "lastTransitionTime": Value(now.description),
    ]
    if let index = conditions.firstIndex(where: { $0["type"].string == type }) {
      if conditions[index]["status"].string == status { return }
      conditions[index] = condition
    } else {
      conditions.append(condition)
    }
    pod["status"]["conditions"] = .array(conditions)
  }
}
