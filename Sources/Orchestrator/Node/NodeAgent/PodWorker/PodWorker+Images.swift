import Containers
import HostEnvironment
import Images
import KubeAPI
import KubeClient
import Linux

/// Finds and pulls the pod's images.
extension PodWorker {
  /// The secrets that the pod names for registries, and the names of those that can't be read.
  private func pullSecrets() async throws -> (secrets: [Value], missing: [String]) {
    var (secrets, missing): ([Value], [String]) = ([], [])
    for reference in pod.object["spec"]["imagePullSecrets"].elements {
      let name = reference["name"].string ?? ""
      // The API takes such a reference, which names nothing.
      if name.isEmpty { continue }
      let wanted: ObjectReference = ObjectReference(.secret, namespace: pod.namespace, name: name)
      if let secret: Value = try? await preparation.objects.read(wanted, from: environment.api) {
        secrets.append(secret)
      } else {
        missing.append(name)
      }
    }
    try Task.checkCancellation()
    if !environment.version().has(.pullSecretWarningAfterFailure) { warn(ofMissingPullSecrets: missing) }
    return (secrets, missing)
  }

  private func warn(ofMissingPullSecrets missing: [String]) {
    if !missing.isEmpty {
      let names: String = missing.joined(separator: ", ")
      announce(
        "FailedToRetrieveImagePullSecret",
        "Unable to retrieve some image pull secrets (\(names)); attempting to pull the image may not succeed.",
        isWarning: true)
    }
  }

  /// Ends the back-off of pulls whose image has reached the node in another way. Returns when to look again.
  func lookForMissingImages() async -> Timestamp? {
    let failures: [String: PodLifecycle.Failure] = lifecycle.failures.filter { name, failure in
      failure.reason == PodLifecycle.pullError && failure.isWaiting(at: .wallClock())
        && pod.container(name).map { $0.pullPolicy == .ifNotPresent && $0.image == failure.image } == true
    }
    guard !failures.isEmpty, !isLeaving else { return nil }
    if let due: MonotonicTime = nextImageLookup, due > .now { return Timestamp.wallClock().adding(due - .now) }
    nextImageLookup = .now + Limits.imageInterval
    await runInBackground(.imageLookup, waits: false) { worker in
      for (name, failure) in failures where (try? await worker.storedImage(failure.image ?? "")) != nil {
        worker.lifecycle.failures[name]?.retryAt = failure.failedAt
      }
    }
    return nil
  }

  private func storedImage(_ reference: String) async throws -> Image? {
    guard let image: Image = try await environment.runtime.imageStatus(reference) else { return nil }
    return try await mayUse(image, as: reference) ? image : nil
  }

  /// Gets an image from its registry.
  private func pull(_ reference: String) async throws -> Image {
    let (secrets, missing) = try await pullSecrets()
    let runtime: any ContainerRuntime = environment.runtime
    do {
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
    } catch {
      if environment.version().has(.pullSecretWarningAfterFailure), !Task.isCancelled {
        warn(ofMissingPullSecrets: missing)
      }
      if (error as? ImageError)?.isLackOfSpace == true { await environment.makeRoomForImage() }
      throw error
    }
  }

  /// Whether the pod may use a stored image. Its secrets are read only for an image that needs some.
  private func mayUse(_ image: Image, as reference: String) async throws -> Bool {
    guard let records = environment.pullRecords else { return true }
    if try await Disk.onThread({ records.allows(.init(for: reference, secrets: []), toUse: image) }) { return true }
    let keys: PullRecords.Keys = PullRecords.Keys(for: reference, secrets: try await pullSecrets().secrets)
    return try await Disk.onThread { records.allows(keys, toUse: image) }
  }

  /// The images that a container mounts, by volume name; nil if one can't be had.
  func findVolumeImages(of container: PodManifest.Container) async -> [String: Image]? {
    var found: [String: Image] = [:]
    for mount in pod.specification(of: container.name)["volumeMounts"].elements {
      let name: String = mount["name"].string ?? ""
      guard let source: Value = pod.volume(name).find("image") else { continue }
      if volumeImages[name] == nil {
        let reference: String = source["reference"].string ?? ""
        let policy: PodManifest.PullPolicy = .init(source["pullPolicy"], image: reference)
        guard let image: Image = await image(reference, policy, for: container) else { return nil }
        // Another container may have got the volume's image meanwhile.
        volumeImages[name] = volumeImages[name] ?? image
      }
      found[name] = volumeImages[name]
    }
    return found
  }

  /// Finds or pulls an image that a container needs; nil if it failed, which is noted then.
  func image(_ reference: String, _ policy: PodManifest.PullPolicy, for container: PodManifest.Container) async
    -> Image?
  {
    // Kubernetes tells it twice: in detail, then by the reason alone.
    func failed(_ reason: String, _ message: String, event: String, _ text: String) {
      announce(event, text, container: container.name, isWarning: true)
      self.failed(container, reason, message, told: reason)
      lifecycle.failures[container.name]?.image = reference
    }
    var isPulling: Bool = false
    do {
      if policy != .always, let image = try await storedImage(reference) {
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
      guard ImageName(reference) != nil else {
        throw ImageError(.invalidReference, "couldn't parse image name \"\(reference)\"")
      }
      isPulling = true
      announce("Pulling", "Pulling image \"\(reference)\"", container: container.name)
      let start = MonotonicTime.now
      let image = try await AgentMetrics.operation("pull_image") { try await pull(reference) }
      if let reason: String = image.reasonForImport {
        announce("Pulled", "Using the imported image \"\(reference)\", because \(reason)", container: container.name)
        return image
      }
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
      if isPulling {
        failed("ErrImagePull", "\(error)", event: "Failed", "Failed to pull image \"\(reference)\": \(error)")
      } else {
        let message: String = "Failed to inspect image \"\(reference)\": \(error)"
        failed("ImageInspectError", message, event: "InspectFailed", message)
      }
    }
    return nil
  }
}
