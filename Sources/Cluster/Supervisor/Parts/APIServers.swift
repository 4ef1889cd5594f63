import ClusterPlan
import ClusterSettings
import Diagnostics
import Glibc
import KubeClient
import Linux
import Logging
import Machines
import Primitives
import RequestHandlers

/// The machine's API servers.
struct APIServers: Part {
  let shape: ClusterShape
  let processes: ProcessTable
  let access: APIAccess
  let admission: CopiedFiles<AdmissionCopy>
  let audit: CopiedFiles<AuditCopy>

  func start() async throws {
    for index in shape.apiPorts.indices {
      if index > 0 {
        // The first one creates the certificates, which the others share.
        try await wait(for: index - 1)
        let directory = shape.apiServerDirectory(index)
        mkdir(directory, 0o700)
        guard symlink("../pki", directory + "/pki") == 0 || errno == EEXIST else {
          throw StartFailure("cannot create \(directory)/pki: \(errorText(errno))")
        }
      }
      let name: String = shape.numbered("apiserver", index)
      try processes.launch(
        name, shape.apiServerArguments(index) + admission.arguments(of: name) + audit.arguments(of: name))
    }
  }

  func waitUntilReady() async throws {
    try await wait(for: shape.apiPorts.count - 1)
    await APIServerSurvey(api: try access.client(), shape: shape).note()
    do { try await shareNetwork() } catch let error where !(error is Reconfigured) {
      // An admission webhook may refuse the write until its pods run.
      say("warning: cannot publish the cluster's ranges for joining machines: {error}", metadata: ["error": "\(error)"])
    }
  }

  /// Publishes the cluster's network. Ranges that are already in the store take precedence, because the store may have
  /// been restored or may be external.
  private func shareNetwork() async throws {
    let network: ClusterNetwork = try await NetworkSetting().update(in: PublicSettings(access.client())) {
      shape.options.rangePlan(isWorker: false).applied(to: $0 ?? shape.network)
    }
    if let flag = shape.options.virtualIPSetting {
      try MachineState.update(in: shape.directory) { $0.publishedVirtualIP = flag }
    }
    try shape.adopt(network)
  }

  func stop() { processes.stop("apiserver") }

  private func wait(for index: Int) async throws {
    let port = shape.apiPorts[index]
    try await processes.wait("API server", "https://\(shape.address.urlHost):\(port)") {
      // Read each time: the file may be from an earlier run with another CA.
      await (try? access.make(shape.kubeconfig(index), ports: [port]).text("/readyz"))?.status == 200
    }
  }
}

extension ClusterShape {
  /// The cluster's network with the flags that the next start would apply again. Following the cluster against them
  /// would restart the machine for ever.
  func withOwnFlags(_ published: ClusterNetwork) -> ClusterNetwork {
    var plan: RangePlan = options.rangePlan(isWorker: false)
    if (try? MachineState(directory: directory))?.publishedVirtualIP != nil { plan.virtualIPSetting = nil }
    return plan.applied(to: published)
  }

  /// Saves what this machine must take from the cluster's network.
  ///
  /// - Throws: `Reconfigured`, if that is anything.
  func adopt(_ cluster: ClusterNetwork) throws {
    let next: ClusterNetwork = network.following(cluster)
    guard next != network else { return }
    try MachineState.update(in: directory) { $0.network = next }
    if next.ranges == network.ranges {
      say("restarting with the cluster's virtual IP and DNS domain; pods keep running")
    } else {
      say("restarting with the cluster's stored ranges {ranges}", metadata: ["ranges": "\(next.ranges.flagValue)"])
    }
    throw Reconfigured()
  }
}
