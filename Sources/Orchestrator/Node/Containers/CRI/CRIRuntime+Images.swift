import CRIProto
import Images
import KubeAPI
import KubeClient
import Linux
import PluginRPC
import SwiftProtobuf
import Synchronization

/// The daemon pulls and stores the images. Two kinds go through Martlet's own store instead, and are copied to
/// containerd when a pod needs them: imported images, and images from registries that are configured in Martlet's
/// settings, because CRI can't pass those settings to the daemon.
extension CRIRuntime {
  public var imageDirectory: String { state.withLock { $0.daemon?.imageDirectory } ?? settings.root }

  public func imageStatus(_ reference: String) async throws -> Image? {
    if let imported = try await importedImage(reference) { return imported }
    return try await daemonImage(reference)
  }

  private func importedImage(_ reference: String) async throws -> Image? {
    guard let image = try await Disk.onThread({ [store = settings.images] in try store.find(reference) }),
      !image.isPulled
    else { return nil }
    try await copyToDaemon(image)
    return image
  }

  private func daemonImage(_ reference: String, repository: String? = nil) async throws -> Image? {
    let request = CRIImageRequest.with { ($0.image.value, $0.verbose) = (reference, true) }
    let answer: CRIImageList = try await imageService.call("ImageStatus", request, timeout: Limits.request)
    let document = answer.info.json("info")["imageSpec"]["config"]
    return answer.items.first?.image(in: repository ?? ImageName(reference)?.repository, document)
  }

  public func pullImage(_ reference: String, secrets: [Value]) async throws -> Image {
    let imported: Image? = try await importedImage(reference)
    if let image = imported?.asFinalImport(of: reference) { return image }
    guard let name = ImageName(reference) else {
      throw ImageError(.invalidReference, "couldn't parse image name \"\(reference)\"")
    }
    let (registries, own) = (settings.registries, secrets.flatMap(RegistryCredential.read))
    if try await Disk.onThread({ try imported != nil || registries.configures(name.repository) }) {
      let image = try await puller.pull(name, credentials: own)
      try await copyToDaemon(image)
      return image
    }
    let provided = await CredentialProvider.ask(registries.credentialProviders, for: name.repository, logger: logger)
    let ofNode: [RegistryCredential] = try await Disk.onThread { registries.nodeCredentials() }
    let logins = RegistryCredential.logins(in: own + provided.credentials + ofNode, for: name.repository)
    var failures: [String] = []
    for index in 0..<max(1, logins.count) {
      var request = CRIPullImage.with { $0.image.value = name.description }
      if index < logins.count { (request.auth.user, request.auth.password, request.auth.identityToken) = logins[index] }
      do {
        let pulled: CRIText = try await imageService.call("PullImage", request, timeout: Limits.pull)
        if let image = try await daemonImage(pulled.value, repository: name.repository) { return image }
        failures.append("the image was removed right after its pull")
      } catch let error as RPCError {
        try Task.checkCancellation()
        if !failures.contains(error.message) { failures.append(error.message) }
      }
    }
    throw ImageError(.unavailable, failures.joined(separator: "; ") + provided.failures)
  }

  /// On a machine without a registry, the daemon's pause image is imported like any other.
  func provideSandboxImage(of daemon: CRIDaemon) async throws {
    // containerd 2 doesn't report the name of its pause image.
    let stored = try await Disk.onThread { [store = settings.images] in try store.list().flatMap(\.names) }
    for name in daemon.sandboxImage.map({ [$0] }) ?? stored.filter(Self.isPauseImage) {
      guard try await imageStatus(name) == nil, let repository = ImageName(name)?.repository,
        try await Disk.onThread({ [registries = settings.registries] in try registries.configures(repository) })
      else { continue }
      _ = try await pullImage(name, secrets: [])
    }
  }

  private static func isPauseImage(_ name: String) -> Bool { ImageName(name)?.repository.hasSuffix("pause") == true }

  private func copyToDaemon(_ image: Image) async throws {
    guard var parsed = image.names.first.flatMap({ ImageName($0) }) else { return }
    // containerd looks for a digest without the tag.
    if parsed.digest != nil { parsed.tag = nil }
    let name = parsed.description
    if try await daemonImage(name)?.id == image.id { return }
    let task = state.withLock { state in
      let task = state.imports[name] ?? Task { try await runImport(image, as: name) }
      state.imports[name] = task
      return task
    }
    try await task.value
  }

  static func ctrOptions(_ socket: String) -> [String] {
    ["--address", socket, "--namespace", "k8s.io", "--timeout", "1h"]
  }

  /// CRI has no call for this.
  private func runImport(_ image: Image, as name: String) async throws {
    defer { state.withLock { $0.imports[name] = nil } }
    guard Executable.find("ctr") != nil else {
      throw ImageError(.configuration, "copying \(name) to the container runtime needs containerd's 'ctr'")
    }
    let archive = "\(settings.root)/import-\(Digest(of: Array(name.utf8)).hex.prefix(16))"
    let options = Self.ctrOptions(runtimeService.socket)
    do {
      try await Disk.onThread { [store = settings.images] in
        try store.withArchive(of: image, as: name, in: archive) { path in
          try SystemProgram("ctr").run(options + ["images", "import", "--no-unpack", path])
        }
      }
    } catch {
      throw ImageError(.system, "cannot copy \(name) to containerd: \(error)")
    }
    // containerd's CRI plug-in learns of the image asynchronously, through an event, so wait for it.
    let deadline = ContinuousClock.now + Limits.query
    while try await daemonImage(name)?.id != image.id {
      guard ContinuousClock.now < deadline else {
        throw ImageError(.system, "containerd has not registered the image \(name)")
      }
      try await Task.sleep(for: .milliseconds(20))
    }
  }

  /// The images of both Martlet's store and the daemon. `isPulled` says whether an image may be garbage-collected.
  public func listImages() async throws -> [Image] {
    var images = try await Disk.onThread { [store = settings.images] in try store.list() }
    guard outage == nil else { return images }
    let stored = Set(images.map(\.id))
    let list: CRIImageList = try await imageService.call("ListImages", CRIEmpty(), timeout: Limits.query)
    images += list.items.compactMap { $0.image(in: nil, .null) }.filter { !stored.contains($0.id) }
    return images.sorted { ($0.names.first ?? "", $0.id.hex) < ($1.names.first ?? "", $1.id.hex) }
  }

  public func garbageCollectImages(_ rules: ImageGarbageCollection) async throws -> Int {
    let disk = try await Disk.onThread { [self] in
      if Disk.exists(settings.images.root) { try settings.images.sweep(now: .wallClock()) }
      return Disk.capacity(of: imageDirectory)
    }
    guard let disk else { return 0 }
    return try await removeImages {
      rules.decide($0, used: [], total: disk.total, available: disk.available, now: .wallClock())
    }
  }

  public func removeUnusedImages(bytes: Int64, minimumAge: Duration) async throws -> Int {
    try await removeImages {
      ImageGarbageCollection.choose($0, used: [], bytes: bytes, minimumAge: minimumAge, now: .wallClock())
    }
  }

  /// - Parameter choose: gets the unused images, and returns manifests.
  private func removeImages(_ choose: ([(image: Image, lastUse: Timestamp)]) -> [Digest]) async throws -> Int {
    guard outage == nil else { return 0 }
    let images = try await listImages()
    // An image is also in use if another client of the daemon uses it, or a container that is waiting to restart.
    let references =
      (try await query("ListContainers") as CRIContainerList).items.map(\.image)
      + pods().filter(\.isReady).flatMap(\.containers).map(\.imageID)
    let mounts: [ImageMount] = sandboxes.filter(\.isReady).flatMap(\.containers.values).flatMap(\.record.imageMounts)
    let used = Set(
      (references + mounts.map(\.imageID)).compactMap { $0.split(separator: "@").last.flatMap { Digest($0) } })
    var unused: [(image: Image, lastUse: Timestamp)] = []
    state.withLock { state in
      let (earlier, pause) = (exchange(&state.imageUses, with: [:]), state.daemon?.sandboxImage)
      for image in images {
        let isUsed =
          !used.isDisjoint(with: [image.id, image.index ?? image.manifest])
          || image.names.contains { $0 == pause || Self.isPauseImage($0) }
        let lastUse = (isUsed ? nil : earlier[image.id]) ?? .wallClock()
        state.imageUses[image.id] = lastUse
        if !isUsed { unused.append((image, lastUse)) }
      }
    }
    let chosen = Set(choose(unused))
    for image in images where chosen.contains(image.manifest) {
      let request = CRIImageRequest.with { $0.image.value = image.id.description }
      let _: CRIEmpty = try await imageService.call("RemoveImage", request, timeout: Limits.request)
      try await Disk.onThread { [store = settings.images] in
        if !image.layers.isEmpty, !store.isHeld(image) { try store.remove([image.manifest]) }
      }
    }
    return chosen.count
  }
}

extension CRIImage {
  /// - Parameters:
  ///   - repository: the repository whose name for the image is listed first.
  ///   - document: the `config` of the image's OCI configuration, if the daemon has reported it.
  fileprivate func image(in repository: String?, _ document: Value) -> Image? {
    guard let id = Digest(id) ?? Digest("sha256:" + id) else { return nil }
    // `ctr images import` invents names of this form.
    let pulled = digests.filter { !$0.hasPrefix("docker.io/library/import-") }.compactMap { ImageName($0) }
    let origin = pulled.first { $0.repository == repository } ?? pulled.first
    let first = tags.first { origin == nil || ImageName($0)?.repository == origin?.repository } ?? origin?.description
    var image = Image(
      id: id, manifest: origin?.digest ?? id, names: (first.map { [$0] } ?? []) + tags.filter { $0 != first },
      size: size, configuration: document)
    image.isPulled = !pinned && (origin != nil || tags.isEmpty)
    if document.isNull { image.configuration.user = hasUid ? "\(uid.value)" : userName }
    return image
  }
}
