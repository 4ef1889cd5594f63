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
  private static let kind: GroupVersionKind = GroupVersionKind(group: "", version: "v1", kind: "Binding")

  /// Records a scheduler's decision by assigning a pod to a node. A pod can be bound only once.
  func bind(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    let options = try WriteOptions(call.request, kind: "CreateOptions")
    let answers = try Answers(call.request, now: environment.now, allowsForms: false)
    let version: KubernetesVersion = call.resource.version
    var sent: Value = try RequestBody.value(of: call.request, kind: Self.kind)
    plugins.addTopologyLabels(of: sent["target"]["name"].string, to: &sent, in: version)
    let binding = try await dynamicAdmission.admit(sent, call, options) { (binding) throws(StatusError) in
      try Self.validate(binding, call)
    }
    let target: ResourceCall = call.resource.isPod ? call : try podCall(for: binding, call)
    let labels: Value = version.has(.podTopologyLabelsAdmission) ? binding["metadata"]["labels"] : .null
    let node = binding["target"]["name"].string ?? ""
    let revision: Revision? = try binding.givenRevision()
    let uid = binding["metadata"]["uid"].string ?? ""
    _ = try await pipeline.retryOnConflict(target, options) { old async throws(StatusError) in
      if !uid.isEmpty && uid != old.uid {
        throw .uidPrecondition(uid, failedBy: old, of: target.resource)
      }
      if let revision, revision != old.revision { throw .conflict(target.resource.groupResource, name: old.name) }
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
          pod, of: target.resource, key: old.key, expected: old.revision, options)
      else { return nil }
      return .stored(bound)
    }
    return answers.created()
  }

  private static func validate(_ binding: Value, _ call: ResourceCall) throws(StatusError) {
    let name: String = AnyObjectView(binding).name
    if call.resource.isPod, name != call.info.name {
      throw .badRequest("name in URL does not match name in Binding object")
    }
    let targetKind = binding["target"]["kind"].string ?? "Node"
    var errors: [FieldError] = name.isEmpty ? [.required(FieldPath("metadata.name"))] : []
    if targetKind != "Node" && !targetKind.isEmpty {
      errors.append(
        .notSupported(FieldPath("target.kind"), .string(targetKind), ["Node", "<empty>"]))
    }
    if binding["target"]["name"].isEmpty { errors.append(.required(FieldPath("target.name"))) }
    if call.resource.version.has(.bindingValidation) {
      if let node: String = binding["target"]["name"].string, !node.isEmpty {
        errors += Names.subdomainProblems(node).map { .invalid(FieldPath("target.name"), Value(node), $0) }
      }
      // The pod gets these annotations.
      errors += MetadataValidation.validateAnnotations(
        binding["metadata"]["annotations"], FieldPath("metadata.annotations"))
    }
    for label in binding["metadata"]["labels"].members where call.resource.version.has(.podTopologyLabelsAdmission) {
      let problems: [String] =
        Names.qualifiedNameProblems(label.key) + Names.labelValueProblems(label.value.string ?? "?")
      errors += problems.map { .invalid(FieldPath("metadata.labels"), Value(label.key), $0) }
    }
    if !errors.isEmpty { throw .invalid(kind, name: name, errors) }
  }

  /// A Binding that is sent to `bindings` names the pod in its metadata.
  private func podCall(for binding: Value, _ call: ResourceCall) throws(StatusError) -> ResourceCall {
    guard let pods = reader.scheme().resource(call.resource.groupVersion, "pods") else {
      throw .unknownPath
    }
    var info = call.info
    (info.resource, info.name, info.subresource) = (pods.plural, AnyObjectView(binding).name, "binding")
    return call.redirected(to: info, of: pods)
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
