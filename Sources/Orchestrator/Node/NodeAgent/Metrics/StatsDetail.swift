import Containers
import Glibc
import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Prometheus
import Synchronization
import VolumeMounts

/// What `/stats/summary` tells of files, networks and processes. It is looked up when somebody asks, because files are
/// counted one by one.
struct StatsDetail: Sendable {
  let paths: PodPaths
  let runtime: any ContainerRuntime
  let mounts: VolumeManager
  /// A pod as the API has it, by namespace and name.
  let manifest: @Sendable (String, String) -> Value?

  func added(to document: Value, _ snapshot: ResourceSampler.Snapshot) async -> Value {
    let now = Timestamp.wallClock()
    return await look { describe(document, snapshot, now) } ?? document
  }

  /// Looks at volumes. At a file system that doesn't answer, each look keeps a thread: so there are few at a time.
  private func look<Result: Sendable>(_ work: @escaping @Sendable () -> Result) async -> Result? {
    defer { Self.looks.subtract(1, ordering: .relaxed) }
    guard Self.looks.add(1, ordering: .relaxed).oldValue < 4 else { return nil }
    return try? await Disk.onThread(work)
  }

  private func describe(_ document: Value, _ snapshot: ResourceSampler.Snapshot, _ now: Timestamp) -> Value {
    var document = document
    var node = document["node"]
    if let disk = Self.files(paths.root, nil, now) {
      node["fs"] = disk
      let own = runtime as? any NodeRuntime
      let images = own.flatMap { Self.files($0.imageDirectory, nil, now) } ?? disk
      node["runtime"] = ["imageFs": images, "containerFs": own?.writesBesideImages == true ? images : disk]
    }
    node["network"] = Self.network(NetworkUsage.interfaces(ofProcess: "self"), now)
    if let tasks = Machine.tasks {
      node["rlimit"] = ["time": Value(now), "maxpid": Value(tasks.most), "curproc": Value(tasks.count)]
    }
    document["node"] = node
    document["pods"] = .array(
      zip(document["pods"].elements, snapshot.pods).map { describe($0, $1, now) })
    return document
  }

  private func describe(_ value: Value, _ pod: ResourceSampler.Pod, _ now: Timestamp) -> Value {
    var value = value
    let object = manifest(pod.namespace, pod.name) ?? .null
    var own = Disk.Size()
    value["containers"] = .array(
      zip(value["containers"].elements, pod.containers).map { told, container in
        var told = told
        let id = ContainerID(rawValue: container.id)
        let log = runtime.logPath(id).map { ContainerLog.diskUsage(of: $0) }
        for (key, size) in [("rootfs", runtime.writtenSize(id)), ("logs", log)] {
          guard let size, let files = Self.files(paths.root, size, now) else { continue }
          own.bytes += size.bytes
          own.files += size.files
          told[key] = files
        }
        return told
      })
    if let count = pod.sample?.usage.processes { value["process_stats"] = ["process_count": Value(count)] }
    if !pod.interfaces.isEmpty { value["network"] = Self.network(pod.interfaces, now) }

    let claims = PodView(object).claims
    var volumes: [Value] = []
    for volume in PodManifest(object).usedVolumes where !volume.has("hostPath") {
      let name = volume["name"].string ?? ""
      var path = paths.volume(pod.uid, name)
      let claim = claims.first { $0.volume == name }?.claim
      var size: Disk.Size?
      if !volume["emptyDir"]["medium"].isEmpty || PodVolumes.secretKinds.contains(where: volume.has) {
        // Each is a file system of its own, which only the sandbox may have mounted.
        guard let inside: String = runtime.path(path, in: SandboxID(rawValue: pod.sandbox)) else { continue }
        path = inside
      } else if volume.has("emptyDir") || volume.has("configMap") {
        size = own.add(path)
      } else if !PodVolumes.isLinked(volume) {
        size = Disk.size(of: path)
      }
      guard var told = usage(ofVolume: path).map({ Self.files($0, size, now) }) else { continue }
      told["name"] = Value(name)
      if let claim { told["pvcRef"] = ["name": Value(claim), "namespace": Value(pod.namespace)] }
      volumes.append(told)
    }
    if !volumes.isEmpty { value["volume"] = .array(volumes) }
    if let files = Self.files(paths.root, own, now) { value["ephemeral-storage"] = files }
    return value
  }

  /// - Parameter size: what is used; nil for all that is used of the file system.
  private static func files(_ path: String, _ size: Disk.Size?, _ now: Timestamp) -> Value? {
    VolumeUsage(ofFileSystem: path).map { files($0, size, now) }
  }

  private static func files(_ disk: VolumeUsage, _ size: Disk.Size?, _ now: Timestamp) -> Value {
    [
      "time": Value(now), "availableBytes": Value(disk.bytes.available), "capacityBytes": Value(disk.bytes.total),
      "usedBytes": Value(size?.bytes ?? disk.bytes.used), "inodesFree": Value(disk.inodes.available),
      "inodes": Value(disk.inodes.total), "inodesUsed": Value(size?.files ?? disk.inodes.used),
    ]
  }

  /// A `csi` or `nfs` volume is never asked here: its server may be dead.
  private func usage(ofVolume path: String) -> VolumeUsage? {
    guard let target = Disk.target(ofLink: path) else { return VolumeUsage(ofFileSystem: path) }
    if let kubelet = paths.kubelet, target.hasPrefix(kubelet.path + "/") { return mounts.usage(at: target) }
    return Disk.type(target) == S_IFBLK ? nil : VolumeUsage(ofFileSystem: target)
  }

  private static func network(_ interfaces: [NetworkUsage], _ now: Timestamp) -> Value {
    // Source: Kubernetes, `defaultNetworkInterfaceName`.
    var value = interfaces.first { $0.name == "eth0" }?.json ?? ["name": ""]
    value["time"] = Value(now)
    value["interfaces"] = .array(interfaces.map(\.json))
    return value
  }

  /// The node's file system, and what each container has written there.
  struct ContainerFiles: Sendable {
    var device: String
    var totalBytes: Int64
    var usedBytes: Int64
    /// By the containers' ids.
    var containers: [String: Int64]
  }

  /// What was counted last. Prometheus asks every few seconds, and a container may have a million files.
  private static let counted = Mutex<(at: MonotonicTime?, bytes: [String: Int64])>((nil, [:]))
  private static let countingInterval = Duration.seconds(60)

  func containerFiles(_ snapshot: ResourceSampler.Snapshot) async -> ContainerFiles? {
    let files = await look { () -> ContainerFiles? in
      var info = stat()
      guard let disk = Disk.capacity(of: paths.root), stat(paths.root, &info) == 0 else { return nil }
      let last = Self.counted.withLock { $0 }
      let isFresh = last.at.map { MonotonicTime.now - $0 < Self.countingInterval } ?? false
      var bytes: [String: Int64] = [:]
      for id in snapshot.pods.flatMap(\.containers).map(\.id) {
        let known = isFresh ? last.bytes[id] : nil
        bytes[id] = known ?? runtime.writtenSize(ContainerID(rawValue: id))?.bytes
      }
      Self.counted.withLock { [bytes] in $0 = (isFresh ? last.at : .now, bytes) }
      // The two halves of a device's number: makedev(3).
      let (major, minor) = ((info.st_dev >> 8) & 0xFFF, (info.st_dev & 0xFF) | ((info.st_dev >> 12) & 0xF_FF00))
      return ContainerFiles(
        device: ContainerDetail.deviceName("\(major):\(minor)"), totalBytes: disk.total,
        usedBytes: disk.total - disk.available, containers: bytes)
    }
    return files ?? nil
  }

  /// How full the claims' volumes are, under kubelet's names.
  func addClaims(to page: inout PrometheusText, _ sandboxes: [SandboxStatus]) async {
    guard let found = await look({ capacities(sandboxes) }), !found.isEmpty else { return }
    let claims = found.sorted { $0.key < $1.key }
    func family(_ name: String, _ help: String, _ numbers: [Int64]) {
      page.family("kubelet_volume_stats_\(name)", "gauge", help)
      for (claim, number) in zip(claims, numbers) {
        page.sample("kubelet_volume_stats_\(name)", claim.key, "\(number)")
      }
    }
    family("available_bytes", "Bytes free in a claim's volume.", claims.map(\.value.bytes.available))
    family("capacity_bytes", "Volume capacity in bytes.", claims.map(\.value.bytes.total))
    family("used_bytes", "Bytes used in the volume.", claims.map(\.value.bytes.used))
    family("inodes", "Total inodes in the volume.", claims.map(\.value.inodes.total))
    family("inodes_free", "Free inodes in the volume.", claims.map(\.value.inodes.available))
    family("inodes_used", "Used inodes in the volume.", claims.map(\.value.inodes.used))
  }

  private static let looks = Atomic(0)

  /// By the claims' labels.
  private func capacities(_ sandboxes: [SandboxStatus]) -> [String: VolumeUsage] {
    var found: [String: VolumeUsage] = [:]
    for sandbox in sandboxes where sandbox.isReady {
      guard let object = manifest(sandbox.podNamespace, sandbox.podName) else { continue }
      for claim in PodView(object).claims {
        let labels = PrometheusText.labels([
          ("namespace", sandbox.podNamespace), ("persistentvolumeclaim", claim.claim),
        ])
        found[labels] = usage(ofVolume: paths.volume(sandbox.podUID, claim.volume))
      }
    }
    return found
  }
}

extension NetworkUsage {
  /// Whether it is the node's end of a pod's link.
  var isPodLink: Bool { name.utf8.count == 14 && name.hasPrefix("mt") && name.dropFirst(2).allSatisfy(\.isHexDigit) }

  var json: Value {
    [
      "name": Value(name), "rxBytes": Value(receivedBytes), "rxErrors": Value(receiveErrors),
      "txBytes": Value(sentBytes), "txErrors": Value(sendErrors),
    ]
  }
}
