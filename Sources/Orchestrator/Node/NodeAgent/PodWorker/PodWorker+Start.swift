import Containers
import HostEnvironment
import Images
import KubeAPI
import KubeClient
import Linux

/// From a container's image to its start.
extension PodWorker {
  func start(
    _ container: PodManifest.Container, attempt: Int, backOffStep: Int
  ) async {
    let name = container.name
    // A backup agent expects the folder of every running pod, its own too.
    await syncKubeletFolder()
    // The pod may have been deleted while the container before this one was started.
    guard !isLeaving, let image = await image(container.image, container.pullPolicy, for: container),
      await findVolumeImages(of: container), await checkMounts(), !isLeaving
    else { return }
    let runtime = environment.runtime
    guard let sandbox = runtime.pods(uid: pod.uid).last(where: \.isReady) else { return }
    let id: ContainerID
    let logs = KubeletLogs(paths: environment.paths)
    // A resize that the node hasn't agreed to doesn't come in by a restart.
    let allocated = lifecycle.allocated(pod)
    do {
      try await Disk.onThread { [volumes, pod] in try volumes.fillSecretVolumes(pod) }
      var configuration = try await preparation.configuration(
        allocated, container, image: image, attempt: attempt, backOffStep: backOffStep,
        addresses: environment.addresses,
        podAddresses: pod.usesHostNetwork ? environment.addresses : sandbox.addresses, volumeImages: volumeImages)
      configuration.round = lifecycle.round
      configuration.mounts = logs.showingOwnLogs(in: configuration.mounts)
      configuration = try await addingDevices(to: configuration)
      if let target = container.target {
        configuration.processNamespace = sandbox.containers.last {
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
    lifecycle.started(name)
    announce("Created", "Created container: \(name)", container: name)
    do {
      ComponentMetrics.shared.count(
        .init("kubelet_started_containers_total", "Container start attempts."))
      try await AgentMetrics.operation("start_container") { try await runtime.startContainer(id) }
      announce("Started", "Started container \(name)", container: name)
      if let log = runtime.logPath(id) { try? await Disk.onThread { logs.link(log, of: id) } }
      await runPostStartHook(container, id)
    } catch {
      // The container has now ended with code 128: its restart follows the usual rules.
      announce("Failed", "Error: \(error)", container: name, isWarning: true)
    }
  }

  /// Notes why a container can't be made, and tells it.
  private func failed(
    _ container: PodManifest.Container, _ reason: String, _ message: String, told: String? = nil
  ) {
    announce("Failed", "Error: \(told ?? message)", container: container.name, isWarning: true)
    lifecycle.startFailed(container.name, reason: reason, message: message, now: .wallClock())
  }

  /// The secrets that the pod names for registries. One that isn't there is told, and left out.
  private func pullSecrets() async throws -> [Value] {
    var secrets: [Value] = []
    for reference in pod.object["spec"]["imagePullSecrets"].elements {
      let name = reference["name"].string ?? ""
      // The API takes such a reference, which names nothing.
      if name.isEmpty { continue }
      if let secret = try await environment.api.secret(namespace: pod.namespace, name: name) {
        secrets.append(secret)
      } else {
        announce(
          "FailedToRetrieveImagePullSecret",
          "Unable to retrieve some image pull secrets (\(name)); attempting to pull the image may not succeed.",
          isWarning: true)
      }
    }
    return secrets
  }

  /// Gets an image from its registry. A deleted pod doesn't wait for it, nor does an agent that ends.
  private func pull(_ reference: String) async throws -> Image {
    let secrets = try await pullSecrets()
    let task = Task { [environment] in
      let runtime: any ContainerRuntime = environment.runtime
      guard let records = environment.pullRecords else {
        return try await runtime.pullImage(reference, secrets: secrets)
      }
      let keys: PullRecords.Keys = PullRecords.Keys(for: reference, secrets: secrets)
      if environment.version().has(.kubeletEnsureSecretPulledImages),
        try await Disk.onThread({ records.needsProtection(keys) })
      {
        let stored: [Image] = try await runtime.listImages()
        try await Disk.onThread { try records.protect(keys, sparing: stored, now: .now) }
      }
      let image: Image = try await runtime.pullImage(reference, secrets: secrets)
      try await Disk.onThread { try records.notePull(of: image, with: keys) }
      return image
    }
    imagePull = task
    defer { imagePull = nil }
    if isLeaving { task.cancel() }
    do {
      return try await withTaskCancellationHandler {
        try await task.value
      } onCancel: {
        task.cancel()
      }
    } catch let error as ImageError where error.isLackOfSpace {
      await environment.makeRoomForImage()
      throw error
    }
  }

  /// Whether the pod may use a stored image. Its secrets are read only for an image that needs some.
  private func mayUse(_ image: Image, as reference: String) async throws -> Bool {
    guard let records = environment.pullRecords else { return true }
    if try await Disk.onThread({ records.allows(.init(for: reference, secrets: []), toUse: image) }) { return true }
    let keys: PullRecords.Keys = PullRecords.Keys(for: reference, secrets: try await pullSecrets())
    return try await Disk.onThread { records.allows(keys, toUse: image) }
  }

  /// Returns whether the node has the images that a container mounts.
  private func findVolumeImages(of container: PodManifest.Container) async -> Bool {
    for mount in pod.specification(of: container.name)["volumeMounts"].elements {
      let name: String = mount["name"].string ?? ""
      guard volumeImages[name] == nil, let source: Value = pod.volume(name).find("image") else { continue }
      let reference: String = source["reference"].string ?? ""
      volumeImages[name] = await image(reference, .init(source["pullPolicy"], image: reference), for: container)
      if volumeImages[name] == nil { return false }
    }
    return true
  }

  /// Finds or pulls an image that a container needs; nil if it failed, which is noted then.
  private func image(_ reference: String, _ policy: PodManifest.PullPolicy, for container: PodManifest.Container) async
    -> Image?
  {
    let runtime = environment.runtime
    // Kubernetes tells it twice: in detail, then by the reason alone.
    func failed(_ reason: String, _ message: String, event: String, _ text: String) {
      announce(event, text, container: container.name, isWarning: true)
      self.failed(container, reason, message, told: reason)
      lifecycle.failures[container.name]?.image = reference
    }
    do {
      if policy != .always, let image = try await runtime.imageStatus(reference), try await mayUse(image, as: reference)
      {
        let access: String =
          environment.version().has(.kubeletEnsureSecretPulledImages) ? " and can be accessed by the pod" : ""
        announce(
          "Pulled", "Container image \"\(reference)\" already present on machine\(access)",
          container: container.name)
        return image
      }
      if policy == .never {
        let message = "Container image \"\(reference)\" is not present with pull policy of Never"
        failed("ErrImageNeverPull", message, event: "ErrImageNeverPull", message)
        return nil
      }
      announce("Pulling", "Pulling image \"\(reference)\"", container: container.name)
      let start = MonotonicTime.now
      let image = try await AgentMetrics.operation("pull_image") { try await pull(reference) }
      let time = PodLifecycle.text(MonotonicTime.now - start)
      announce(
        "Pulled",
        "Successfully pulled image \"\(reference)\" in \(time) (\(time) including waiting). "
          + "Image size: \(image.size) bytes.",
        container: container.name)
      return image
    } catch let error as ImageError where error.code == .invalidReference {
      let message = "Failed to apply default image tag \"\(reference)\": \(error)"
      failed("InvalidImageName", message, event: "InspectFailed", message)
    } catch {
      // Nobody waits for it any more.
      if isLeaving || Task.isCancelled { return nil }
      failed(
        "ErrImagePull", "\(error)", event: "Failed", "Failed to pull image \"\(reference)\": \(error)")
    }
    return nil
  }
}
