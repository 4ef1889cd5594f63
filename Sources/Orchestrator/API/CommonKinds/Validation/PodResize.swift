import KubeAPI

/// Other amounts of CPU and memory for the containers of a pod that runs: the subresource `resize`.
/// Source: Kubernetes, "Resize CPU and Memory Resources assigned to Containers".
public enum PodResize {
  private static let resizable = ["cpu", "memory"]

  /// Whether a write changes what a pod or its containers ask for.
  public static func isResize(_ pod: Value, from old: Value) -> Bool {
    if !old.isNull, pod["spec"]["resources"] != old["spec"]["resources"] { return true }
    return ["containers", "initContainers"].contains { list in
      let (new, before) = (pod["spec"][list].elements, old["spec"][list].elements)
      return new.count == before.count && zip(new, before).contains { $0["resources"] != $1["resources"] }
    }
  }

  /// Takes over the containers' resources, and nothing else, from what a client sent.
  static func apply(_ new: Value, to spec: inout Value) {
    for list in ["containers", "initContainers"] {
      let containers = new[list].elements
      let known = spec[list].elements
      guard containers.map({ $0["name"] }) == known.map({ $0["name"] }) else {
        // Whose resources these are can't be told; the validation says so.
        spec[list] = new[list]
        continue
      }
      for (index, container) in containers.enumerated() {
        for key in ["resources", "resizePolicy"] { spec[list][index][key] = container[key] }
      }
    }
  }

  /// What is wrong with a pod that differs from the old one in its containers and resources alone.
  static func problems(_ pod: Value, from old: Value, at version: KubernetesVersion) -> [FieldError] {
    let path = FieldPath("spec")
    let (spec, before) = (pod["spec"], old["spec"])
    for list in ["containers", "initContainers"] {
      let (new, known): ([Value], [Value]) = (spec[list].elements, before[list].elements)
      if new.count != known.count {
        return [.forbidden(path.child(list), "\(list) may not be added or removed on resize")]
      }
      var renamed: FieldErrors = FieldErrors()
      for index in new.indices where new[index]["name"] != known[index]["name"] {
        renamed.append(
          .forbidden(path.child(list).index(index).child("name"), "\(list) may not be renamed or reordered on resize"))
      }
      if !renamed.isEmpty { return renamed.all }
    }
    if let obstacle = obstacle(old, at: version) { return [.forbidden(.root, obstacle)] }
    var validation = PodValidation(version: version)
    validation.validate(spec: spec, path, isPod: true)
    var errors = FieldErrors(validation.errors.all)
    let qosClass = old["status"]["qosClass"].string ?? PodView(old).qosClass.rawValue
    if PodView(pod).qosClass.rawValue != qosClass {
      errors.append(.invalid(path, .string(qosClass), "Pod QOS Class may not change as a result of resizing"))
    }
    if !isSupported(old) {
      errors.append(.forbidden(path, "Pod running on node without support for resize"))
    }
    if spec["resources"].isNull, !before["resources"].isEmpty {
      errors.append(.forbidden(path.child("resources"), "pod-level resources cannot be removed"))
    } else {
      errors += removals(
        spec["resources"], from: before["resources"], path.child("resources"), of: "pod-level resource")
    }
    if fixed(spec)["resources"] != fixed(before)["resources"] {
      errors.append(.forbidden(path, "only cpu and memory resources are mutable at pod-level"))
    }
    let resizesInit: Bool = version.has(.inPlacePodVerticalScalingInitContainers)
    for list in ["initContainers", "containers"] {
      for (index, (container, known)) in zip(spec[list].elements, before[list].elements).enumerated()
      where list == "containers" || resizesInit || known["restartPolicy"] == "Always" {
        errors += removals(
          container["resources"], from: known["resources"], path.child(list).index(index).child("resources"))
      }
    }
    for (container, known) in zip(spec["containers"].elements, before["containers"].elements)
    where fixed(container) != fixed(known) {
      errors.append(.forbidden(path, "only cpu and memory resources are mutable"))
    }
    for (container, known) in zip(spec["initContainers"].elements, before["initContainers"].elements) {
      if known["restartPolicy"] != "Always", !resizesInit {
        if container != known {
          errors.append(.forbidden(path, "resources for non-sidecar init containers are immutable"))
        }
      } else if fixed(container) != fixed(known) {
        let noun: String = resizesInit ? "init or sidecar" : "sidecar"
        errors.append(.forbidden(path, "only cpu and memory resources for \(noun) containers are mutable"))
      }
    }
    return errors.all
  }

  /// Why a pod can't be resized at all; nil if it can.
  private static func obstacle(_ pod: Value, at version: KubernetesVersion) -> String? {
    let whole = pod["spec"]["resources"]
    if !whole["requests"].isEmpty || !whole["limits"].isEmpty, !version.has(.inPlacePodLevelResourcesVerticalScaling) {
      return "pods with pod-level resources cannot be resized"
    }
    if pod["metadata"]["annotations"].has(PodAnnotation.mirror) { return "static pods cannot be resized" }
    if pod["spec"]["os"]["name"] == "windows" { return "windows pods cannot be resized" }
    return nil
  }

  /// An agent that can resize tells what running containers have; one that asks for nothing has nothing to tell.
  private static func isSupported(_ pod: Value) -> Bool {
    let running = pod["status"]["containerStatuses"].elements.first { status in
      status["state"].has("running")
        && pod["spec"]["containers"].elements.contains { $0["name"] == status["name"] && !$0["resources"].isEmpty }
    }
    return running.map { $0.has("resources") } ?? true
  }

  private static func removals(_ resources: Value, from old: Value, _ path: FieldPath, of noun: String = "resource")
    -> [FieldError]
  {
    ["requests", "limits"].filter { part in
      old[part].members.contains { !resources[part].has($0.key) }
    }.map { .forbidden(path.child($0), "\(noun) \($0) cannot be removed") }
  }

  /// What of a container or a pod's specification stays as it is.
  private static func fixed(_ container: Value) -> Value {
    var rest = container
    for part in ["limits", "requests"] {
      for name in resizable { rest["resources"][part].remove(name) }
      if rest["resources"][part].isEmpty { rest["resources"].remove(part) }
    }
    if rest["resources"].isEmpty { rest.remove("resources") }
    return rest
  }
}

extension PodValidation {
  /// Whether a container starts anew when it is resized.
  mutating func validateResizePolicy(_ policies: Value, restartPolicy: Value, _ path: FieldPath) {
    var names: Set<String> = []
    for (index, policy) in policies.elements.enumerated() {
      if !names.insert(policy["resourceName"].string ?? "").inserted {
        errors.append(.duplicate(path.index(index), policy["resourceName"]))
      }
      supported(policy["resourceName"], ["cpu", "memory"], path, isRequired: true)
      supported(policy["restartPolicy"], ["NotRequired", "RestartContainer"], path, isRequired: true)
      if restartPolicy == "Never", policy["restartPolicy"] != "NotRequired" {
        errors.append(
          .invalid(
            path, policy["restartPolicy"], "must be 'NotRequired' when pod `restartPolicy` is 'Never'"))
      }
    }
  }
}
