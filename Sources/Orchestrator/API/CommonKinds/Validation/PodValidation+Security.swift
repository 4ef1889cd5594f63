import KubeAPI

// What lets a container at more of its node, or at less.

extension PodValidation {
  /// Which mounts are read-only with all that is mounted below them; the path has no index in Kubernetes either.
  mutating func validateRecursion(_ mounts: Value, _ path: FieldPath) {
    for mount in mounts.elements where !mount["recursiveReadOnly"].isNull {
      let mode = mount["recursiveReadOnly"]
      supported(mode, ["Disabled", "Enabled", "IfPossible"], path)
      guard mode == "Enabled" || mode == "IfPossible" else { continue }
      if mount["readOnly"] != true {
        errors.append(.forbidden(path, "may only be specified when readOnly is true"))
      }
      if !mount["mountPropagation"].isNull, mount["mountPropagation"] != "None" {
        errors.append(
          .forbidden(path, "may only be specified when mountPropagation is None or not specified"))
      }
    }
  }

  /// Which mounts a container shares with its node; the path has no index in Kubernetes either.
  mutating func validatePropagation(_ container: Value, _ path: FieldPath) {
    for mount in container["volumeMounts"].elements where !mount["mountPropagation"].isNull {
      supported(mount["mountPropagation"], ["Bidirectional", "HostToContainer", "None"], path)
      if mount["mountPropagation"] == "Bidirectional", container["securityContext"]["privileged"] != true {
        errors.append(
          .forbidden(path, "Bidirectional mount propagation is available only to privileged containers"))
      }
    }
  }

  /// A container's `securityContext`.
  mutating func validate(containerSecurity security: Value, _ path: FieldPath) {
    if security.isEmpty { return }
    for key in ["runAsUser", "runAsGroup"] { identifier(security[key], path.child(key)) }
    let mount = security["procMount"]
    if !mount.isNull { supported(mount, ["Default", "Unmasked"], path.child("procMount")) }
    if mount == "Unmasked", !hasOwnUsers {
      errors.append(.invalid(path.child("procMount"), mount, "`hostUsers` must be false to use `Unmasked`"))
    }
    validateProfiles(security, path)
    guard security["allowPrivilegeEscalation"] == false else { return }
    let rule = "cannot set `allowPrivilegeEscalation` to false and "
    if security["privileged"] == true { errors.append(.invalid(path, security, rule + "`privileged` to true")) }
    if security["capabilities"]["add"].strings.contains("CAP_SYS_ADMIN") {
      errors.append(.invalid(path, security, rule + "`capabilities.Add` CAP_SYS_ADMIN"))
    }
  }

  /// What only Linux has, in the security contexts of pods and of containers.
  private static let linuxFields = [
    "appArmorProfile", "seLinuxOptions", "seccompProfile", "fsGroup", "fsGroupChangePolicy", "sysctls", "capabilities",
    "readOnlyRootFilesystem", "privileged", "allowPrivilegeEscalation", "procMount", "runAsUser", "runAsGroup",
    "supplementalGroups", "supplementalGroupsPolicy", "seLinuxChangePolicy",
  ]

  /// A pod that names its operating system has no settings of the other one.
  mutating func validateSystem(_ spec: Value, _ path: FieldPath) {
    if spec["os"].isNull { return }
    let name = spec["os"]["name"]
    guard name == "linux" || name == "windows" else {
      return supported(
        name, ["linux", "windows"], name.isEmpty ? path.child("os", "name") : path.child("os"), isRequired: true)
    }
    let isWindows = name == "windows"
    let rule = isWindows ? "cannot be set for a windows pod" : "windows options cannot be set for a linux pod"
    for field in ["hostUsers", "hostPID", "hostIPC", "shareProcessNamespace"] where isWindows && !spec[field].isNull {
      errors.append(.forbidden(path.child(field), rule))
    }
    for (owner, path) in [(item: spec, path: path)] + containers(of: spec, path) {
      for field in isWindows ? Self.linuxFields : ["windowsOptions"] where owner["securityContext"].has(field) {
        errors.append(.forbidden(path.child("securityContext", field), rule))
      }
    }
  }

  /// The seccomp and AppArmor profiles of a security context.
  mutating func validateProfiles(_ security: Value, _ path: FieldPath) {
    validateSeccompProfile(security["seccompProfile"], path.child("seccompProfile"))
    let (profile, path) = (security["appArmorProfile"], path.child("appArmorProfile"))
    if profile.isNull { return }
    let (name, place) = (profile["localhostProfile"], path.child("localhostProfile"))
    switch profile["type"].string ?? "" {
    case "": errors.append(.required(path.child("type"), "type is required when appArmorProfile is set"))
    case "Localhost":
      required(name, place, "must be set when AppArmor type is Localhost") {
        $0 == $0.trimmedOfSpace ? [] : ["must not be padded with whitespace"]
      }
    case "RuntimeDefault", "Unconfined":
      if !name.isNull { errors.append(.invalid(place, name, "can only be set when AppArmor type is Localhost")) }
    default: supported(profile["type"], ["Localhost", "RuntimeDefault", "Unconfined"], path.child("type"))
    }
  }

  /// Which system calls are refused: by the runtime's profile, or one that lies on the node.
  private mutating func validateSeccompProfile(_ profile: Value, _ path: FieldPath) {
    guard !profile.isNull else { return }
    if profile["type"].isEmpty {
      errors.append(.required(path.child("type"), "type is required when seccompProfile is set"))
    } else {
      supported(profile["type"], ["Localhost", "RuntimeDefault", "Unconfined"], path.child("type"))
    }
    let (file, place) = (profile["localhostProfile"], path.child("localhostProfile"))
    if profile["type"] != "Localhost" {
      if !file.isNull {
        errors.append(.invalid(place, file, "can only be set when seccomp type is Localhost"))
      }
    } else if !file.isNull {
      check(file, place, rule: TextRule.descendingPath)
    } else {
      errors.append(.required(place, "must be set when seccomp type is Localhost"))
    }
  }
}
