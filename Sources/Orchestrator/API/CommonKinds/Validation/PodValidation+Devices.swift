import KubeAPI

/// Volumes that containers see as block devices (`volumeDevices`).
extension PodValidation {
  mutating func validateDevices(_ spec: Value, _ path: FieldPath) {
    let lists = ["initContainers", "containers", "ephemeralContainers"]
    let hasDevices = lists.contains { list in spec[list].elements.contains { !$0["volumeDevices"].isEmpty } }
    if !hasDevices { return }
    var volumes: [String: Value] = [:]
    for volume in spec["volumes"].elements.reversed() { volumes[volume["name"].string ?? ""] = volume }
    for key in lists {
      for (index, container) in spec[key].elements.enumerated() where !container["volumeDevices"].isEmpty {
        validateDevices(of: container, volumes, path.child(key).index(index).child("volumeDevices"))
      }
    }
  }

  private mutating func validateDevices(of container: Value, _ volumes: [String: Value], _ path: FieldPath) {
    if hasOwnUsers, !isStatic { errors.append(.forbidden(path, "when `hostUsers` is false")) }
    let mounts = container["volumeMounts"].elements
    let mounted = Set(mounts.compactMap { $0["name"].string })
    let mountPaths = Set(mounts.compactMap { $0["mountPath"].string })
    var names: Set<String> = []
    var places: Set<String> = []
    for (index, device) in container["volumeDevices"].elements.enumerated() {
      let (name, place) = (device["name"].string ?? "", device["devicePath"].string ?? "")
      let (namePath, placePath) = (path.index(index).child("name"), path.index(index).child("devicePath"))
      if name.isEmpty { errors.append(.required(namePath)) }
      if !names.insert(name).inserted { errors.append(.invalid(namePath, .string(name), "must be unique")) }
      if let volume = volumes[name] {
        if volume["persistentVolumeClaim"].isNull, volume["ephemeral"].isNull {
          errors.append(
            .invalid(
              namePath, .string(name),
              "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode"))
        }
      } else {
        errors.append(.notFound(namePath, .string(name)))
      }
      if place.isEmpty { errors.append(.required(placePath)) }
      if !places.insert(place).inserted { errors.append(.invalid(placePath, .string(place), "must be unique")) }
      if !TextRule.noBacksteps(place).isEmpty {
        errors.append(.invalid(placePath, .string(place), "can not contain backsteps ('..')"))
      }
      if mounted.contains(name) {
        errors.append(.invalid(namePath, .string(name), "must not already exist in volumeMounts"))
      }
      if mountPaths.contains(place) {
        errors.append(.invalid(placePath, .string(place), "must not already exist as a path in volumeMounts"))
      }
    }
  }
}
