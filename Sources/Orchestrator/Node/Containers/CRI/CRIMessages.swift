import CRIProto
import HTTP2
import Images
import KubeAPI
import PluginRPC
import Primitives
import SwiftProtobuf

// The agent's configurations as CRI's messages. Pure.

extension CRISandboxConfig {
  /// Names the runtime directory of the agent that made a sandbox. Other sandboxes are never touched.
  static let ownerLabel: String = "martlet.io/runtime-directory"
  static let uidLabel: String = "io.kubernetes.pod.uid"

  /// - Parameter link: for ``BridgePlugin``. Without it the daemon's own plug-ins open the host ports.
  init(_ pod: SandboxConfiguration, owner: String, cgroupPath: String, link: String?) {
    self.init()
    (metadata.name, metadata.namespace, metadata.uid) = (pod.name, pod.namespace, pod.uid)
    metadata.attempt = UInt32(clamping: pod.attempt)
    if pod.network == .pod { hostname = pod.usesFullHostname ? pod.fullHostname : pod.hostname }
    logDirectory = pod.logDirectory
    for line in pod.resolverConfiguration.split(separator: "\n") {
      let words = line.split(separator: " ").map(String.init)
      switch words.first {
      case "nameserver": dns.servers += words.dropFirst()
      case "search": dns.searches += words.dropFirst()
      case "options": dns.options += words.dropFirst()
      default: break
      }
    }
    for (port, hostIP) in pod.portMappings where link == nil && pod.network == .pod {
      var mapping = Port()
      mapping.transport = port.transport == .tcp ? 0 : port.transport == .udp ? 1 : 2
      (mapping.hostPort, mapping.containerPort) = (Int32(port.port), Int32(port.containerPort))
      mapping.hostIp = hostIP
      ports.append(mapping)
    }
    labels = pod.labels.merging(podLabels) { $1 }
    labels[Self.ownerLabel] = owner
    annotations = pod.annotations
    annotations[BridgePlugin.annotation] = link
    linux.cgroupParent = cgroupPath
    linux.sysctls = pod.sysctls
    linux.security.privileged = pod.isPrivileged
    linux.security.seccomp.kind = .runtimeDefault
    linux.security.namespaces = .with {
      $0.network = pod.network == .host ? .node : .pod
      $0.ipc = pod.usesHostIPC ? .node : .pod
      $0.pid = pod.usesHostPID ? .node : pod.sharesProcesses ? .pod : .container
      guard let users = pod.userNamespace else { return }
      var mapping = CRIIDMapping()
      (mapping.hostID, mapping.length) = (users.firstHostID, SandboxConfiguration.UserNamespace.length)
      ($0.users.uids, $0.users.gids) = ([mapping], [mapping])
    }
  }

  /// The labels by which crictl and monitoring agents identify a container's pod.
  fileprivate var podLabels: [String: String] {
    [
      "io.kubernetes.pod.name": metadata.name, "io.kubernetes.pod.namespace": metadata.namespace,
      Self.uidLabel: metadata.uid,
    ]
  }
}

extension CRIContainerConfig {
  /// - Parameters:
  ///   - container: with mounts that ``CRIMounts`` has prepared.
  ///   - seccompFile: where the container's own profile lies, if it has one.
  init(_ container: ContainerConfiguration, in sandbox: CRISandboxConfig, seccompFile: String) throws {
    self.init()
    (metadata.name, metadata.attempt) = (container.name, UInt32(clamping: container.attempt))
    image.value = container.image.id.description
    (command, arguments) = (container.command ?? [], container.arguments ?? [])
    workingDirectory = container.workingDirectory ?? ""
    environment = container.environment.map { pair in .with { ($0.name, $0.value) = (pair.name, pair.value) } }
    var namespaces = sandbox.linux.security.namespaces
    if let target = container.processNamespace, namespaces.pid == .container {
      (namespaces.pid, namespaces.targetID) = (.target, target.rawValue)
    }
    mounts = container.mounts.map { mount in
      .with {
        ($0.hostPath, $0.containerPath, $0.readOnly) = (mount.source, mount.target, mount.isReadOnly)
        $0.propagation = mount.propagation == .separate ? 0 : mount.propagation == .fromNode ? 1 : 2
        // The kernel can't idmap an overlay.
        if mount.image == nil { ($0.uids, $0.gids) = (namespaces.users.uids, namespaces.users.gids) }
      }
    }
    devices = container.devices.map { own in
      .with { ($0.hostPath, $0.containerPath, $0.permissions) = (own.hostPath, own.containerPath, own.permissions) }
    }
    cdiDevices = container.cdiDevices.map { CRIText($0) }
    labels = sandbox.podLabels
    labels["io.kubernetes.container.name"] = container.name
    annotations = container.annotations
    annotations["io.kubernetes.container.restartCount"] = "\(container.attempt)"
    logPath = String(container.logPath.trimmingPrefix(sandbox.logDirectory + "/"))
    (input, inputOnce, terminal) = (container.hasInput, container.closesInputOnce, container.hasTerminal)
    linux.security = Security(container.security, seccompFile: seccompFile)
    linux.security.namespaces = namespaces
    let wanted: ImageUser = try ImageUser(
      container.image.configuration.user, userID: container.security.userID, groupID: container.security.groupID)
    try container.checkNonRoot(
      wanted.user, pod: "\(sandbox.metadata.name)_\(sandbox.metadata.namespace)(\(sandbox.metadata.uid))")
    switch wanted.user {
    case .id(let id): linux.security.user.value = id
    case .name(let name): linux.security.userName = name
    }
    if case .id(let id)? = wanted.group { linux.security.groupID.value = id }
  }
}

extension CRIContainerConfig.Security {
  fileprivate init(_ security: ContainerConfiguration.Security, seccompFile: String) {
    self.init()
    // containerd puts the prefix before any name, and would not drop CAP_CAP_NET_RAW.
    func bare(_ name: String) -> String { String(name.uppercased().trimmingPrefix("CAP_")) }
    capabilities.add = security.addedCapabilities.map(bare)
    capabilities.drop = security.droppedCapabilities.map(bare)
    privileged = security.isPrivileged
    readOnlyRoot = security.hasReadOnlyRoot
    noNewPrivileges = !security.allowsPrivilegeEscalation && !security.isPrivileged
    supplementalGroups = security.supplementalGroups
    strictGroups = !security.joinsGroupsOfImage
    if !security.hasUnmaskedProc {
      (maskedPaths, readOnlyPaths) = (RuntimeBundle.usualMaskedPaths, RuntimeBundle.readOnlyPaths)
    }
    seccomp.kind = security.filtersSystemCalls ? .runtimeDefault : .unconfined
    if security.systemCallProfile != nil { (seccomp.kind, seccomp.reference) = (.localhost, seccompFile) }
    switch security.appArmorProfile {
    case nil: break
    case AppArmorProfile.name?: apparmor.kind = .runtimeDefault
    case AppArmorProfile.unconfined?: apparmor.kind = .unconfined
    case let name?: (apparmor.kind, apparmor.reference) = (.localhost, name)
    }
  }
}

extension CRIResources {
  /// - Parameter limitsSwap: whether the cgroups support swap limits. If they don't, setting one makes runc fail on the
  ///   missing cgroup file.
  init(_ resources: ContainerConfiguration.Resources, _ cgroups: Cgroups, limitsSwap: Bool) {
    self.init()
    cpuShares = resources.cpuShares ?? 0
    if let quota = resources.quotaPerPeriod { (cpuQuota, cpuPeriod) = (quota, resources.cpuPeriod) }
    memoryLimit = resources.memoryLimitBytes ?? 0
    oomScoreAdjustment = resources.oomScoreAdjustment ?? 0
    hugePages = resources.hugePageLimits.map { size, limit in .with { ($0.size, $0.limit) = (size, limit) } }
    if limitsSwap { memoryAndSwapLimit = memoryLimit }
    guard cgroups == .version2 else { return }
    unified["memory.oom.group"] = "1"
    if limitsSwap { unified["memory.swap.max"] = "0" }
  }
}

extension CRIText {
  init(_ value: String) { self = .with { $0.value = value } }
}

extension CRIIDRequest {
  init(_ id: String, _ argument: Int64 = 0) { self = .with { ($0.id, $0.argument) = (id, argument) } }
  init(verbose id: String) { self.init(id, 1) }
}

extension [String: String] {
  /// A document in a verbose status; null if it isn't there.
  func json(_ key: String) -> KubeAPI.Value { (try? KubeAPI.Value(json: Array((self[key] ?? "").utf8))) ?? .null }
}

extension RPCError {
  var isNotFound: Bool { code == .notFound }
}
