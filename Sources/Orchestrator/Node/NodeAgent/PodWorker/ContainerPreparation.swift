import Containers
import Glibc
import Images
import KubeAPI
import Linux
import Primitives
import Synchronization

/// Turns a container of a pod's manifest into what the runtime needs.
struct ContainerPreparation: Sendable {
  let paths: PodPaths
  let api: any PodAPI
  var reservation: ResourceReservation = ResourceReservation()
  /// As in ``PodVolumes``.
  var pathInSandbox: @Sendable (_ uid: String, _ directory: String) -> String? = { _, _ in nil }
  var localEntries: PodVolumes.LocalEntries = PodVolumes.LocalEntries()
  var hasSeccompDefault: Bool = false
  let objects: PodObjects = PodObjects()

  /// - Throws: ``PreparationError`` for what the pod's author must mend (`CreateContainerConfigError`).
  func configuration(
    _ pod: PodManifest, _ container: PodManifest.Container, image: Image, attempt: Int,
    backOffStep: Int, environment: [(name: String, value: String)], volumeImages: [String: Image] = [:]
  ) async throws -> ContainerConfiguration {
    let spec = pod.specification(of: container.name)
    var configuration = ContainerConfiguration(
      name: container.name, image: image, imageReference: container.image)
    configuration.attempt = attempt
    configuration.backOffStep = backOffStep
    configuration.environment = environment
    func expanded(_ key: String) -> [String]? {
      spec[key].array.map { $0.compactMap(\.string).map { Self.expand($0, environment) } }
    }
    configuration.command = expanded("command")
    configuration.arguments = expanded("args")
    configuration.workingDirectory = spec["workingDir"].string
    configuration.hasInput = spec["stdin"].bool ?? false
    configuration.closesInputOnce = spec["stdinOnce"].bool ?? false
    configuration.hasTerminal = spec["tty"].bool ?? false
    configuration.mounts = try await Disk.onThread { try mounts(pod, spec, environment, volumeImages) }
    if let kubelet = paths.kubelet { configuration.mounts = kubelet.addingRealPaths(to: configuration.mounts) }
    configuration.devices = try PodVolumes.devices(pod, spec, paths: paths)
    configuration.resources = Self.resources(pod, spec)
    configuration.security = Self.security(pod, spec, hasSeccompDefault: hasSeccompDefault)
    configuration.security.systemCallProfile = try Self.systemCallProfile(
      pod, spec, from: paths.systemCallProfiles)
    configuration.security.appArmorProfile = try await Disk.onThread {
      let confinement = Confinement.ofMachine
      try confinement.checkSELinux(pod, spec)
      return try confinement.appArmorProfile(pod, spec)
    }
    if let path = spec["terminationMessagePath"].string, !path.isEmpty {
      configuration.terminationMessagePath = path
    }
    configuration.speaksByLog = spec["terminationMessagePolicy"] == "FallbackToLogsOnError"
    configuration.logPath = paths.log(pod, container.name, attempt: attempt)
    return configuration
  }

  // MARK: Environment

  func variables(
    _ pod: PodManifest, _ container: PodManifest.Container, addresses: [String], podAddresses: [String]
  ) async throws -> [(name: String, value: String)] {
    let spec: Value = pod.specification(of: container.name)
    // The status in the API lags behind the sandbox that the container is to run in.
    var object = pod.object
    if let address = podAddresses.first {
      object["status"]["podIP"] = Value(address)
      object["status"]["podIPs"] = .array(podAddresses.map { ["ip": Value($0)] })
    }
    if let address = addresses.first {
      object["status"]["hostIP"] = Value(address)
      object["status"]["hostIPs"] = .array(addresses.map { ["ip": Value($0)] })
    }
    var environment: [(name: String, value: String)] = []
    var positions: [String: Int] = [:]
    var objects: EnvironmentSources = EnvironmentSources(self.objects, api: api, namespace: pod.namespace)
    func put(_ name: String, _ value: String) {
      if let index = positions[name] {
        environment[index].value = value
      } else {
        positions[name] = environment.count
        environment.append((name, value))
      }
    }
    let links = ServiceEnvironment.variables(
      await api.services(in: pod.namespace), namespace: pod.namespace,
      hasLinks: pod.object["spec"]["enableServiceLinks"].bool ?? true)
    for (name, value) in links { put(name, value) }
    for source in spec["envFrom"].elements {
      let prefix = source["prefix"].string ?? ""
      let kind = source.has("secretRef") ? "secret" : "configmap"
      let reference = source[kind == "secret" ? "secretRef" : "configMapRef"]
      let name = reference["name"].string ?? ""
      guard let found = try await objects.read(kind == "secret" ? .secret : .configMap, name) else {
        if reference["optional"].bool == true { continue }
        throw PreparationError("\(kind) \"\(name)\" not found")
      }
      for (key, value) in found.sorted(by: { $0.key < $1.key }) { put(prefix + key, value) }
    }
    for variable in spec["env"].elements {
      guard let name = variable["name"].string else { continue }
      let source = variable["valueFrom"]
      if source.isNull {
        let value: String = Self.replaceVariables(in: variable["value"].string ?? "") { name in
          positions[name].map { environment[$0].value } ?? "$(\(name))"
        }
        put(name, value)
      } else if let value = try await value(from: source, pod, spec, object, &objects) {
        put(name, value)
      }
    }
    return environment
  }

  /// The value of a variable; nil where an optional source is missing.
  private func value(
    from source: Value, _ pod: PodManifest, _ spec: Value, _ object: Value, _ objects: inout EnvironmentSources
  ) async throws -> String? {
    if let path = source["fieldRef"]["fieldPath"].string {
      guard let value = PodFields.value(path, of: object) else {
        throw PreparationError("field \"\(path)\" is not supported in fieldRef")
      }
      return value
    }
    if source.has("resourceFieldRef") {
      return try Self.resourceField(source["resourceFieldRef"], pod, spec, reservation, directory: paths.root)
    }
    if let reference: Value = source.find("fileKeyRef") {
      let name: String = reference["volumeName"].string ?? ""
      return try await Disk.onThread {
        guard pod.volume(name).has("emptyDir"), let volume = pathInSandbox(pod.uid, paths.volume(pod.uid, name)) else {
          throw PreparationError("fileKeyRef: the pod's sandbox has no emptyDir volume \"\(name)\"")
        }
        return try EnvironmentFile.value(of: reference, in: volume)
      }
    }
    for (kind, key) in [("configmap", "configMapKeyRef"), ("secret", "secretKeyRef")]
    where source.has(key) {
      let reference = source[key]
      let name = reference["name"].string ?? ""
      let wanted = reference["key"].string ?? ""
      let isOptional = reference["optional"].bool ?? false
      guard let values = try await objects.read(kind == "secret" ? .secret : .configMap, name) else {
        if isOptional { return nil }
        throw PreparationError("\(kind) \"\(name)\" not found")
      }
      guard let value = values[wanted] else {
        if isOptional { return nil }
        let words = kind == "secret" ? "Secret" : "ConfigMap"
        throw PreparationError(
          "couldn't find key \(wanted) in \(words) \(pod.namespace)/\(name)")
      }
      return value
    }
    throw PreparationError(
      "a variable's valueFrom \(source.members.first?.key ?? "") is not supported")
  }

  /// A container's limit or request as a number of `divisor`s, rounded up. What has no limit is limited by its
  /// pod's, or by what the node has for pods.
  ///
  /// - Parameters:
  ///   - spec: the container that is meant where the reference names none.
  ///   - directory: a path on the file system that holds what pods write.
  static func resourceField(
    _ reference: Value, _ pod: PodManifest, _ spec: Value, _ reservation: ResourceReservation, directory: String
  ) throws -> String {
    let own =
      reference["containerName"].string.map { pod.specification(of: $0) } ?? spec
    let path = reference["resource"].string ?? ""
    let parts = path.split(separator: ".", maxSplits: 1)
    guard parts.count == 2, ["limits", "requests"].contains(parts[0]) else {
      throw PreparationError("resource \"\(path)\" is not supported in resourceFieldRef")
    }
    let name = String(parts[1])
    var quantity = own["resources"][String(parts[0])][name].quantity ?? Quantity.zero
    // As under a kubelet, a limit for huge pages has no default.
    if parts[0] == "limits", quantity.isZero, !name.hasPrefix("hugepages-") {
      quantity = pod.object["spec"]["resources"]["limits"][name].quantity ?? .zero
      if quantity.isZero { quantity = reservation.allocatable(name, directory: directory) }
    }
    let divisor = reference["divisor"].quantity ?? Quantity.zero
    let unit = divisor.isZero ? Quantity(1) : divisor
    let (quotient, remainder) = quantity.nanoUnits.quotientAndRemainder(dividingBy: unit.nanoUnits)
    return "\(quotient + (remainder > 0 ? 1 : 0))"
  }

  /// Replaces `$(NAME)` by the variable's value; an unknown one stays, and `$$` is a dollar sign.
  static func expand(_ text: String, _ environment: [(name: String, value: String)]) -> String {
    replaceVariables(in: text) { name in environment.first { $0.name == name }?.value ?? "$(\(name))" }
  }

  /// The same for a path, in which every variable must have a value: an empty one could lead to the whole volume.
  static func expandPath(_ text: String, _ environment: [(name: String, value: String)]) throws -> String {
    try replaceVariables(in: text) { name in
      guard let value = environment.first(where: { $0.name == name })?.value, !value.isEmpty else {
        throw PreparationError("missing value for \(name)")
      }
      return value
    }
  }

  private static func replaceVariables(
    in text: String, by value: (String) throws -> String
  ) rethrows -> String {
    var result = ""
    var rest = Substring(text)
    while let dollar = rest.firstIndex(of: "$") {
      result += rest[..<dollar]
      rest = rest[rest.index(after: dollar)...]
      if rest.first == "$" {
        result += "$"
        rest.removeFirst()
      } else if rest.first == "(", let end = rest.firstIndex(of: ")") {
        result += try value(String(rest[rest.index(after: rest.startIndex)..<end]))
        rest = rest[rest.index(after: end)...]
      } else {
        result += "$"
      }
    }
    return result + rest
  }

  // MARK: Mounts

  private func mounts(
    _ pod: PodManifest, _ spec: Value, _ environment: [(name: String, value: String)], _ images: [String: Image]
  ) throws -> [ContainerConfiguration.Mount] {
    let volumes = pod.object["spec"]["volumes"].elements
    // The volumes whose files only the node writes.
    var published: Set<String> = []
    let mounts: [ContainerConfiguration.Mount] = try spec["volumeMounts"].elements.map { mount in
      let name = mount["name"].string ?? ""
      guard let volume = volumes.first(where: { $0["name"].string == name }) else {
        throw PreparationError("volume \"\(name)\" of a volumeMount does not exist")
      }
      let target = mount["mountPath"].string ?? ""
      guard !target.isEmpty else { throw PreparationError("the volumeMount of volume \"\(name)\" has no mountPath") }
      guard !target.utf8.contains(0) else { throw PreparationError("mountPath \(quoted(target)) contains a NUL") }
      guard var source = heldPath(of: name, pod) ?? path(of: volume, pod) else {
        throw PreparationError("volume \"\(name)\" no longer exists")
      }
      // Not sooner, because an init container may create a file there; and each time, because it may have been removed.
      if volume.has("hostPath"), ["", "DirectoryOrCreate"].contains(volume["hostPath"]["type"].string ?? ""),
        try !Disk.isPresent(source)
      {
        try Disk.makeDirectories(source, mode: 0o755)
      }
      let subPath =
        try mount["subPathExpr"].string.map { try Self.expandPath($0, environment) } ?? mount["subPath"].string
      var part = ""
      if let subPath, !subPath.isEmpty {
        let inMemory: String? = volume["emptyDir"]["medium"].isEmpty ? nil : pathInSandbox(pod.uid, source)
        (source, part) = try Self.resolve(subPath, in: source)
        if let inMemory { try Self.checkLinks(of: subPath, in: inMemory) }
      }
      let options = try PodVolumes.mountOptions(of: paths.volume(pod.uid, name))
      let isPublished: Bool = ["configMap", "secret", "projected", "downwardAPI"].contains(where: volume.has)
      if isPublished { published.insert(source) }
      var result = ContainerConfiguration.Mount(
        source: source, part: part, target: target.isAbsolutePath ? target : "/" + target,
        isReadOnly: (mount["readOnly"].bool ?? false) || options.contains("ro")
          || volume["persistentVolumeClaim"]["readOnly"] == true || isPublished || volume.has("image"),
        isReadOnlyBelow: Self.isReadOnlyBelow(mount),
        propagation: mount["mountPropagation"].string.flatMap(ContainerConfiguration.MountPropagation.init)
          ?? .separate)
      result.image = images[name]
      result.options = options.filter { $0 != "ro" }
      return result
    }
    try makeMountPoints(of: mounts, in: published, pod)
    return mounts
  }

  /// Creates the mount points that lie inside the given volumes, since runc can't create them in a read-only mount.
  private func makeMountPoints(of mounts: [ContainerConfiguration.Mount], in volumes: Set<String>, _ pod: PodManifest)
    throws
  {
    let targets: [[String]] = mounts.map { $0.target.pathSegments.filter { $0 != "." } }
    for (mount, target) in zip(mounts, targets) where !mount.target.mayClimbPath {
      let parent: Int? = mounts.indices.filter { targets[$0].count < target.count && target.starts(with: targets[$0]) }
        .max { targets[$0].count < targets[$1].count }
      guard let parent, mounts[parent].part.isEmpty, volumes.contains(mounts[parent].source) else { continue }
      let names: [String] = [mounts[parent].source] + target.dropFirst(targets[parent].count)
      let place: String = names.joined(separator: "/")
      guard try Disk.kindIfPresent(place) == nil else { continue }
      // Only the sandbox has the files of a volume in memory, such as a Secret's.
      let source: String =
        mount.part.isEmpty ? mount.source : "\(pathInSandbox(pod.uid, mount.source) ?? mount.source)/\(mount.part)"
      let isFile: Bool = mount.image == nil && Disk.type(source).map { $0 != S_IFDIR } == true
      try Disk.makeDirectories(names.dropLast(isFile ? 1 : 0).joined(separator: "/"))
      if isFile { _ = try Descriptor(opening: place, O_WRONLY | O_CREAT | O_NOFOLLOW, mode: 0o644) }
    }
  }

  /// Where a volume lies on the node; nil for a claim's that is gone.
  private func path(of volume: Value, _ pod: PodManifest) -> String? {
    if let path = volume["hostPath"]["path"].string { return paths.host(path) }
    let path = paths.volume(pod.uid, volume["name"].string ?? "")
    return PodVolumes.isLinked(volume) ? Disk.target(ofLink: path) : path
  }

  /// Where a `local` volume still is after the host has unmounted it. Its own path would give a restarted database the
  /// empty directory under the mount point.
  private func heldPath(of name: String, _ pod: PodManifest) -> String? {
    guard let entry: KubeletPodFolder.Entry = localEntries.byVolume.withLock({ $0[name] }),
      let place: String = paths.kubeletFolder(pod.uid)?.heldPlace(of: entry)
    else { return nil }
    // A sandbox to which the node's mounts don't propagate has missed the unmount too.
    return Disk.isSameFile(place, pathInSandbox(pod.uid, place) ?? place) ? place : nil
  }

  /// The volumes in which containers may mount what the node is to see. Those in memory are the pod's alone.
  func sharedPaths(_ pod: PodManifest) -> [String] {
    let spec = pod.object["spec"]
    let mounts: [Value] = pod.volumeMounts.flatMap(\.self)
    let names = Set(mounts.filter { $0["mountPropagation"] == "Bidirectional" }.compactMap { $0["name"].string })
    let found = Set(
      spec["volumes"].elements.filter { volume in
        names.contains(volume["name"].string ?? "") && volume["emptyDir"]["medium"] != "Memory"
      }.compactMap { path(of: $0, pod) }.compactMap { Disk.realPath($0) })
    // What lies in another is shared with it. By itself it would be mounted on the node once more, for good.
    return found.filter { place in !found.contains { $0 != "/" && place.hasPrefix($0 + "/") } }.sorted()
  }

  /// Whether a mount is to be read-only with all that is mounted below it.
  static func isReadOnlyBelow(_ mount: Value) -> Bool {
    mount["readOnly"] == true && ["Enabled", "IfPossible"].contains(mount["recursiveReadOnly"].string)
      && ["None", nil].contains(mount["mountPropagation"].string)
  }

  /// The part of a volume that a subPath names. Links on the way must stay in the volume and lead somewhere. What isn't
  /// there yet is created by ``VolumePart``, which also confines links that appear later.
  static func resolve(_ subPath: String, in volume: String) throws -> (volume: String, part: String) {
    guard !subPath.isAbsolutePath, !subPath.mayClimbPath else {
      throw PreparationError("subPath \"\(subPath)\" must not be absolute, or contain '..'")
    }
    guard let root = Disk.realPath(volume) else { return (volume, subPath) }
    var reached = root
    for name in subPath.pathSegments {
      let next = "\(reached)/\(name)"
      let real = Disk.realPath(next)
      if real == nil, Disk.kind(next) == nil {
        guard Disk.kind(reached) == .directory, access(reached, W_OK) == 0 || errno != EROFS else {
          throw PreparationError(
            "subPath \"\(subPath)\" is missing, and can't be created in a file or a read-only volume")
        }
        return (root, subPath)
      }
      guard let real, real.relativePath(in: root) != nil else {
        throw PreparationError("subPath \"\(subPath)\" escapes its volume")
      }
      reached = real
    }
    return (root, reached.relativePath(in: root) ?? "")
  }

  /// Checks the links of a subPath in a volume that only the sandbox has. They are followed by hand, because `realpath`
  /// would leave the sandbox's mount namespace.
  static func checkLinks(of subPath: String, in volume: String) throws {
    let refusal: PreparationError = PreparationError("subPath \"\(subPath)\" escapes its volume")
    var (reached, pending): ([String], [String]) = ([], subPath.pathSegments.reversed())
    // The pending names from this index on come from links, so they must exist.
    var firstLinked: Int = pending.count
    // The bound is the kernel's.
    var linksLeft: Int = 40
    while let name: String = pending.popLast() {
      let place: String = ([volume] + reached + [name]).joined(separator: "/")
      if name == ".." {
        guard reached.popLast() != nil else { throw refusal }
      } else if let target: String = Disk.target(ofLink: place) {
        guard !target.isAbsolutePath, linksLeft > 0 else { throw refusal }
        (firstLinked, linksLeft) = (min(firstLinked, pending.count), linksLeft - 1)
        pending += target.pathSegments.reversed()
      } else if Disk.kind(place) == nil {
        guard pending.count < firstLinked else { throw refusal }
        return
      } else if name != "." {
        reached.append(name)
      }
    }
  }

  // MARK: Limits and privileges

  static func resources(_ pod: PodManifest, _ spec: Value) -> ContainerConfiguration.Resources {
    var result = ContainerConfiguration.Resources(limitsOf: spec["resources"])
    result.specification = spec.find("resources") ?? .object([:])
    result.podSpecification = pod.object["spec"].find("resources") ?? [:]
    result.summedLimits = ContainerConfiguration.Resources.summedLimits(of: PodView(pod.object))
    let requests = spec["resources"]["requests"]
    result.cpuShares = ContainerConfiguration.Resources.cpuShares(result.specification)
    // Programs size themselves by the limits of their own cgroup, so it shows those of the pod.
    let whole = ContainerConfiguration.Resources(limitsOf: result.podSpecification)
    result.cpuQuota = result.cpuQuota ?? whole.cpuQuota
    result.memoryLimitBytes = result.memoryLimitBytes ?? whole.memoryLimitBytes
    switch PodView(pod.object).qosClass {
    case .guaranteed: result.oomScoreAdjustment = -997
    case .bestEffort: result.oomScoreAdjustment = 1_000
    case .burstable:
      // The less of the machine's memory it asked for, the sooner it goes.
      let memory = max(1, Machine.memoryBytes)
      // What the pod requests beyond its containers counts for them in equal parts.
      let spare: Int64 = max(
        0,
        (result.podSpecification["requests"]["memory"].quantity?.value ?? 0)
          - PodView(pod.object).containerRequests["memory"].value)
      var own: Int64 = requests["memory"].quantity?.value ?? 0
      // A sidecar must not go before all the containers that it serves.
      if pod.container(spec["name"].string ?? "")?.isSidecar == true {
        let served: [Value] = PodView(pod.object).containers
        own = max(own, served.map { $0["resources"]["requests"]["memory"].quantity?.value ?? 0 }.min() ?? 0)
      }
      let request: Int64 =
        min(max(0, own), memory)
        + min(spare, memory) / Int64(max(1, pod.containers.count + pod.initContainers.count))
      let share = Int64((Int128(request) * 1_000 / Int128(memory)))
      result.oomScoreAdjustment = min(max(1_000 - share, 3), 999)
    }
    // Without these the node's other pods are worth little.
    if pod.object["spec"]["priorityClassName"] == "system-node-critical" { result.oomScoreAdjustment = -997 }
    return result
  }

  static func security(_ pod: PodManifest, _ spec: Value, hasSeccompDefault: Bool = false)
    -> ContainerConfiguration.Security
  {
    let own = spec["securityContext"]
    let shared = pod.object["spec"]["securityContext"]
    var result = ContainerConfiguration.Security()
    result.userID = own["runAsUser"].integer ?? shared["runAsUser"].integer
    result.groupID = own["runAsGroup"].integer ?? shared["runAsGroup"].integer
    result.mustNotBeRoot = own["runAsNonRoot"].bool ?? shared["runAsNonRoot"].bool ?? false
    result.supplementalGroups = shared["supplementalGroups"].elements.compactMap(\.integer)
    if let group = shared["fsGroup"].integer { result.supplementalGroups.append(group) }
    result.joinsGroupsOfImage = shared["supplementalGroupsPolicy"] != "Strict"
    result.isPrivileged = own["privileged"].bool ?? false
    result.hasUnmaskedProc = own["procMount"] == "Unmasked" && pod.object["spec"]["hostUsers"] == false
    result.hasReadOnlyRoot = own["readOnlyRootFilesystem"].bool ?? false
    result.allowsPrivilegeEscalation = own["allowPrivilegeEscalation"].bool ?? true
    let profile: Value = seccompProfile(pod, spec)
    result.filtersSystemCalls = profile.isNull ? hasSeccompDefault : profile["type"] == "RuntimeDefault"
    result.addedCapabilities = own["capabilities"]["add"].strings
    result.droppedCapabilities = own["capabilities"]["drop"].strings
    return result
  }

  private static func seccompProfile(_ pod: PodManifest, _ spec: Value) -> Value {
    let own = spec["securityContext"]["seccompProfile"]
    return own.isNull ? pod.object["spec"]["securityContext"]["seccompProfile"] : own
  }

  /// The profile of the node's own that the container names (`Localhost`).
  static func systemCallProfile(
    _ pod: PodManifest, _ spec: Value, from directory: String
  ) throws -> Value? {
    let profile = seccompProfile(pod, spec)
    guard profile["type"] == "Localhost" else { return nil }
    let path = "\(directory)/\(profile["localhostProfile"].string ?? "")"
    do {
      let document = try Disk.readJSON(path)
      // A file that says `null` would leave the container without a filter.
      guard document["defaultAction"].string != nil else { throw PreparationError("the profile has no defaultAction") }
      return document
    } catch {
      throw PreparationError("cannot load seccomp profile \"\(path)\"", cause: error)
    }
  }
}
