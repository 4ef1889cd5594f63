import KubeAPI

extension PodValidation {
  mutating func validateSysctls(_ spec: Value, _ path: FieldPath) {
    var seen: Set<String> = []
    for (index, sysctl) in spec["securityContext"]["sysctls"].elements.enumerated() {
      let path = path.index(index).child("name")
      let name = sysctl["name"].string ?? ""
      if name.isEmpty {
        errors.append(.required(path))
      } else if !SysctlName.isValid(name) {
        errors.append(
          .invalid(
            path, .string(name),
            "must have at most \(SysctlName.mostBytes) characters and match regex ^\(SysctlName.pattern)$"))
      } else if !seen.insert(name).inserted {
        errors.append(.duplicate(path, .string(name)))
      }
      // The node, not validation, decides whether pods may set sysctls that affect the whole machine.
      let parameter = SysctlName(name)
      if let namespace = parameter.namespace, !parameter.isOwn(in: spec) {
        let field = namespace == .net ? "hostNetwork" : "hostIPC"
        errors.append(
          .invalid(path, .string(name), "may not be specified when '\(field)' is true"))
      }
    }
  }
}
