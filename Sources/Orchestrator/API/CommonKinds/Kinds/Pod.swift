import KubeAPI
import KubeSchema

/// Pods: created by people or controllers, bound by the scheduler, run by a node.
struct PodStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let hasStatus = true
  let answersDeletedObject = true
  let metadataFixedInStatus = ["ownerReferences", "deletionTimestamp"]
  /// A kubelet validates its manifest files without the rules that only guard the API, so that an upgrade stops no
  /// static pod. The mirror pod must pass all rules.
  var isStatic: Bool = false

  func applyDefaults(_ pod: inout Value) {
    pod["spec"].setDefault("enableServiceLinks", to: true)
    // What is less than nothing is taken for the shortest time.
    if let seconds = pod["spec"]["terminationGracePeriodSeconds"].integer, seconds < 0 {
      pod["spec"]["terminationGracePeriodSeconds"] = 1
    }
    PodDefaults.requestsFromLimits(&pod["spec"])
    if !pod["spec"]["resources"]["limits"].isEmpty, !defaultsResourcesAfterAdmission(pod) {
      PodDefaults.podRequests(&pod)
    }
    if pod["spec"]["hostNetwork"] == true { PodDefaults.hostPorts(&pod["spec"]) }
  }

  /// A static pod passes no admission, and its node reads the file again after a raise. So the pod and its mirror keep
  /// the earlier defaults: new ones could change the QoS class of a running pod.
  private func defaultsResourcesAfterAdmission(_ pod: Value) -> Bool {
    version.has(.podLevelResourcesFixDefaulting)
      && pod["metadata"]["annotations"]["kubernetes.io/config.source"] != "file"
  }

  func prepareForCreate(_ pod: inout Value) throws(StatusError) {
    try PodStrategy.resolveLabelKeys(&pod)
    PodAnnotation.copyAppArmorProfiles(in: &pod)
    if !pod["spec"]["resources"].isEmpty, defaultsResourcesAfterAdmission(pod) { PodDefaults.podResources(&pod) }
    pod["metadata"]["generation"] = 1
    pod["status"] = ["phase": "Pending", "qosClass": Value(PodView(pod).qosClass.rawValue)]
    let gates = pod["spec"]["schedulingGates"].elements
    if !gates.isEmpty {
      pod["status"]["conditions"] = [
        [
          "type": "PodScheduled", "status": "False", "reason": "SchedulingGated",
          "message": "Scheduling is blocked due to non-empty scheduling gates",
          "lastTransitionTime": pod["metadata"]["creationTimestamp"],
        ]
      ]
    }
  }

  /// Adds the pod's own labels to the selectors of its affinity terms and spread constraints.
  /// Source: Kubernetes, "Assigning Pods to Nodes", matchLabelKeys.
  private static func resolveLabelKeys(_ pod: inout Value) throws(StatusError) {
    let labels = pod["metadata"]["labels"]
    // Bounds the work for a pod that will be refused anyway.
    var budget = Value.Limits.requestBytes
    func resolve(_ term: inout Value) {
      guard !term["labelSelector"].isNull else { return }
      for (field, relation) in [("matchLabelKeys", "In"), ("mismatchLabelKeys", "NotIn")] {
        for key in term[field].strings where budget >= 0 {
          guard let value = labels[key].string else { continue }
          let expression: Value = ["key": Value(key), "operator": Value(relation), "values": [Value(value)]]
          budget -= expression.jsonLength(upTo: budget)
          term["labelSelector"]["matchExpressions"].append(expression)
        }
      }
    }
    for index in pod["spec"]["topologySpreadConstraints"].elements.indices {
      resolve(&pod["spec"]["topologySpreadConstraints"][index])
    }
    for kind in ["podAffinity", "podAntiAffinity"] where !pod["spec"]["affinity"][kind].isNull {
      let (required, preferred) = (
        "requiredDuringSchedulingIgnoredDuringExecution", "preferredDuringSchedulingIgnoredDuringExecution"
      )
      for index in pod["spec"]["affinity"][kind][required].elements.indices {
        resolve(&pod["spec"]["affinity"][kind][required][index])
      }
      for index in pod["spec"]["affinity"][kind][preferred].elements.indices {
        resolve(&pod["spec"]["affinity"][kind][preferred][index]["podAffinityTerm"])
      }
    }
    if budget < Value.Limits.requestBytes { try pod.checkGrowth("with the selectors of its matchLabelKeys") }
  }

  func prepareForUpdate(_ pod: inout Value, from old: Value) {
    // A client that doesn't know pod-level resources leaves them out.
    if version.has(.podLevelResourcesFixDefaulting), let resources: Value = old["spec"].find("resources") {
      pod["spec"].setDefault("resources", to: resources)
    }
    standardPrepareForUpdate(&pod, from: old)
  }

  /// A status keeps the claims that it leaves out. An empty `extendedResourceClaimStatus` clears that field: the
  /// scheduler sends one if it moves an unbound pod to a node where a device plug-in serves its extended resources.
  private static func keepClaims(of pod: inout Value, from old: Value) {
    let extended: String = "extendedResourceClaimStatus"
    for key in ["resourceClaimStatuses", extended] {
      if let known: Value = old["status"].find(key) { pod["status"].setDefault(key, to: known) }
    }
    if old["status"].has(extended), old["spec"]["nodeName"].isEmpty,
      pod["status"][extended].members.allSatisfy(\.value.isEmpty)
    {
      pod["status"].remove(extended)
    }
  }

  func prepareForStatusUpdate(_ pod: inout Value, from old: Value) {
    standardPrepareForStatusUpdate(&pod, from: old)
    if version.has(.podStatusKeepsClaims) { Self.keepClaims(of: &pod, from: old) }
    // A writer that doesn't know the field must not reset it.
    if pod["status"]["observedGeneration"].integer ?? 0 == 0 {
      pod["status"]["observedGeneration"] = old["status"]["observedGeneration"]
    }
    Self.keepConditionGenerations(of: &pod, from: old["status"]["conditions"])
    // `podIP` is the first of `podIPs`, and wins where they differ.
    let address = pod["status"]["podIP"]
    if address.isEmpty {
      pod["status"]["podIP"] = pod["status"]["podIPs"][0]["ip"]
    } else if pod["status"]["podIPs"][0]["ip"] != address {
      pod["status"]["podIPs"] = [["ip": address]]
    }
    // A kubelet may compute another class: a static pod lacks its mirror's LimitRange defaults, and the first release
    // ignores pod-level resources.
    if pod["status"]["qosClass"].isEmpty || old["spec"].has("resources")
      || old["metadata"]["annotations"].has(PodAnnotation.mirror)
    {
      pod["status"]["qosClass"] =
        old["status"]["qosClass"].isEmpty
        ? Value(PodView(old).qosClass.rawValue) : old["status"]["qosClass"]
    }
  }

  /// A condition that is sent without `observedGeneration` keeps the stored one.
  private static func keepConditionGenerations(of pod: inout Value, from stored: Value) {
    let key: String = "observedGeneration"
    guard stored.elements.contains(where: { $0.has(key) }) else { return }
    // Conditions seldom move, so most writes never fill this dictionary.
    var byType: [String?: Value] = [:]
    for (index, condition) in pod["status"]["conditions"].elements.enumerated() where condition[key].integer ?? 0 == 0 {
      var known: Value = stored[index]
      if known["type"] != condition["type"] {
        if byType.isEmpty { for old in stored.elements.reversed() { byType[old["type"].string] = old } }
        known = byType[condition["type"].string] ?? .null
      }
      if let generation: Value = known.find(key) { pod["status"]["conditions"][index][key] = generation }
    }
  }

  /// `ephemeralcontainers`: who debugs adds containers, and changes nothing else. `resize`: nor does who resizes them.
  func prepareForUpdate(_ pod: inout Value, from old: Value, subresource: String) {
    let (spec, metadata): (Value, Value) = (pod["spec"], pod["metadata"])
    pod = old
    pod["metadata"]["resourceVersion"] = .null
    // Kubernetes takes these two from the request, and validation refuses another grace period.
    for key in ["generateName", "deletionGracePeriodSeconds"] { pod["metadata"][key] = metadata[key] }
    if subresource == "resize" {
      PodResize.apply(spec, to: &pod["spec"])
      if version.has(.inPlacePodLevelResourcesVerticalScaling) { pod["spec"]["resources"] = spec["resources"] }
      if defaultsResourcesAfterAdmission(pod) { Self.completeResources(ofResized: &pod, from: old) }
    } else {
      pod["spec"]["ephemeralContainers"] = spec["ephemeralContainers"]
    }
    countGeneration(&pod, from: old)
  }

  private static func completeResources(ofResized pod: inout Value, from old: Value) {
    if let resources: Value = old["spec"].find("resources") { pod["spec"].setDefault("resources", to: resources) }
    if !pod["spec"]["resources"]["limits"].isEmpty { PodDefaults.podRequests(&pod) }
    var complete: Value = pod
    PodDefaults.podResources(&complete)
    // A pod from before the raise to 1.37 lacks these defaults. It couldn't be resized if they changed its QoS class.
    let qosClass: PodView.QoSClass = PodView(old).qosClass
    if PodView(complete).qosClass == qosClass || PodView(pod).qosClass != qosClass { pod = complete }
  }

  func validate(_ pod: Value) -> [FieldError] {
    var validation = PodValidation(version: version)
    validation.isStatic = isStatic
    if !pod["spec"]["ephemeralContainers"].isEmpty {
      validation.errors.append(
        .forbidden(FieldPath("spec").child("ephemeralContainers"), "cannot be set on create"))
    }
    validation.validate(spec: pod["spec"], FieldPath("spec"), isPod: true)
    if isStatic { return validation.errors.all }
    validation.validateSystemAnnotations(pod, FieldPath("metadata.annotations"))
    validation.validateProfilesMatch(pod, FieldPath("spec"))
    validation.validateVolumes(ofPod: pod, FieldPath("spec.volumes"))
    return validation.errors.all
  }

  func validateUpdate(_ pod: Value, from old: Value) -> [FieldError] {
    let path = FieldPath("spec")
    var errors = FieldErrors()
    if pod["spec"]["containers"].elements.count != old["spec"]["containers"].elements.count {
      return [
        .forbidden(path.child("containers"), "pod updates may not add or remove containers")
      ]
    }
    if pod["spec"]["initContainers"].elements.count
      != old["spec"]["initContainers"].elements.count
    {
      return [
        .forbidden(path.child("initContainers"), "pod updates may not add or remove containers")
      ]
    }
    var validation = PodValidation(isPod: true)
    validation.validateAnnotationUpdate(pod, from: old)
    for list in ["containers", "initContainers"] {
      for (index, container) in pod["spec"][list].elements.enumerated() {
        validation.validate(image: container["image"], path.child(list).index(index).child("image"))
      }
    }
    errors += validation.errors.all
    errors += deadlineProblems(pod, old, path.child("activeDeadlineSeconds"))
    errors += tolerationProblems(pod, old, path.child("tolerations"))
    // The rest must be as it was.
    var comparable = pod["spec"]
    let before = old["spec"]
    for list in ["containers", "initContainers"] {
      for index in comparable[list].elements.indices {
        comparable[list][index]["image"] = before[list][index]["image"]
      }
    }
    for key in ["activeDeadlineSeconds", "tolerations"] { comparable[key] = before[key] }
    if comparable["terminationGracePeriodSeconds"] == 1,
      before["terminationGracePeriodSeconds"].integer ?? 0 < 0
    {
      comparable["terminationGracePeriodSeconds"] = before["terminationGracePeriodSeconds"]
    }
    errors += SchedulingGates.check(&comparable, from: before, path)
    if comparable != before {
      errors.append(
        .forbidden(
          path,
          "pod updates may not change fields other than `spec.containers[*].image`,"
            + "`spec.initContainers[*].image`,`spec.activeDeadlineSeconds`,`spec.tolerations` (only "
            + "additions to existing tolerations),`spec.terminationGracePeriodSeconds` (allow it to "
            + "be set to 1 if it was previously negative)"))
    }
    return errors.all
  }

  private func deadlineProblems(_ pod: Value, _ old: Value, _ path: FieldPath) -> [FieldError] {
    let new = pod["spec"]["activeDeadlineSeconds"]
    let before = old["spec"]["activeDeadlineSeconds"]
    if new == before { return [] }
    guard let seconds = new.integer else {
      return [.invalid(path, new, "must not update from a positive integer to nil value")]
    }
    if seconds < 1 || seconds > Int64(Int32.max) {
      return [.invalid(path, new, "must be between 1 and 2147483647, inclusive")]
    }
    if let before = before.integer, seconds > before {
      return [.invalid(path, new, "must be less than or equal to previous value")]
    }
    return []
  }

  private func tolerationProblems(_ pod: Value, _ old: Value, _ path: FieldPath) -> [FieldError] {
    func fixedParts(_ pod: Value) -> [[String]] {
      pod["spec"]["tolerations"].elements.map { toleration in
        ["key", "operator", "value", "effect"].map { toleration[$0].string ?? "" }
      }
    }
    guard Set(fixedParts(pod)).isSuperset(of: fixedParts(old)) else {
      return [
        .forbidden(path, "existing toleration can not be modified except its tolerationSeconds")
      ]
    }
    var validation = PodValidation()
    validation.validate(tolerations: pod["spec"]["tolerations"], path)
    return validation.errors.all
  }

  func validateStatusUpdate(_ pod: Value, from old: Value) -> [FieldError] {
    // A write of the status can't change them.
    if pod["spec"]["ephemeralContainers"] != old["spec"]["ephemeralContainers"] {
      if old["metadata"]["annotations"].has(PodAnnotation.mirror) {
        return [.forbidden(.root, "static pods do not support ephemeral containers")]
      }
      return EphemeralContainers.problems(pod["spec"], from: old["spec"], at: version)
    }
    if pod["spec"] != old["spec"] { return PodResize.problems(pod, from: old, at: version) }
    var validation: PodValidation = PodValidation(version: version)
    validation.validateAnnotationUpdate(pod, from: old)
    validation.validateStatus(ofPod: pod, from: old)
    return validation.errors.all
  }
}

/// Defaults of pods that depend on more than one field. Templates don't get them; their pods do.
enum PodDefaults {
  /// What isn't requested but limited is requested up to the limit.
  static func requestsFromLimits(_ spec: inout Value) {
    for list in ["containers", "initContainers"] {
      for index in spec[list].elements.indices {
        let limits = spec[list][index]["resources"]["limits"]
        for limit in limits.members
        where spec[list][index]["resources"]["requests"][limit.key].isNull {
          spec[list][index]["resources"]["requests"][limit.key] = limit.value
        }
      }
    }
  }

  /// A pod with limits of its own requests what its containers do, and else up to these limits.
  static func podRequests(_ pod: inout Value) {
    let limits = ResourceAmounts(pod["spec"]["resources"]["limits"])
    for (name, amount) in PodView(pod).containerRequests.amounts.filter({ $0.name == "cpu" || $0.name == "memory" })
      + limits.amounts where PodView.isPodLevel(name)
    {
      pod["spec"]["resources"]["requests"].setDefault(name, to: Value(amount))
    }
  }

  /// Completes pod-level resources from the containers' amounts. It runs after admission, which may add containers and
  /// amounts. A requested resource gets a limit if every container has one.
  static func podResources(_ pod: inout Value) {
    let (given, view): (Value, PodView) = (pod["spec"]["resources"], PodView(pod))
    if given["requests"].isEmpty, given["limits"].isEmpty { return }
    let limits: ResourceAmounts = view.containerLimits
    for (name, amount) in limits.amounts where name.hasPrefix("hugepages-") && !given["requests"].has(name) {
      pod["spec"]["resources"]["limits"].setDefault(name, to: Value(amount))
    }
    podRequests(&pod)
    for (name, request) in ResourceAmounts(pod["spec"]["resources"]["requests"]).amounts
    where PodView.isPodLevel(name)
      && (view.containers + view.initContainers).allSatisfy({ $0["resources"]["limits"].has(name) })
    {
      pod["spec"]["resources"]["limits"].setDefault(name, to: Value(max(request, limits[name])))
    }
  }

  /// On the host's network a container's port is the host's.
  static func hostPorts(_ spec: inout Value) {
    for list in ["containers", "initContainers"] {
      for index in spec[list].elements.indices {
        for port in spec[list][index]["ports"].elements.indices
        where spec[list][index]["ports"][port]["hostPort"].integer ?? 0 == 0 {
          let number = spec[list][index]["ports"][port]["containerPort"]
          spec[list][index]["ports"][port]["hostPort"] = number
        }
      }
    }
  }
}
