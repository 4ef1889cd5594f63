import ClusterDNS
import Containers
import KubeAPI
import KubeClient
import Linux
import Synchronization

/// The pod's environment.
extension PodWorker {
  /// Whether it is a static pod, or of a critical priority class.
  var isCritical: Bool { environment.api is MirrorPods || EvictionRanking.isCritical(PodView(pod.object)) }

  /// Why the CNI plug-ins have refused the pod, while it waits for them.
  var networkFailure: String? {
    // CRI has no code for this, so both runtimes use the same words.
    guard let message = lifecycle.sandboxFailure?.message, message.contains("failed to setup network"),
      !pod.isDeleted, !PodView(pod.object).isFinished
    else { return nil }
    return "pod \(pod.namespace)/\(pod.name): \(message)"
  }

  func createSandbox(_ attempt: Int) async {
    if !pod.usesHostNetwork, let problem = environment.pluginNetwork?.problem.withLock({ $0 }) {
      announce("NetworkNotReady", "network is not ready: \(problem)", isWarning: true)
      return lifecycle.sandboxFailed(problem, now: .wallClock())
    }
    let spec = pod.object["spec"]
    var configuration = SandboxConfiguration(
      name: pod.name, namespace: pod.namespace, uid: pod.uid)
    configuration.attempt = attempt
    configuration.logDirectory = environment.paths.logs(pod)
    configuration.isPrivileged = ["initContainers", "containers", "ephemeralContainers"].contains { kind in
      spec[kind].elements.contains { $0["securityContext"]["privileged"] == true }
    }
    let metadata = pod.object["metadata"]
    for member in metadata["labels"].members { configuration.labels[member.key] = member.value.string }
    for member in metadata["annotations"].members { configuration.annotations[member.key] = member.value.string }
    configuration.graceSeconds = pod.graceSeconds
    configuration.isCritical = isCritical
    configuration.network = pod.usesHostNetwork ? .host : .pod
    name(&configuration)
    configuration.usesHostIPC = spec["hostIPC"].bool ?? false
    configuration.usesHostPID = spec["hostPID"].bool ?? false
    configuration.sharesProcesses = spec["shareProcessNamespace"].bool ?? false
    let names = await environment.names?.following(environment.api.services(in: "kube-system"))
    configuration.resolverConfiguration =
      ResolverConfiguration.ofPod(
        spec, namespace: pod.namespace,
        node: ResolverConfiguration(environment.resolver.text), cluster: names
      ).escapingControls.text
    configuration.hostAliases = spec["hostAliases"].elements.map {
      .init(address: $0["ip"].string ?? "", names: $0["hostnames"].strings)
    }
    configuration.memoryVolumes = volumes.memoryVolumes(pod) + volumes.secretVolumes(pod)
    configuration.hostPorts = HostPort.wanted(pod)
    for sysctl in spec["securityContext"]["sysctls"].elements {
      if let name = sysctl["name"].string { configuration.sysctls[name] = sysctl["value"].string ?? "" }
    }
    await removeSecretsFromDisk()
    do {
      if spec["hostUsers"] == false {
        configuration.userNamespace = try await Disk.onThread { [paths = environment.paths, uid = pod.uid] in
          try UserNamespaceRanges.allocate(for: uid, paths: paths)
        }
      }
      configuration.sharedPaths = try await Disk.onThread { [preparation, pod] in preparation.sharedPaths(pod) }
      // What the node allows may have changed since it took the pod.
      if let problem = environment.admission?.forbiddenSysctl(of: pod) {
        throw RuntimeError(.invalidConfiguration, problem)
      }
      if configuration.usesFullHostname {
        try Self.checkLength(ofHostname: configuration.fullHostname)
      }
      if let name = spec["runtimeClassName"].string, !name.isEmpty {
        configuration.runtimeHandler = try await environment.api.handler(ofRuntimeClass: name)
      }
      _ = try await AgentMetrics.operation("run_podsandbox") {
        try await environment.runtime.runPodSandbox(configuration)
      }
      lifecycle.sandboxCreated()
      beginConfiningSources()
    } catch {
      announce(
        "FailedCreatePodSandBox", "Failed to create pod sandbox: \(error)", isWarning: true)
      lifecycle.sandboxFailed("\(error)", now: .wallClock())
    }
  }

  /// Ends the back-off after a sandbox that failed.
  func retrySandbox() {
    lifecycle.sandboxCreated()
    poke()
  }

  /// A failure is an event too: a network plug-in can keep a pod `Terminating`.
  func endSandbox(_ operation: String, _ work: @Sendable () async throws -> Void) async throws {
    do { try await AgentMetrics.operation(operation, work) } catch  where !Task.isCancelled {
      announce("FailedKillPod", "error killing pod: \(error)", isWarning: true)
      throw error
    }
  }

  /// Source: Kubernetes, "DNS for Services and Pods", Pod's hostname and subdomain fields.
  private func name(_ configuration: inout SandboxConfiguration) {
    guard !pod.usesHostNetwork else {
      configuration.hostname = environment.nodeName
      return
    }
    let spec = pod.object["spec"]
    if let override: String = spec["hostnameOverride"].string, !override.isEmpty {
      configuration.hostname = Self.hostname(override)
      return
    }
    let own = spec["hostname"].string ?? ""
    configuration.hostname = Self.hostname(own.isEmpty ? pod.name : own)
    if let subdomain = spec["subdomain"].string, !subdomain.isEmpty, let cluster = environment.names {
      configuration.domain = "\(subdomain).\(pod.namespace).svc.\(cluster.domain)"
      configuration.usesFullHostname = spec["setHostnameAsFQDN"].bool ?? false
    }
  }

  /// A name cut to what a label of DNS may have, which doesn't end in a dash or a dot either.
  static func hostname(_ name: String) -> String {
    var name = name.prefix(63)
    while let last = name.last, last == "-" || last == "." { name.removeLast() }
    return String(name)
  }

  private static func checkLength(ofHostname name: String) throws {
    // Linux takes no more.
    let most = 64
    guard name.utf8.count > most else { return }
    throw RuntimeError(
      .invalidConfiguration,
      "failed to construct FQDN from pod hostname and cluster domain, FQDN \(name) is too long "
        + "(\(most) characters is the max, \(name.utf8.count) characters requested)")
  }
}

extension ResolverConfiguration {
  /// The API takes any text as the name or value of an option.
  var escapingControls: ResolverConfiguration {
    var result = self
    result.servers = servers.map(\.escapingControls)
    result.searches = searches.map(\.escapingControls)
    result.options = options.map(\.escapingControls)
    return result
  }
}
