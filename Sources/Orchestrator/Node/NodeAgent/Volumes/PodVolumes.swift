import Containers
import Devices
import Glibc
import Images
import KubeAPI
import Linux
import Primitives
import Synchronization
import VolumeMounts

/// Fills a pod's volumes: directories on the node that its containers mount.
///
/// Content that comes from the API (config maps, secrets, the pod's own fields) is written as a whole into
/// a new directory, to which a link `..data` is then switched; the visible names are links through
/// `..data`. So a container sees either all of the old content or all of the new, and Kubernetes'
/// clients, which watch for exactly that link, work.
///
/// What can't be provided is an error that names the volume, never an empty directory: a container
/// would take that for the truth. The one exception is a projected service account token where the API
/// server gives none, because every pod has one by default and few use it.
struct PodVolumes: Sendable {
  let paths: PodPaths
  let api: any PodAPI
  let reservation: ResourceReservation
  let mounts: VolumeManager?
  let tokens = TokenCache()
  let secrets: SecretContent = SecretContent()
  let localEntries: LocalEntries = LocalEntries()
  let resizable: ResizableVolumes = ResizableVolumes()
  let groups: AnnotatedGroups = AnnotatedGroups()
  let identity: PodIdentity
  /// How the agent reaches a directory in the running sandbox of a pod; nil while there is none.
  let pathInSandbox: @Sendable (_ uid: String, _ directory: String) -> String?

  init(
    paths: PodPaths, api: any PodAPI, reservation: ResourceReservation = ResourceReservation(),
    mounts: VolumeManager? = nil, certificates: PodIdentity.Node? = nil,
    pathInSandbox: @escaping @Sendable (_ uid: String, _ directory: String) -> String? = { _, _ in nil }
  ) {
    self.paths = paths
    self.api = api
    self.reservation = reservation
    self.mounts = mounts
    identity = PodIdentity(node: certificates)
    self.pathInSandbox = pathInSandbox
  }

  enum Limits {
    /// The content of one volume from the API, in bytes; objects are no larger than 1.5 MiB each.
    static let contentBytes = 16 << 20
    /// How long after a volume could not be brought up to date the next try comes; kubelet's time.
    static let retry: Duration = .seconds(60)
    /// The interval between reads of a `local` PersistentVolume, whose owner may raise its capacity.
    static let capacityCheck: Duration = .seconds(60)
  }

  /// Directories in memory that the sandbox mounts. What lies there counts as the containers' memory, so none
  /// holds more than they may use together, or than the node has for pods.
  func memoryVolumes(_ pod: PodManifest) -> [SandboxConfiguration.MemoryVolume] {
    let view = PodView(pod.object)
    let isLimited: Bool =
      pod.object["spec"]["resources"]["limits"].has("memory")
      || ContainerConfiguration.Resources.summedLimits(of: view)["limits"].has("memory")
    let memory = isLimited ? view.limits.find("memory")?.value : nil
    return pod.object["spec"]["volumes"].elements.compactMap { volume in
      if let name = volume["name"].string, let huge = try? HugePages.volume(volume["emptyDir"], of: view) {
        return .init(path: paths.volume(pod.uid, name), sizeBytes: huge.bytes, hugePageBytes: huge.pageBytes)
      }
      guard let name = volume["name"].string, volume["emptyDir"]["medium"].string == "Memory"
      else { return nil }
      let allocatable: Int64 = reservation.allocatable("memory", directory: paths.root).value
      let sizes = [volume["emptyDir"]["sizeLimit"].quantity?.value, memory, allocatable].compactMap { $0 }
      return .init(path: paths.volume(pod.uid, name), sizeBytes: sizes.filter { $0 > 0 }.min())
    }
  }

  private static let kindsWithContent: Set<String> = [
    "configMap", "secret", "downwardAPI", "projected",
  ]

  /// The config maps and secrets whose content the pod's volumes show.
  static func references(_ pod: PodManifest) -> Set<ObjectReference> {
    let names = PodReferences(volumes: .array(pod.usedVolumes))
    return Set(
      names.configMaps.map { ObjectReference(.configMap, namespace: pod.namespace, name: $0) }
        + names.secrets.map { ObjectReference(.secret, namespace: pod.namespace, name: $0) })
  }

  /// Brings the content that comes from the API up to date. A volume for which that fails, or whose source is gone,
  /// keeps what it has.
  ///
  /// - Returns: after how long to do so again, for the sake of a token or of what failed; nil for no such time.
  func refresh(_ pod: PodManifest) async -> Duration? {
    var retry: Duration?
    for volume in pod.usedVolumes {
      guard let name = volume["name"].string,
        let source = volume.members.first(where: { Self.kindsWithContent.contains($0.key) })
      else { continue }
      do {
        try await prepare(pod, name, source.key, source.value)
      } catch {
        retry = Limits.retry
        // An API server that is away is no news about this volume.
        let isRefusal: Bool = (error as? StatusError).map { $0.code < 500 && $0.code != 429 } ?? false
        guard isRefusal || error is PreparationError || error is SystemError, !Task.isCancelled else { continue }
        warn(pod, "FailedMount", "MountVolume.SetUp failed for volume \"\(name)\" : \(error)")
      }
    }
    return [tokens.timeToRenewal, retry].compactMap(\.self).min()
  }

  /// Prepares the volumes that a pod's containers use; directories that are there already stay. A volume that fails
  /// doesn't hold up the others, one of which may be the cure: a CSI driver may create a Secret that the pod mounts.
  ///
  /// - Parameter mounted: called when it is worth trying again after ``MountPending``.
  func prepare(_ pod: PodManifest, mounted: @escaping @Sendable () -> Void = {}) async throws {
    var isPending = false
    var failures: [PreparationError] = []
    try Disk.makeDirectories(paths.volumes(pod.uid), mode: 0o750)
    // The sandbox mounts these at its start, used or not: an ephemeral container may come for one later.
    for volume in memoryVolumes(pod) { try emptyDirectory(at: volume.path, pod) }
    for volume in pod.usedVolumes {
      let name = volume["name"].string ?? ""
      guard let source = volume.members.first(where: { $0.key != "name" }) else {
        try emptyDirectory(at: paths.volume(pod.uid, name), pod)
        continue
      }
      do {
        try await prepare(pod, name, source.key, source.value, mounted)
      } catch is MountPending {
        isPending = true
      } catch let error where error is WrongNode || error is UnusableClaim {
        failures.append(PreparationError("\(error)"))
      } catch let error where !Task.isCancelled {
        failures.append(PreparationError("MountVolume.SetUp failed for volume \"\(name)\" ", cause: error))
      }
    }
    if let first = failures.first {
      throw failures.count == 1 ? first : PreparationError(failures.map { "\($0)" }.joined(separator: "; "))
    }
    if isPending { throw MountPending() }
  }

  private func prepare(
    _ pod: PodManifest, _ name: String, _ kind: String, _ source: Value, _ mounted: @escaping @Sendable () -> Void = {}
  ) async throws {
    switch kind {
    case "emptyDir":
      let medium = source["medium"].string ?? ""
      guard try medium.isEmpty || medium == "Memory" || HugePages.volume(source, of: PodView(pod.object)) != nil else {
        throw PreparationError("emptyDir medium \"\(medium)\" is not supported")
      }
      try emptyDirectory(at: paths.volume(pod.uid, name), pod)
    // The runtime mounts it with each container.
    case "image": break
    case "hostPath":
      // The sandbox shares a path with the node at its own start, so that path can't wait for a container.
      let isShared: Bool = pod.volumeMounts.joined().contains {
        $0["name"].string == name && $0["mountPropagation"] == "Bidirectional"
      }
      try await hostPath(source, createsUntyped: isShared)
    case "persistentVolumeClaim", "ephemeral":
      let volume: Value = try await persistentVolume(for: name, pod)
      groups.note(volume, as: name)
      let link: String = paths.volume(pod.uid, name)
      let isNewDevice: Bool = volume["spec"]["volumeMode"] == "Block" && Disk.kind(link) == nil
      if try await !mount(name, of: pod, persistentVolume: volume, changed: mounted) {
        try await claimed(name, pod, volume, mounted)
      }
      guard isNewDevice else { return }
      let message: String = "MapVolume.MapPodDevice succeeded for volume \"\(AnyObjectView(volume).name)\""
      api.announce(
        .init(isWarning: false, reason: "SuccessfulMountVolume", message: message, container: ""), about: pod)
    case "configMap", "secret", "downwardAPI", "projected":
      var files: Files = Files(nested: NestedMounts(in: name, pod))
      let mode = source["defaultMode"].int.map { mode_t(truncatingIfNeeded: $0) & 0o777 } ?? 0o644
      let sources =
        kind == "projected"
        ? source["sources"].elements
        : [.object([kind == "secret" ? "secret" : kind: source])]
      for (index, source) in sources.enumerated() {
        for member in source.members {
          try await collect(pod, member.key, member.value, at: (name, index), mode, &files)
        }
      }
      if Self.secretKinds.contains(kind) {
        try keep(files, inSecretVolume: name, of: pod)
      } else {
        try publish(files, to: paths.volume(pod.uid, name), group: fsGroup(pod))
      }
    default:
      if try await mount(name, of: pod, persistentVolume: .null, changed: mounted) { return }
      throw PreparationError("volumes of type \(kind) are not supported by this node")
    }
  }

  private func persistentVolume(for name: String, _ pod: PodManifest) async throws -> Value {
    do {
      let claim: String = PodView(pod.object).claims.first { $0.volume == name }?.claim ?? ""
      let volume: Value = try await api.volume(ofClaim: claim, for: pod)
      if let problem = Self.problem(withMode: volume["spec"]["volumeMode"].string, of: name, pod) {
        throw PreparationError(problem)
      }
      return volume
    } catch let error as PreparationError {
      throw UnusableClaim(volume: name, reason: "\(error)")
    }
  }

  /// What keeps containers from using a claimed volume the way they want to: as files or as a block device.
  static func problem(withMode mode: String?, of name: String, _ pod: PodManifest) -> String? {
    let mode = mode ?? "Filesystem"
    let spec = pod.object["spec"]
    let unfit = mode == "Block" ? "volumeMounts" : "volumeDevices"
    for container in spec["initContainers"].elements + spec["containers"].elements
    where container[unfit].elements.contains(where: { $0["name"].string == name }) {
      return "volume \(name) has volumeMode \(mode), but is specified in \(unfit)"
    }
    return nil
  }

  func fsGroup(_ pod: PodManifest) -> UInt32? {
    pod.object["spec"]["securityContext"]["fsGroup"].integer.flatMap { UInt32(exactly: $0) }
  }

  private func emptyDirectory(at path: String, _ pod: PodManifest) throws(SystemError) {
    if try Disk.isPresent(path) { return }
    // The directory gets its name last, or the attempt after a failure or a crash would take it for a finished one.
    let draft: String = path + ".new"
    try Disk.makeDirectories(draft, mode: 0o777)
    let group: UInt32? = fsGroup(pod)
    if let group { try Disk.checkChown(chown(draft, 0, group), path) }
    // New files inherit the group.
    guard chmod(draft, group == nil ? 0o777 : 0o2777) == 0 else { throw SystemError("chmod", path) }
    guard rename(draft, path) == 0 else { throw SystemError("rename", path) }
  }

  /// Leads a pod's volume to what its claim has.
  private func claimed(_ name: String, _ pod: PodManifest, _ volume: Value, _ mounted: @escaping @Sendable () -> Void)
    async throws
  {
    let source: Value = volume["spec"]
    let link = paths.volume(pod.uid, name)
    if source["accessModes"].strings.contains("ReadWriteOncePod") {
      try reserve(claimUID: source["claimRef"]["uid"].string ?? "", for: pod, isInUse: Disk.kind(link) != nil)
    }
    let path: String
    if let host = source["hostPath"]["path"].string {
      try await hostPath(source["hostPath"], createsUntyped: true)
      path = paths.host(host)
    } else if let device = source["local"]["path"].string, source["volumeMode"] == "Block" {
      guard Disk.type(device) == S_IFBLK else { throw PreparationError("path \"\(device)\" is not a block device") }
      path = device
    } else if let local = try VolumeHomes(directory: paths.root + "/volumes").path(of: VolumeView(volume)) {
      // Apart, as below: a file system of the network may never answer.
      let type = try await Disk.onThread { Disk.type(local) }
      if type == S_IFBLK, try await mount(name, of: pod, persistentVolume: volume, isDevice: true, changed: mounted) {
        return
      }
      guard type == S_IFDIR else {
        throw PreparationError(
          "path \"\(local)\" " + (type == nil ? "does not exist" : "is neither a directory nor a block device"))
      }
      path = local
      // Once for each pod. A hostPath's is the host's own business.
      if let group = fsGroup(pod), Disk.kind(link) == nil, !isOnlyRead(name, pod) {
        let policy = pod.object["spec"]["securityContext"]["fsGroupChangePolicy"].string
        let owner = VolumeGroup(group: group, trustsRoot: policy == "OnRootMismatch")
        // Whoever has a million files there must not hold up the agent's lease.
        let warning: String? = try await VolumeGroup.warningIfSlow(
          volume: name, warn: { warn(pod, VolumeGroup.slowReason, $0) },
          { try owner.own(local, isInUse: isInUse(local, besides: pod)) })
        if let warning { warn(pod, VolumeGroup.inUseReason, warning) }
      }
    } else {
      throw PreparationError("this node can mount only csi, nfs, hostPath and local PersistentVolumes")
    }
    let options = source["mountOptions"].strings + (isOnlyRead(name, pod) ? ["ro"] : [])
    try self.link(name, of: pod, to: path, options: options)
    guard source.has("local"), let own = volume["metadata"]["name"].string else { return }
    localEntries.byVolume.withLock {
      $0[name] = .init(kind: source["volumeMode"] == "Block" ? .device : .local, name: own, source: path)
    }
    await followSize(of: volume, as: name, pod)
  }

  func warn(_ pod: PodManifest, _ reason: String, _ message: String) {
    api.announce(.init(isWarning: true, reason: reason, message: message, container: ""), about: pod)
  }

  /// Whether a volume of another running pod leads to this directory.
  private func isInUse(_ directory: String, besides pod: PodManifest) -> Bool {
    Disk.names(in: paths.pods).contains { uid in
      uid != pod.uid && pathInSandbox(uid, paths.volumes(uid)) != nil
        && Disk.names(in: paths.volumes(uid)).contains { Disk.target(ofLink: paths.volume(uid, $0)) == directory }
    }
  }

  /// No volume's name has a dot.
  static let optionsSuffix: String = ".options"

  /// Those of a PersistentVolume's `mountOptions` that restrict a bind mount. The others concern a file system.
  static func restrictions(among options: [String]) -> [String] {
    let given = options.flatMap { $0.split(atByte: ",") }.map(\.trimmingSpace)
    return ["ro", "noexec", "nosuid", "nodev"].filter(given.contains)
  }

  /// The restrictions with which containers mount the claim that a pod's volume leads to.
  static func mountOptions(of volume: String) throws -> [String] {
    let path: String = volume + optionsSuffix
    guard let bytes: [UInt8] = try Disk.ifPresent(Disk.read(path)) else { return [] }
    guard let options: Value = try? Value(json: bytes) else { throw PreparationError("\(path) is damaged") }
    return options.strings
  }

  private func isOnlyRead(_ name: String, _ pod: PodManifest) -> Bool {
    let volume = pod.object["spec"]["volumes"].elements.first { $0["name"].string == name }
    return volume?["persistentVolumeClaim"]["readOnly"].bool ?? false
  }

  private func hostPath(_ source: Value, createsUntyped: Bool) async throws {
    let path = paths.host(source["path"].string ?? "")
    if let kubelet = paths.kubelet, path.hasPrefix(kubelet.path) { try await mounts?.shareRoot() }
    try await Disk.onThread { try Self.checkHostPath(path, source, createsUntyped) }
  }

  private static func checkHostPath(_ path: String, _ source: Value, _ createsUntyped: Bool) throws {
    guard path.isAbsolutePath, !path.mayClimbPath else {
      throw PreparationError("hostPath \"\(path)\" must be absolute and without '..'")
    }
    let kind = source["type"].string ?? ""
    let found = Disk.type(path)
    let exists: Bool = try Disk.isPresent(path)
    func check(_ type: mode_t, _ words: String) throws {
      guard found == type else {
        throw PreparationError("hostPath type check failed: \(path) is not a \(words)")
      }
    }
    switch kind {
    case "": if !exists, createsUntyped { try Disk.makeDirectories(path, mode: 0o755) }
    case "DirectoryOrCreate":
      if !exists {
        try Disk.makeDirectories(path, mode: 0o755)
      } else {
        try check(S_IFDIR, "directory")
      }
    case "FileOrCreate":
      if exists { return try check(S_IFREG, "file") }
      // A rename would replace a lock file that another pod or the host has just created.
      _ = try Descriptor(opening: path, O_RDONLY | O_CREAT | O_NONBLOCK, mode: 0o644)
    case "Directory": try check(S_IFDIR, "directory")
    case "File": try check(S_IFREG, "file")
    case "Socket": try check(S_IFSOCK, "socket file")
    case "CharDevice": try check(S_IFCHR, "character device")
    case "BlockDevice": try check(S_IFBLK, "block device")
    default: throw PreparationError("hostPath type \"\(kind)\" is unknown")
    }
  }
}
