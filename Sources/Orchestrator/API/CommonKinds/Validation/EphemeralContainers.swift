import KubeAPI

/// Containers that are added to a running pod, to look into it. Source: Kubernetes, "Ephemeral Containers".
enum EphemeralContainers {
  /// What only makes sense for containers that a pod is made of.
  private static let forbidden = [
    "lifecycle", "livenessProbe", "ports", "readinessProbe", "resizePolicy", "resources",
    "restartPolicy", "restartPolicyRules", "startupProbe",
  ]

  /// What is wrong with a pod's specification in which they were changed: they can only be added.
  static func problems(_ spec: Value, from old: Value, at version: KubernetesVersion) -> [FieldError] {
    let path = FieldPath("spec").child("ephemeralContainers")
    let containers = spec["ephemeralContainers"].elements
    var errors = FieldErrors()
    for before in old["ephemeralContainers"].elements {
      let name = before["name"].string ?? ""
      let now = containers.first { $0["name"].string == name }
      if now != before {
        errors.append(
          .forbidden(
            path,
            "existing ephemeral containers \(quoted(name)) may not be "
              + "\(now == nil ? "removed" : "changed")\n"))
      }
    }
    if !errors.isEmpty { return errors.all }
    let others = (spec["initContainers"].elements + spec["containers"].elements)
      .compactMap { $0["name"].string }
    var taken = Set(others)
    let volumes = Set(spec["volumes"].elements.compactMap { $0["name"].string })
    let known = Set(old["ephemeralContainers"].elements.compactMap { $0["name"].string })
    var validation = PodValidation(
      hasOwnUsers: spec["hostUsers"] == false, isPod: true, version: version, podVolumes: spec["volumes"])
    validation.validateDevices(spec, FieldPath("spec"))
    validation.validateSystem(spec, FieldPath("spec"))
    for (index, container) in containers.enumerated() {
      let path = path.index(index)
      let name = container["name"].string ?? ""
      if !name.isEmpty, !taken.insert(name).inserted { errors.append(.duplicate(path.child("name"), .string(name))) }
      if known.contains(name) { continue }
      validation.validateContainer(container, volumes, isHost: false, path)
      for (mount, path) in validation.items(container["volumeMounts"], path.child("volumeMounts")) {
        for key in ["subPath", "subPathExpr"] where !mount[key].isEmpty {
          errors.append(.forbidden(path.child(key), "cannot be set for an Ephemeral Container"))
        }
      }
      for key in forbidden where key == "resources" ? !container[key].isEmpty : container.has(key) {
        errors.append(.forbidden(path.child(key), "cannot be set for an Ephemeral Container"))
      }
      let target = container["targetContainerName"].string ?? ""
      if !target.isEmpty, !others.contains(target) {
        errors.append(.notFound(path.child("targetContainerName"), .string(target)))
      }
    }
    return validation.errors.all + errors.all
  }
}
