import KubeAPI

/// The annotations that say whether a node runs a pod, and how it confines the containers.
enum PodAnnotation {
  /// Marks the API's copy of a static pod. A kubelet neither starts nor stops such a pod.
  static let mirror: String = "kubernetes.io/config.mirror"
  static let deletionCost: String = "controller.kubernetes.io/pod-deletion-cost"
  static let podSeccomp: String = "seccomp.security.alpha.kubernetes.io/pod"
  /// A container's name follows each of these prefixes.
  static let seccomp: String = "container.seccomp.security.alpha.kubernetes.io/"
  static let appArmor: String = "container.apparmor.security.beta.kubernetes.io/"

  /// The `seccompProfile` or `appArmorProfile` that an annotation's value stands for; null for any other text.
  static func profile(_ annotation: Value, isSeccomp: Bool) -> Value {
    let (text, local): (String, String) = (annotation.string ?? "", "localhost/")
    if text == "unconfined" { return ["type": "Unconfined"] }
    if text == "runtime/default" || isSeccomp && text == "docker/default" { return ["type": "RuntimeDefault"] }
    return text.hasPrefix(local)
      ? ["type": "Localhost", "localhostProfile": Value(String(text.dropFirst(local.count)))] : .null
  }

  /// Copies a new pod's AppArmor annotations to its containers' fields, where policies and webhooks look.
  static func copyAppArmorProfiles(in pod: inout Value) {
    let annotations: Value = pod["metadata"]["annotations"]
    guard annotations.members.contains(where: { $0.key.hasPrefix(appArmor) }), pod["spec"]["os"]["name"] != "windows"
    else { return }
    for list in ["initContainers", "containers"] {
      for (index, container) in pod["spec"][list].elements.enumerated() {
        let profile: Value = profile(annotations[appArmor + (container["name"].string ?? "")], isSeccomp: false)
        var validation: PodValidation = PodValidation()
        validation.validateProfiles(["appArmorProfile": profile], .root)
        if !profile.isNull, validation.errors.isEmpty, profile != pod["spec"]["securityContext"]["appArmorProfile"] {
          pod["spec"][list][index]["securityContext"].setDefault("appArmorProfile", to: profile)
        }
      }
    }
  }
}

extension PodValidation {
  /// Validates the annotations of a pod or a template.
  mutating func validateSystemAnnotations(_ pod: Value, _ path: FieldPath) {
    var names: Set<String?> = []
    for annotation in pod["metadata"]["annotations"].members {
      let (key, value): (String, Value) = (annotation.key, annotation.value)
      if key == PodAnnotation.deletionCost {
        check(value, path.key(key)) { text in Int32(text).map { String($0) } == text ? [] : ["must be a 32bit integer"]
        }
      } else if key == PodAnnotation.mirror, pod["spec"]["nodeName"].isEmpty {
        errors.append(.invalid(path.key(key), value, "must set spec.nodeName if mirror pod annotation is set"))
      } else if key == PodAnnotation.podSeccomp || key.hasPrefix(PodAnnotation.seccomp) {
        let profile: Value = PodAnnotation.profile(value, isSeccomp: true)
        if profile.isNull { errors.append(.invalid(path.child(key), value, "must be a valid seccomp profile")) }
        named(profile["localhostProfile"], path.child(key), rule: TextRule.descendingPath)
      } else if key.hasPrefix(PodAnnotation.appArmor) {
        if names.isEmpty { names = Set(containers(of: pod["spec"], .root).map { $0.item["name"].string }) }
        let name: String = String(key.dropFirst(PodAnnotation.appArmor.count))
        if !names.contains(name) { errors.append(.invalid(path.key(key), Value(name), "container not found")) }
        named(value, path.key(key)) {
          PodAnnotation.profile(value, isSeccomp: false).isNull ? ["invalid AppArmor profile name: \(quoted($0))"] : []
        }
      }
    }
  }

  /// Checks that the annotations of a new pod or a template name the same profiles as its fields.
  ///
  /// - Parameter path: of the spec.
  mutating func validateProfilesMatch(_ pod: Value, _ path: FieldPath) {
    let (annotations, shared): (Value, Value) = (pod["metadata"]["annotations"], pod["spec"]["securityContext"])
    if annotations.isEmpty { return }
    match(annotations[PodAnnotation.podSeccomp], shared["seccompProfile"], isSeccomp: true, path)
    guard annotations.members.contains(where: { $0.key.hasPrefix("container.") }) else { return }
    for (container, path) in containers(of: pod["spec"], path) {
      let (name, own): (String, Value) = (container["name"].string ?? "", container["securityContext"])
      match(annotations[PodAnnotation.seccomp + name], own["seccompProfile"], isSeccomp: true, path)
      let profile: Value = own.find("appArmorProfile") ?? shared["appArmorProfile"]
      match(annotations[PodAnnotation.appArmor + name], profile, isSeccomp: false, path)
    }
  }

  private mutating func match(_ annotation: Value, _ profile: Value, isSeccomp: Bool, _ path: FieldPath) {
    if annotation.isNull || profile.isNull { return }
    let annotated: Value = PodAnnotation.profile(annotation, isSeccomp: isSeccomp)
    guard let field: String = ["type", "localhostProfile"].first(where: { annotated[$0] != profile[$0] }) else {
      return
    }
    errors.append(
      .forbidden(
        path.child("securityContext", isSeccomp ? "seccompProfile" : "appArmorProfile", field),
        "\(isSeccomp ? "seccomp" : "apparmor") \(field == "type" ? field : "profile") in annotation and field must match"
      ))
  }

  /// Admission judged the mirror and AppArmor annotations when the pod was created, so no later write may change them.
  mutating func validateAnnotationUpdate(_ pod: Value, from old: Value) {
    let (new, before): (Value, Value) = (pod["metadata"]["annotations"], old["metadata"]["annotations"])
    if new == before { return }
    let path: FieldPath = FieldPath("metadata.annotations")
    let keys: [String] = before.members.map(\.key) + new.members.map(\.key).filter { !before.has($0) }
    for key in keys
    where (key == PodAnnotation.mirror || key.hasPrefix(PodAnnotation.appArmor)) && new[key] != before[key] {
      let subject: String = key == PodAnnotation.mirror ? "mirror pod annotation" : "AppArmor annotations"
      errors.append(.forbidden(path.key(key), "may not \(before.has(key) ? "remove or update" : "add") \(subject)"))
    }
    validateSystemAnnotations(pod, path)
  }
}
