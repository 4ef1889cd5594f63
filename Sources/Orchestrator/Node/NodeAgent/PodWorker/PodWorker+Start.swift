import Containers
import Images
import KubeAPI
import KubeClient
import Linux

/// From a container's image to its start.
extension PodWorker {
  struct Start {
    let action: PodLifecycle.Action
    /// Nil while they are being fetched.
    var inputs: Inputs?
  }

  /// What a container needs from a registry and from the API.
  struct Inputs {
    let image: Image
    let volumeImages: [String: Image]
    let variables: [(name: String, value: String)]
  }

  /// Takes a start as far as it goes without a long wait. Returns whether anything has changed.
  func start(_ container: PodManifest.Container, attempt: Int, backOffStep: Int) async -> Bool {
    let name: String = container.name
    // The pod may have been deleted while the container before this one was started.
    if isLeaving { return true }
    // The fetch may have failed since the decision.
    if lifecycle.failures[name]?.isWaiting(at: .wallClock()) == true { return true }
    let isNew: Bool = starts[name] == nil
    if isNew { starts[name] = Start(action: .startContainer(container, attempt: attempt, backOffStep: backOffStep)) }
    if starts[name]?.inputs == nil {
      let hasEnded: Bool = await runInBackground(.fetch(name)) { worker in
        let inputs: Inputs? = await worker.fetchInputs(of: container)
        if Task.isCancelled { return }
        if let inputs { worker.starts[name]?.inputs = inputs } else { worker.starts[name] = nil }
      }
      if !hasEnded { return isNew }
    }
    if let inputs: Inputs = starts.removeValue(forKey: name)?.inputs {
      await launch(container, inputs, attempt: attempt, backOffStep: backOffStep)
    }
    return true
  }

  /// Whether the action was a start that has failed or isn't complete, so that later containers may have to wait.
  func outdatesLaterStarts(_ action: PodLifecycle.Action) -> Bool {
    guard case .startContainer(let container, _, _) = action else { return false }
    return starts[container.name] != nil || container.postStart != nil || lifecycle.failures[container.name] != nil
  }

  /// Returns nil after a failure, which is noted then.
  private func fetchInputs(of container: PodManifest.Container) async -> Inputs? {
    guard let image: Image = await image(container.image, container.pullPolicy, for: container),
      let volumeImages: [String: Image] = await findVolumeImages(of: container),
      let sandbox: SandboxStatus = environment.runtime.pods(uid: pod.uid).last(where: \.isReady),
      await awaitPolicies(for: container, in: sandbox)
    else { return nil }
    do {
      let variables: [(name: String, value: String)] = try await preparation.variables(
        lifecycle.allocated(pod), container, addresses: environment.addresses,
        podAddresses: pod.usesHostNetwork ? environment.addresses : sandbox.addresses)
      return Inputs(image: image, volumeImages: volumeImages, variables: variables)
    } catch {
      if !Task.isCancelled { failed(container, "CreateContainerConfigError", "\(error)") }
      return nil
    }
  }

  private func launch(_ container: PodManifest.Container, _ inputs: Inputs, attempt: Int, backOffStep: Int) async {
    let name = container.name
    await postponeVolumeRefresh()
    // A backup agent expects the folder of every running pod, its own too.
    await syncKubeletFolder()
    guard await checkMounts(), !isLeaving else { return }
    if pod.object["spec"]["hostPID"] == true, let standIn: KubeletStandIn = environment.kubeletStandIn {
      do { try await Disk.onThread { try standIn.ensure() } } catch {
        environment.logger.warning("pods with hostPID find no kubelet: {error}", metadata: ["error": "\(error)"])
      }
    }
    let runtime = environment.runtime
    guard let sandbox = runtime.pods(uid: pod.uid).last(where: \.isReady) else { return }
    let id: ContainerID
    let logs = KubeletLogs(paths: environment.paths)
    // A resize that the node hasn't agreed to doesn't come in by a restart.
    let allocated = lifecycle.allocated(pod)
    do {
      try await Disk.onThread { [volumes, pod] in try volumes.fillSecretVolumes(pod) }
      var configuration = try await preparation.configuration(
        allocated, container, image: inputs.image, attempt: attempt, backOffStep: backOffStep,
        environment: inputs.variables, volumeImages: inputs.volumeImages)
      configuration.round = lifecycle.round
      configuration.security.supplementalGroups = volumes.groups.added(to: configuration.security.supplementalGroups)
      configuration.mounts = logs.showingOwnLogs(in: configuration.mounts)
      configuration = try await addingDevices(to: configuration)
      if let target = container.target {
        configuration.processNamespace =
          sandbox.containers.last {
            if case .running = $0.state { $0.name == target } else { false }
          }?.id
        guard configuration.processNamespace != nil else {
          throw PreparationError("the target container \"\(target)\" is not running")
        }
      }
      id = try await AgentMetrics.operation("create_container") {
        try await runtime.createContainer(in: sandbox.id, configuration)
      }
    } catch let error as PreparationError {
      return failed(container, "CreateContainerConfigError", "\(error)")
    } catch let error as RuntimeError where error.code == .invalidConfiguration {
      return failed(container, "CreateContainerConfigError", "\(error)")
    } catch {
      // One of them may have been collected.
      volumeImages = [:]
      return failed(container, "CreateContainerError", "\(error)")
    }
    await environment.sourceGuard?.confine(sandbox)
    lifecycle.started(name)
    let isShort: Bool = environment.version().has(.shortContainerEvents)
    announce("Created", isShort ? "Container created" : "Created container: \(name)", container: name)
    do {
      ComponentMetrics.shared.count(
        .init("kubelet_started_containers_total", "Container start attempts."))
      try await AgentMetrics.operation("start_container") { try await runtime.startContainer(id) }
      announce("Started", isShort ? "Container started" : "Started container \(name)", container: name)
      if let log = runtime.logPath(id) { try? await Disk.onThread { logs.link(log, of: id) } }
    } catch {
      // A runtime that refused the request would be asked again without a pause.
      if runtime.pods(uid: pod.uid).flatMap(\.containers).contains(where: { $0.id == id && $0.state == .created }) {
        return failed(container, "RunContainerError", "\(error)")
      }
      // The container has now ended with code 128: its restart follows the usual rules.
      announce("Failed", "Error: \(error)", container: name, isWarning: true)
    }
  }

  /// Notes why a container can't be made, and tells it.
  func failed(
    _ container: PodManifest.Container, _ reason: String, _ message: String, told: String? = nil
  ) {
    announce("Failed", "Error: \(told ?? message)", container: container.name, isWarning: true)
    lifecycle.startFailed(container.name, reason: reason, message: message, now: .wallClock())
  }
}

extension Feature {
  /// The events `Created` and `Started` no longer name the container. That came with this gate's version.
  fileprivate static let shortContainerEvents: Feature = .kubeletEnsureSecretPulledImages
}
