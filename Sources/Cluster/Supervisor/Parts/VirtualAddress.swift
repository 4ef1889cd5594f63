import ClusterPlan
import Diagnostics
import Glibc
import HTTP1Client
import IngressRules
import KubeAPI
import KubeClient
import Linux
import Logging
import Machines
import Primitives

/// The machine's keepalived, which holds the cluster's virtual IP on one control-plane machine. See `VirtualIPPlan`.
///
/// It starts before the store, so that a machine without a quorum can still bring requests to its pods.
final class VirtualAddress: Part {
  static let name: String = "keepalived"
  private static let check: (interval: Duration, timeout: Duration) = (.seconds(1), .seconds(2))
  private static let firstElection: Duration = .seconds(15)
  /// keepalived must not keep the address for a `martlet up` that was killed. The subshell sees that by its input's end.
  private static let script: String = #"exec 3<&0; (read _ <&3; kill 0) & exec "$@" 3<&-"#

  private static var program: String? {
    ["/usr/sbin", "/usr/local/sbin", "/usr/bin", "/sbin"].map { "\($0)/\(name)" }.first(where: Disk.exists)
  }

  private let shape: ClusterShape
  private let processes: ProcessTable
  private let access: APIAccess
  private var checks: Task<Void, any Error>?

  init(shape: ClusterShape, processes: ProcessTable, access: APIAccess) {
    (self.shape, self.processes, self.access) = (shape, processes, access)
  }

  private static func link(of shape: ClusterShape) -> LocalAddresses.Entry? {
    LocalAddresses.all().first { $0.address == shape.address }
  }

  /// Why this machine can't hold the cluster's virtual IP; nil if it can, or there is none.
  static func problem(of shape: ClusterShape) -> String? {
    guard let address = shape.virtualIP else { return nil }
    if shape.history.yieldsVirtualIP { return "the cluster from before the restore keeps \(address) while it serves" }
    let own: [String] = (shape.state.store?.peers ?? []).compactMap { Kubeconfig.Server(url: $0)?.host }
    if (own + shape.addresses.map(\.description)).contains(address.description) {
      return "the virtual IP \(address) is a machine's own address: choose one that nobody uses"
    }
    guard let subnet = link(of: shape)?.subnet, subnet.first < address, address < subnet.last, subnet.contains(address)
    else {
      return "the virtual IP \(address) is not a host's address in the subnet of this machine's \(shape.address)"
    }
    if geteuid() != 0 { return "a virtual IP needs root" }
    return program == nil ? "the virtual IP needs keepalived: install it, as with 'apt install keepalived'" : nil
  }

  /// Refuses a new address at which a stranger answers. A typing error must not take a router off the LAN.
  static func checkIsUnused(by shape: ClusterShape) async throws {
    guard let address = shape.virtualIP, !MachineNetwork.addresses.contains(address) else { return }
    func neighbour(_ verb: String) -> String {
      (try? String(decoding: SystemProgram("ip").output(["neighbour", verb, "to", "\(address)"]), as: UTF8.self)) ?? ""
    }
    // The attempt makes the kernel ask the LAN, where even a host with a firewall answers.
    _ = neighbour("flush")
    _ = await HTTPProbe.isListening(host: "\(address)", port: shape.apiPorts[0])
    guard case let found = neighbour("show"), found.contains("lladdr") else { return }
    // Another machine of this cluster may have got the flag first.
    if var kubeconfig = try? Kubeconfig(path: shape.kubeconfig) {
      kubeconfig.servers = [Kubeconfig.Server(host: "\(address)", port: shape.apiPorts[0])]
      let client: APIClient = try APIClient(kubeconfig, userAgent: "martlet-up")
      if (try? await within(check.timeout * 2, { try await client.text("/livez").status })) != nil { return }
    }
    throw StartFailure(
      "another host has the virtual IP (\(found.prefix { $0 != "\n" })): choose an address that nobody uses")
  }

  private func path(_ suffix: String) -> String { "\(processes.runDirectory.path)/\(Self.name).\(suffix)" }

  func start() throws {
    if let problem = Self.problem(of: shape) {
      return say("warning: this machine won't hold the cluster's address: {error}", metadata: ["error": "\(problem)"])
    }
    guard let address = shape.virtualIP, let link = Self.link(of: shape), let program = Self.program else { return }
    let text: String = VirtualIPPlan.configuration(
      for: address, on: link.interface, from: shape.address, priorityFile: path("priority"))
    do {
      try Disk.write(Array("0\n".utf8), to: path("priority"), isDurable: false)
      try Disk.write(Array(text.utf8), to: path("conf"), mode: 0o600, isDurable: false)
    } catch {
      return say("warning: this machine won't hold the cluster's address: {error}", metadata: ["error": "\(error)"])
    }
    for suffix in ["main", "vrrp"] { unlink(path(suffix)) }
    try processes.launch(
      Self.name, program: "/bin/sh",
      [
        "-c", Self.script, "sh", program, "--dont-fork", "--log-console", "--no-syslog", "--vrrp", "--use-file",
        path("conf"), "--pid", path("main"), "--vrrp_pid", path("vrrp"),
      ])
    let (shape, file): (ClusterShape, String) = (shape, path("priority"))
    checks = Task { try await VirtualAddress.keepPriority(of: shape, in: file) }
  }

  private static func keepPriority(of shape: ClusterShape, in file: String) async throws {
    var (plan, written, client): (VirtualIPPlan, Int, APIClient?) = (VirtualIPPlan(), 0, nil)
    let ingress: String? = shape.nodes.first.flatMap { $0.slot == nil ? PartName.of("ingress", node: $0.name) : nil }
    var isPortTaken: Bool = false
    while true {
      try await Task.sleep(for: check.interval)
      client = client ?? (try? APIAccess(shape).make(shape.kubeconfig, ports: [shape.apiPorts[0]]))
      let hasAPI: Bool =
        (try? await within(check.timeout) { [client] in try await client?.text("/readyz").status }) == 200
      // Only the Node says whether the Ingress has got its ports. Without the API, the last word stands.
      if hasAPI, let client, let name = shape.nodes.first?.name,
        let node = try? await within(check.timeout, { try await client.get(.nodes, name: name, resourceVersion: "0") })
      {
        isPortTaken = IngressPorts(node: node).states.values.contains(.failed)
      }
      // The kubeconfig may be from before a change of keys.
      if !hasAPI { client = nil }
      let hasIngress: Bool = RunDirectory(shape.directory).processes().contains {
        $0.name == ingress && !$0.isSuspended
      }
      let priority: Int = plan.checked(hasIngress: hasIngress && !isPortTaken, hasAPI: hasAPI)
      try Task.checkCancellation()
      if priority != written, (try? Disk.write(Array("\(priority)\n".utf8), to: file, isDurable: false)) != nil {
        written = priority
      }
    }
  }

  func waitUntilReady() async throws {}

  func finishStart() async throws {
    // The kubeconfig names the address, and a first keepalived listens for three seconds before it takes that.
    if checks != nil, let address = shape.virtualIP {
      let end: ContinuousClock.Instant = .now + Self.firstElection
      try await processes.wait("virtual IP", "\(address)", while: .now < end) {
        await HTTPProbe.isListening(host: "\(address)", port: shape.apiPorts[0])
      }
      if .now >= end {
        say(
          "warning: the API doesn't answer at the virtual IP; see {log}",
          metadata: ["log": "\(shape.logPath(Self.name))"])
      }
    }
    guard !shape.isWorker, shape.network.virtualIPSetting != nil, let node = shape.nodes.first else { return }
    let address: String? = checks != nil && node.slot == nil ? shape.virtualIP?.description : nil
    var annotations: Value = [:]
    annotations.set(NodeView.virtualIPKey, to: Value(address))
    annotations.set(NodeView.virtualIPProblemKey, to: Value(Self.problem(of: shape)))
    do {
      try await access.client().patch(.nodes, name: node.name, .merge, ["metadata": ["annotations": annotations]])
    } catch {
      say("warning: cannot publish the virtual IP on this machine's Node: {error}", metadata: ["error": "\(error)"])
    }
  }

  /// keepalived announces its end, so another machine takes the address at once.
  func stop() {
    guard let checks = checks.take(), let process = processes[Self.name] else { return }
    checks.cancel()
    let group: pid_t? = process.isRunning ? process.pid : nil
    processes.stop(Self.name)
    if let group { kill(-group, SIGTERM) }
    // A keepalived that was killed has left the address behind.
    if let left = LocalAddresses.all().first(where: { $0.address == shape.virtualIP && $0.subnet.size == 1 }) {
      _ = try? SystemProgram("ip").output(["address", "delete", "\(left.subnet)", "dev", left.interface])
    }
    for suffix in ["conf", "priority", "main", "vrrp"] { unlink(path(suffix)) }
  }
}
