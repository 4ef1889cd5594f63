import HTTPServer
import KubeAPI
import KubeSchema
import Primitives

/// The subresource `pods/eviction`.
struct EvictionHandler: Sendable {
  enum Limits {
    /// Evictions in a budget's status that its controller has not confirmed yet. As in Kubernetes.
    static let disruptedPods: Int = 2_000
  }

  let reader: ObjectReader
  let lister: ObjectLister
  let pipeline: WritePipeline
  let deleter: ObjectDeleter
  let dynamicAdmission: DynamicAdmission
  let environment: ServerEnvironment

  /// Deletes a pod unless its disruption budget forbids. Source: Kubernetes, "API-initiated Eviction".
  func evict(_ call: ResourceCall) async throws(StatusError) -> HTTPResponse {
    var options = try WriteOptions(call.request, kind: "CreateOptions")
    let answers = try Answers(call.request, now: environment.now, allowsForms: false)
    let kind = GroupVersionKind(group: "policy", version: "v1", kind: "Eviction")
    var eviction = try RequestBody.value(of: call.request, kind: kind)
    guard case .object = eviction else { throw .undecodable(kind, "the body is not an object") }
    let name = eviction["metadata"]["name"].string ?? ""
    if name != call.info.name {
      throw .badRequest("name in URL does not match name in Eviction object")
    }
    eviction = try await dynamicAdmission.admit(eviction, call, options)
    if eviction["deleteOptions"]["dryRun"].strings.contains("All") { options.isDryRun = true }
    if eviction["deleteOptions"][DeleteOptions.unsafeOption] == true,
      call.resource.version.has(.allowUnsafeMalformedObjectDeletion)
    {
      let path: FieldPath = FieldPath("deleteOptions").child(DeleteOptions.unsafeOption)
      throw .invalid(
        GroupVersionKind(group: "policy", version: "v1", kind: "Eviction"), name: name,
        [.invalid(path, true, "can not be set for pod eviction, try after removing the option")])
    }
    guard let pod = try await reader.current(call) else { throw call.notFound }
    if let node = call.user.nodeName { try NodeRestriction.checkPod(name, on: pod.nodeName, to: "evict", by: node) }
    let given = eviction["deleteOptions"]
    var deletion = try DeleteOptions(sent: given.isNull ? [:] : given)
    // Before the budget is spent.
    try deletion.checkPreconditions(pod, of: call.resource)
    deletion.uid = pod.uid
    do {
      try await evict(pod, call, deletion, options)
    } catch  where error.message == DeleteOptions.turnedReady.message {
      guard let ready = try await reader.stored(at: pod.key, of: call.resource) else { throw call.notFound }
      try deletion.checkPreconditions(ready, of: call.resource)
      try await evict(ready, call, deletion, options)
    }
    return answers.created()
  }

  private func evict(
    _ pod: StoredObject, _ call: ResourceCall, _ deletion: DeleteOptions, _ options: WriteOptions
  ) async throws(StatusError) {
    var deletion: DeleteOptions = deletion
    deletion.sparesReadyPod = !PodView(pod.value).isReady
    // The server writes these statuses. The client owns nothing of them.
    var own = options
    own.fieldManager = ""
    if Self.countsForBudgets(pod.value), try await spendBudget(for: pod, own) { deletion.sparesReadyPod = false }
    try await noteEviction(of: pod, call.resource, deletion, own)
    // The condition has given the pod a new version.
    deletion.revision = nil
    guard
      try await deleter.delete(key: call.key, name: call.info.name, of: call.resource, deletion, options) != nil
    else { throw call.notFound }
  }

  private static func countsForBudgets(_ pod: Value) -> Bool {
    let phase = pod["status"]["phase"].string ?? ""
    return phase != "Succeeded" && phase != "Failed" && phase != "Pending"
      && pod["metadata"]["deletionTimestamp"].isNull
  }

  /// Sets the pod's DisruptionTarget condition.
  private func noteEviction(
    of pod: StoredObject, _ resource: ResourceDefinition, _ deletion: DeleteOptions, _ options: WriteOptions
  ) async throws(StatusError) {
    var attempts: WriteAttempts = WriteAttempts(pipeline.queue, key: pod.key, isDryRun: options.isDryRun)
    defer { attempts.end() }
    // With a resourceVersion as precondition, a repetition would fail on its own write.
    var mayRepeat: Bool = deletion.revision == nil
    while true {
      try await attempts.begin()
      guard let current = try await reader.stored(at: pod.key, of: resource), current.uid == pod.uid else { return }
      try deletion.checkPreconditions(current, of: resource)
      var changed = current.value
      changed.setCondition(
        "DisruptionTarget", status: "True", reason: "EvictionByEvictionAPI",
        message: "Eviction API: evicting", now: environment.now())
      do throws(StatusError) {
        let written = try await pipeline.update(current, to: changed, of: resource, subresource: "status", options)
        guard let written else { continue }
        _ = attempts.finish(written)
        return
      } catch  where error.code == 500 && mayRepeat {
        // The store's response may have been lost, and setting the condition twice does no harm.
        mayRepeat = false
      }
    }
  }

  /// Takes one disruption from the pod's budget, if it has one.
  ///
  /// - Returns: false where the budget lets the pod go only because it is not ready.
  private func spendBudget(
    for pod: StoredObject, _ options: WriteOptions
  ) async throws(StatusError) -> Bool {
    let policy = GroupVersion(group: "policy", version: "v1")
    guard let resource = reader.scheme().resource(policy, "poddisruptionbudgets") else { return true }
    // The budget is known only after the list, so the evictions of a namespace share one line.
    var attempts: WriteAttempts = WriteAttempts(
      pipeline.queue, key: resource.storageKeyPrefix(namespace: pod.namespace), isDryRun: options.isDryRun)
    defer { attempts.end() }
    while true {
      try await attempts.begin()
      let page = try await lister.page(resource, namespace: pod.namespace, ListOptions())
      let budgets = page.objects.filter { budget in
        guard !budget.value["spec"]["selector"].isNull else { return false }
        let selector = try? LabelSelector(object: budget.value["spec"]["selector"])
        return selector?.matches(pod.labels) ?? false
      }
      guard let budget = budgets.first else { return true }
      if budgets.count > 1 {
        throw StatusError(
          code: 500, reason: "",
          message: "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.")
      }
      if try Self.mayIgnore(budget.value, pod.value) { return false }
      let changed = try spent(budget, for: pod)
      let written = try await pipeline.update(
        budget, to: changed, of: resource, subresource: "status", options)
      // Another eviction was faster: what is left is looked at anew.
      if written != nil { return true }
    }
  }

  /// A pod that serves nobody may go where the budget's policy, or enough others that serve, allow it.
  private static func mayIgnore(_ budget: Value, _ pod: Value) throws(StatusError) -> Bool {
    if PodView(pod).isReady { return false }
    if budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow" { return true }
    let status = budget["status"]
    let desired = status["desiredHealthy"].integer ?? 0
    return desired > 0 && status["currentHealthy"].integer ?? 0 >= desired
  }

  private func spent(
    _ budget: StoredObject, for pod: StoredObject
  ) throws(StatusError) -> Value {
    let status = budget.value["status"]
    let generation = budget.value["metadata"]["generation"].integer ?? 0
    func refusal(_ reason: String, retryAfterSeconds: Int = 0) -> StatusError {
      var error = StatusError.tooManyRequests(
        "Cannot evict pod as it would violate the pod's disruption budget.", retryAfterSeconds: retryAfterSeconds)
      error.details?.causes = [
        StatusError.Cause(reason: "DisruptionBudget", message: reason)
      ]
      return error
    }
    guard status["observedGeneration"].integer ?? 0 >= generation else {
      throw refusal(
        "The disruption budget \(budget.name) is still being processed by the server.", retryAfterSeconds: 10)
    }
    let allowed = status["disruptionsAllowed"].integer ?? 0
    if status["disruptedPods"].members.count > Limits.disruptedPods {
      let budgets: GroupResource = GroupResource(group: "policy", resource: "poddisruptionbudget")
      guard reader.scheme().version.has(.evictionForbiddenCauses) else {
        throw .forbidden(
          budgets, name: budget.name,
          why: "its controller has not confirmed more than \(Limits.disruptedPods) evictions")
      }
      var error: StatusError = .forbidden(
        budgets, name: budget.name,
        why: "DisruptedPods map too big - too many evictions not confirmed by PDB controller")
      let cause: String =
        "The disruption budget \(budget.name) does not allow evicting pods currently: "
        + "too many pending evictions not confirmed by PDB controller"
      error.details?.causes = [StatusError.Cause(reason: "DisruptionBudget", message: cause)]
      throw error
    }
    guard allowed > 0 else {
      let condition: Value? = AnyObjectView(budget.value).condition("DisruptionAllowed")
      if let condition, condition["status"] == "False", condition["reason"] == "SyncFailed" {
        throw refusal(
          "The disruption budget \(budget.name) does not allow evicting pods currently because it failed sync: "
            + (condition["message"].string ?? ""))
      }
      throw refusal(
        "The disruption budget \(budget.name) needs \(status["desiredHealthy"].integer ?? 0) "
          + "healthy pods and has \(status["currentHealthy"].integer ?? 0) currently")
    }
    var changed = budget.value
    changed["status"]["disruptionsAllowed"] = .integer(allowed - 1)
    changed["status"]["disruptedPods"][pod.name] = Value(environment.now().description)
    if allowed == 1 {
      changed.setCondition(
        "DisruptionAllowed", status: "False", reason: "InsufficientPods", message: "", now: environment.now(),
        extra: ["observedGeneration": status["observedGeneration"]])
    }
    return changed
  }
}
