import Devices
import Glibc
import Images
import KubeAPI
import Linux
import Primitives
import VolumeMounts

/// What a machine is, for its Node object.
public struct MachineFacts: Sendable, Equatable {
  public var processors: Int
  public var memoryBytes: Int64
  public var availableMemoryBytes: Int64
  /// Of the file system that holds pods and images.
  public var storageBytes: Int64
  public var availableStorageBytes: Int64
  public var hostname: String
  public var addresses: [String]
  public var kernelVersion: String
  public var osImage: String
  public var machineID: String
  public var bootID: String
  public var architecture: String
  var hugePages: HugePages = HugePages()
  /// The firmware's ID of the machine; nil where it has none.
  var systemUUID: String?
  var swapBytes: Int64 = 0
  var isInUserNamespace: Bool = false

  public init(
    processors: Int, memoryBytes: Int64, availableMemoryBytes: Int64, storageBytes: Int64,
    availableStorageBytes: Int64, hostname: String, addresses: [String], kernelVersion: String,
    osImage: String, machineID: String, bootID: String, architecture: String
  ) {
    self.processors = processors
    self.memoryBytes = memoryBytes
    self.availableMemoryBytes = availableMemoryBytes
    self.storageBytes = storageBytes
    self.availableStorageBytes = availableStorageBytes
    self.hostname = hostname
    self.addresses = addresses
    self.kernelVersion = kernelVersion
    self.osImage = osImage
    self.machineID = machineID
    self.bootID = bootID
    self.architecture = architecture
  }

  /// Reads them from the machine.
  static func read(directory: String, addresses: [String]) -> MachineFacts {
    var name = utsname()
    uname(&name)
    let storage = Disk.capacity(of: directory)
    let release = (try? Disk.read("/etc/os-release")).map { String(decoding: $0, as: UTF8.self) }
    let pretty = release?.split(separator: "\n").first { $0.hasPrefix("PRETTY_NAME=") }
    var facts: MachineFacts = MachineFacts(
      processors: Machine.processors, memoryBytes: Machine.memoryBytes,
      availableMemoryBytes: Machine.availableMemoryBytes, storageBytes: storage?.total ?? 0,
      availableStorageBytes: storage?.available ?? 0, hostname: Machine.hostname,
      addresses: addresses,
      kernelVersion: withUnsafePointer(to: &name.release) {
        $0.withMemoryRebound(to: CChar.self, capacity: 65) { String(cString: $0) }
      },
      osImage: pretty.map { $0.dropFirst(12).filter { $0 != "\"" } } ?? "Linux",
      machineID: Disk.readLine("/etc/machine-id") ?? "", bootID: Machine.bootID,
      architecture: Machine.architecture)
    facts.systemUUID = Disk.readLine("/sys/class/dmi/id/product_uuid")
    let memory: String = String(decoding: (try? Disk.read("/proc/meminfo", limit: 64 << 10)) ?? [], as: UTF8.self)
    let swap: Substring? = memory.split(separator: "\n").first { $0.hasPrefix("SwapTotal:") }
    facts.swapBytes = (swap.flatMap { Int64(String($0.filter(\.isNumber))) } ?? 0) * 1_024
    facts.isInUserNamespace = isUserNamespace(map: try? Disk.read("/proc/self/uid_map", limit: 64 << 10))
    return facts
  }

  /// Only the first user namespace maps all IDs to themselves. A kernel without user namespaces has no map.
  static func isUserNamespace(map: [UInt8]?) -> Bool {
    guard let map else { return false }
    return String(decoding: map, as: UTF8.self).split(whereSeparator: \.isWhitespace) != ["0", "0", "4294967295"]
  }
}

/// Builds the Node object of this machine. Pure.
struct NodeObject: Sendable {
  let name: String
  let port: Int
  let runtimeVersion: String
  /// The Kubernetes version whose behaviour the agent has.
  var version: KubernetesVersion
  let images: [Image]
  /// The addresses for the node's pods that a flag has chosen; none where the controllers give them.
  var podCIDRs: [CIDR] = []
  /// What the node is short of; nil before it has looked, when the API's word stays.
  var pressures: Set<Pressure>?
  var registration: NodeRegistration = NodeRegistration()
  var externalAddresses: [IPAddress] = []
  /// Why the other nodes don't reach this one's pods; nil while they do.
  var networkOutage: String?
  /// Why the node is not ready; nil if it is.
  var notReadyMessage: String?
  /// Why the machine can start no pod, although its runtime works.
  var machineProblem: String?

  enum Limits {
    /// Most images that the status lists.
    static let images = 50
    static let namesOfImage: Int = 5
  }

  /// What the scheduler and the API server look for before they rely on a node, by Kubernetes' names.
  private static let declaredFeatures: [String: Feature] = [
    "ExtendWebSocketsToKubelet": .extendWebSocketsToKubelet,
    "InPlacePodLevelResourcesVerticalScaling": .inPlacePodLevelResourcesVerticalScaling,
    "InPlacePodVerticalScalingInitContainers": .inPlacePodVerticalScalingInitContainers,
    "RestartAllContainersOnContainerExits": .restartAllContainersOnContainerExits,
  ]

  /// Labels that every node has, and the operator's.
  func labels(_ facts: MachineFacts) -> Value {
    var labels: Value = [
      "beta.kubernetes.io/arch": Value(facts.architecture), "beta.kubernetes.io/os": "linux",
      "kubernetes.io/arch": Value(facts.architecture),
      "kubernetes.io/hostname": Value(name), "kubernetes.io/os": "linux",
    ]
    for label in registration.labels.members { labels.set(label.key, to: label.value) }
    return labels
  }

  /// The whole object, to register with.
  func object(_ facts: MachineFacts, now: Timestamp) -> Value {
    var spec = registration.spec
    if let podCIDR = podCIDRs.first {
      spec["podCIDR"] = Value(podCIDR.description)
      spec["podCIDRs"] = Value(podCIDRs.map(\.description))
    }
    return [
      "apiVersion": "v1", "kind": "Node",
      "metadata": ["name": Value(name), "labels": labels(facts), "annotations": [VolumeManager.managedKey: "true"]],
      "spec": spec,
      "status": status(facts, previous: .null, now: now),
    ]
  }

  /// - Parameter previous: the status in the API, for times of transitions and for what others count of this node.
  func status(_ facts: MachineFacts, previous: Value, now: Timestamp) -> Value {
    var capacity = resources(facts) { $1 }
    var allocatable = resources(facts, share: registration.reservation.allocatable(_:of:))
    facts.hugePages.advertise(capacity: &capacity, allocatable: &allocatable)
    // Extended resources are advertised by whoever writes them into the capacity; all of them can be had.
    // Source: Kubernetes, "Advertise Extended Resources for a Node".
    for resource in previous["capacity"].members where resource.key.contains("/") {
      capacity[resource.key] = resource.value
      allocatable[resource.key] = resource.value
    }
    for resource in previous["allocatable"].members where resource.key.contains("/") && !capacity.has(resource.key) {
      allocatable.set(resource.key, to: .null)
    }
    // The machine may have been booted with other page sizes.
    for pool in previous["capacity"].members where pool.key.hasPrefix("hugepages-") && !capacity.has(pool.key) {
      capacity.set(pool.key, to: .null)
      allocatable.set(pool.key, to: .null)
    }
    let external: [Value] = externalAddresses.map { ["type": "ExternalIP", "address": Value($0.description)] }
    var status: Value = [
      "capacity": capacity, "allocatable": allocatable,
      "conditions": conditions(previous: previous, now: now),
      "addresses": .array(
        facts.addresses.map { ["type": "InternalIP", "address": Value($0)] }
          + external + [["type": "Hostname", "address": Value(facts.hostname)]]),
      "daemonEndpoints": ["kubeletEndpoint": ["Port": Value(port)]],
      "features": ["supplementalGroupsPolicy": true],
      "nodeInfo": [
        "machineID": Value(facts.machineID), "systemUUID": Value(facts.systemUUID ?? facts.machineID),
        "bootID": Value(facts.bootID), "kernelVersion": Value(facts.kernelVersion),
        "osImage": Value(facts.osImage), "containerRuntimeVersion": Value(runtimeVersion),
        "kubeletVersion": Value(version.gitVersion),
        // By this field the cluster knows whether this build can follow it to a newer version.
        "kubeProxyVersion": Value(KubernetesVersion.newest.gitVersion + NodeView.releaseSuffix),
        "operatingSystem": "linux", "architecture": Value(facts.architecture),
      ],
      "images": listedImages,
    ]
    if facts.swapBytes > 0 {
      status["nodeInfo"]["swap"] = ["capacity": Value(facts.swapBytes)]
    } else if previous["nodeInfo"].has("swap") {
      status["nodeInfo"].set("swap", to: .null)
    }
    if version.has(.kubeletInUserNamespace) {
      status["nodeInfo"]["runningInUserNamespace"] = Value(facts.isInUserNamespace)
    }
    if version.has(.nodeDeclaredFeatures) {
      status["declaredFeatures"] = Value(Self.declaredFeatures.filter { version.has($0.value) }.keys.sorted())
    }
    return status
  }

  /// A status without what may change and need no report: the heartbeats, and the volumes, which others write.
  static func comparable(_ status: Value) -> Value {
    var status: Value = status
    for key in ["volumesAttached", "volumesInUse"] { status.remove(key) }
    status["conditions"] = .array(
      status["conditions"].elements.map { (condition: Value) -> Value in
        var condition: Value = condition
        condition["lastHeartbeatTime"] = .null
        return condition
      })
    return status
  }

  /// The largest images, since those matter to the scheduler's score.
  private var listedImages: Value {
    .array(
      images.sorted { $0.size > $1.size }.prefix(Limits.images).map { (image: Image) -> Value in
        let names: [String] = [image.repositoryDigest] + image.names.filter { $0 != image.repositoryDigest }
        return ["names": Value(Array(names.prefix(Limits.namesOfImage))), "sizeBytes": Value(image.size)]
      })
  }

  /// A merge patch that puts back the labels by which pods choose a platform; nil if the Node has them.
  func platformPatch(for node: Value, _ facts: MachineFacts) -> Value? {
    let own: Value = labels(facts)
    var missing: Value = [:]
    for key in ["kubernetes.io/arch", "kubernetes.io/os"] where node["metadata"]["labels"][key] != own[key] {
      missing[key] = own[key]
    }
    return missing.isEmpty ? nil : ["metadata": ["labels": missing]]
  }

  private func resources(_ facts: MachineFacts, share: (ResourceReservation.Resource, Int64) -> Int64) -> Value {
    let storage: Int64 = share(.storage, facts.storageBytes)
    return [
      "cpu": Value(Quantity(milli: share(.cpu, Int64(facts.processors) * 1_000)).description),
      "memory": Value("\(share(.memory, facts.memoryBytes) / 1024)Ki"),
      "ephemeral-storage": Value(
        version.has(.decimalStorageCapacity) ? Quantity(storage, format: .decimal).description : "\(storage / 1024)Ki"),
      "pods": Value("\(registration.maxPods)"),
      "hugepages-2Mi": "0",
    ]
  }

  /// Whether a node's status says so.
  static func has(_ pressure: Pressure, _ status: Value) -> Bool {
    status["conditions"].elements.contains { $0["type"].string == pressure.rawValue && $0["status"] == "True" }
  }

  private func conditions(previous: Value, now: Timestamp) -> Value {
    func condition(_ type: String, _ isTrue: Bool, _ reason: String, _ message: String) -> Value {
      let text = isTrue ? "True" : "False"
      let old = previous["conditions"].elements.first { $0["type"].string == type }
      return [
        "type": Value(type), "status": Value(text), "lastHeartbeatTime": Value(now),
        "lastTransitionTime": old?["status"].string == text
          ? old?["lastTransitionTime"] ?? Value(now) : Value(now),
        "reason": Value(reason), "message": Value(message),
      ]
    }
    var own = Pressure.allCases.map { pressure in
      let isOn = pressures?.contains(pressure) ?? Self.has(pressure, previous)
      let (reason, message) = pressure.words(isOn: isOn)
      return condition(pressure.rawValue, isOn, "Kubelet" + reason, message)
    }
    // A cloud's route controller may own this condition.
    let reason = previous["conditions"].elements.first { $0["type"] == "NetworkUnavailable" }?["reason"]
    if let networkOutage {
      own.append(condition("NetworkUnavailable", true, "PathDown", networkOutage))
    } else if reason == "PathDown" || reason == "PathUp" {
      own.append(condition("NetworkUnavailable", false, "PathUp", "the other nodes reach the pods of this node"))
    }
    own.append(
      notReadyMessage.map { condition("Ready", false, "KubeletNotReady", $0) }
        ?? machineProblem.map { condition("Ready", false, NodeView.machineProblem, $0) }
        ?? condition("Ready", true, "KubeletReady", "kubelet is posting ready status"))
    let types = Set(own.compactMap { $0["type"].string })
    let foreign = previous["conditions"].elements.filter {
      !types.contains($0["type"].string ?? "")
    }
    return .array(own + foreign)
  }
}
