import CLinux
import Glibc
import Images
import KubeAPI
import Linux
import Logging
import Primitives

/// Where the network plug-ins of a node are.
public struct CNISettings: Sendable {
  public var configurationDirectory: String = "/etc/cni/net.d"
  /// Where add-ons install their programs, and where Debian does.
  public var programDirectories: [String] = ["/opt/cni/bin", "/usr/lib/cni"]
  /// For one call of one plug-in.
  public var timeout: Duration = .seconds(120)

  public init() {}
}

/// Connects sandboxes through network plug-ins, and sees that a successful DEL follows every ADD.
///
/// An *attachment* is a file with all that DEL needs: the network, the arguments and the result. It is on the disk
/// before ADD begins, and goes when DEL has succeeded. So neither a failure, a crash nor a reboot leaks an address. A
/// pod has at most one, since its next ADD waits for that DEL.
///
/// Calls for different sandboxes run in parallel, those for one never do. The agent's start waits for none: a plug-in
/// may need a pod that has yet to start.
actor CNINetwork {
  private enum Limits {
    /// Between attempts to delete attachments that no pod waits for.
    static let retry: Duration = .seconds(15)
    /// For DEL when the node shuts down or no longer uses plug-ins. Their daemons may be gone.
    static let lastCall: Duration = .seconds(5)
  }

  /// Nil where new pods don't use plug-ins.
  private let settings: CNISettings?
  private let directory: String
  private let logger: Logger
  private var podCIDRs: [CIDR] = []
  private var attachments: [SandboxID: Value] = [:]
  /// The attachments whose sandboxes have ended.
  private var released: Set<SandboxID> = []
  private var deleting: Set<SandboxID> = []
  /// Nil during a sweep.
  private var nextSweep: ContinuousClock.Instant? = .now

  init(_ settings: CNISettings?, directory: String, logger: Logger) {
    (self.settings, self.directory, self.logger) = (settings, directory, logger)
  }

  func recover(running: Set<SandboxID>) async {
    for id in Disk.names(in: directory).map(SandboxID.init) {
      do { attachments[id] = id.rawValue.contains(".") ? nil : try Disk.readRecord(file(id)) } catch {
        logger.warning("cannot read the record of a pod's network: {error}", metadata: ["error": "\(error)"])
        continue
      }
      if attachments[id] == nil { unlink(file(id)) }
    }
    released = Set(attachments.keys).subtracting(running)
    if settings == nil { await sweep() }
  }

  /// Why pods can get no network now. Regular calls also drive the retries of DEL.
  func problem(podCIDRs: [CIDR]) -> String? {
    self.podCIDRs = podCIDRs
    if !released.isEmpty, let due = nextSweep, due <= .now {
      nextSweep = nil
      Task { await sweep() }
    }
    do { _ = try current() } catch { return "cni plugin not initialized: \(error)" }
    return nil
  }

  func missingPlugins() -> String? {
    (try? current()).flatMap { $0.network.missingPlugins(in: $0.settings.programDirectories) }
  }

  private func current() throws -> (network: CNIConfiguration, settings: CNISettings) {
    guard let settings else { throw RuntimeError(.network, "this node uses no network plugins") }
    let network = try CNIConfiguration.load(from: settings.configurationDirectory)
    guard !podCIDRs.isEmpty || !network.hasCapability("ipRanges") else {
      throw RuntimeError(.network, "network \(network.name) asks for ipRanges, and the node has no pod CIDR yet")
    }
    return (network, settings)
  }

  /// Runs ADD on the network namespace of `pid`, and returns the pod's addresses. Call `detach` after a failure too.
  func attach(
    _ record: SandboxRecord, _ pod: SandboxConfiguration, pid: pid_t, isV6Primary: Bool
  ) async throws -> [IPAddress] {
    for earlier in released where attachments[earlier]?["uid"].string == pod.uid { try await detach(earlier) }
    let (network, settings) = try current()
    let programs = try network.plugins.map { try CNIPlugin($0, in: settings.programDirectories) }
    let (id, capabilities) = (
      record.id, try network.capabilities(of: pod, cgroupPath: record.cgroupPath, podCIDRs: podCIDRs)
    )
    var attachment: Value = [
      "uid": Value(pod.uid), "namespace": Value(pod.namespace), "name": Value(pod.name), "network": network.json,
      "capabilities": capabilities, "path": Value(settings.programDirectories),
    ]
    try await save(attachment, of: id)
    try Self.mountNamespace(of: pid, for: id)
    var result = Value.null
    for (plugin, program) in zip(network.plugins, programs) {
      result = try await program.call(
        "ADD", input: network.input(of: plugin, capabilities: capabilities, previous: result),
        environment: Self.environment(id, attachment), timeout: settings.timeout)
    }
    attachment["result"] = result
    try await save(attachment, of: id)
    let addresses = CNIConfiguration.addresses(in: result, isV6Primary: isV6Primary)
    guard addresses.isEmpty else { return addresses }
    let last = network.plugins.last?["type"].string ?? ""
    throw RuntimeError(.network, "the result of plugin type=\"\(last)\" has no address for the pod's eth0")
  }

  /// Leaves DEL to the next sweep, or to the pod's next sandbox.
  func release(_ id: SandboxID) { if attachments[id] != nil { released.insert(id) } }

  /// Runs DEL, if the sandbox has an attachment. A failure is retried in the background.
  func detach(_ id: SandboxID, isShuttingDown: Bool = false) async throws {
    release(id)
    let began = ContinuousClock.now
    while !deleting.insert(id).inserted {
      if isShuttingDown, .now - began > Limits.lastCall { return }
      try await Task.sleep(for: .milliseconds(50))
    }
    defer { deleting.remove(id) }
    guard var attachment = attachments[id] else { return }
    let timeout = isShuttingDown ? Limits.lastCall : settings?.timeout ?? Limits.lastCall
    if let settings { attachment["path"] = Value(settings.programDirectories) }
    do {
      try await Self.delete(id, attachment, timeout: timeout)
    } catch  where settings == nil || isShuttingDown {
      Self.unmountNamespace(for: id)
      return report(error, id)
    } catch {
      // If the network configuration has since been fixed or replaced, retry with it, so pods aren't stuck for ever.
      guard let network = try? current().network.json, network != attachment["network"] else { throw error }
      report(error, id)
      (attachment["network"], attachment["result"]) = (network, .null)
      try await Self.delete(id, attachment, timeout: timeout)
    }
    Self.unmountNamespace(for: id)
    unlink(file(id))
    attachments[id] = nil
    released.remove(id)
  }

  /// Runs DEL on each plug-in. It continues after a failure, so that one broken plug-in doesn't prevent the others from
  /// releasing their resources.
  private static func delete(_ id: SandboxID, _ attachment: Value, timeout: Duration) async throws {
    let network = try CNIConfiguration(attachment["network"])
    let previous = network.version >= "0.4.0" ? attachment["result"] : .null
    var failure: (any Error)?
    for plugin in network.plugins.reversed() {
      try Task.checkCancellation()
      do {
        _ = try await CNIPlugin(plugin, in: attachment["path"].strings).call(
          "DEL", input: network.input(of: plugin, capabilities: attachment["capabilities"], previous: previous),
          environment: environment(id, attachment), timeout: timeout)
      } catch { failure = failure ?? error }
    }
    if let failure { throw failure }
  }

  private func sweep() async {
    await withDiscardingTaskGroup { group in
      for id in released.subtracting(deleting) {
        group.addTask { do { try await self.detach(id) } catch { await self.report(error, id) } }
      }
    }
    nextSweep = .now + Limits.retry
  }

  private func report(_ error: any Error, _ id: SandboxID) {
    let (namespace, name) = (attachments[id]?["namespace"].string ?? "", attachments[id]?["name"].string ?? "")
    logger.warning(
      "cannot release the network of pod {namespace}/{pod}: {error}",
      metadata: ["namespace": "\(namespace)", "pod": "\(name)", "error": "\(error)"])
  }

  private func file(_ id: SandboxID) -> String { "\(directory)/\(id)" }

  private func save(_ attachment: Value, of id: SandboxID) async throws {
    try await Disk.onThread { [directory, path = file(id)] in
      try Disk.makeDirectories(directory, mode: 0o700, isDurable: true)
      try Disk.write(attachment, to: path)
    }
    attachments[id] = attachment
  }

  private static func environment(_ id: SandboxID, _ attachment: Value) -> [String] {
    let pod = ["namespace", "name", "uid"].map { "K8S_POD_\($0.uppercased())=\(attachment[$0].string ?? "");" }
    // After a reboot the network namespace no longer exists.
    let exists = clinux_file_system_type(namespace(for: id)) == clinux_file_system_type("/proc/self/ns/net")
    return [
      "CNI_CONTAINERID=\(id)", "CNI_NETNS=\(exists ? namespace(for: id) : "")",
      "CNI_IFNAME=\(CNIConfiguration.interface)", "CNI_PATH=" + attachment["path"].strings.joined(separator: ":"),
      "CNI_ARGS=IgnoreUnknown=1;\(pod.joined())K8S_POD_INFRA_CONTAINER_ID=\(id)",
    ]
  }

  // MARK: The namespace's file

  /// The daemons of Cilium, Multus and Istio mount this directory to open the path that their plug-in was given.
  private static let namespaces: String = "/var/run/netns"

  private static func namespace(for id: SandboxID) -> String { "\(namespaces)/cni-\(id.rawValue.prefix(32))" }

  private static func mountNamespace(of pid: pid_t, for id: SandboxID) throws {
    let path = namespace(for: id)
    try Disk.makeDirectories(namespaces)
    _ = try Descriptor(opening: path, O_RDONLY | O_CREAT)
    try SystemError.check(clinux_mount("/proc/\(pid)/ns/net", path, nil, CLINUX_MOUNT_BIND, nil), "mount", path)
  }

  private static func unmountNamespace(for id: SandboxID) {
    _ = clinux_unmount_lazily(namespace(for: id))
    // This also removes the mount's copies in other pods' mount namespaces.
    unlink(namespace(for: id))
  }
}
