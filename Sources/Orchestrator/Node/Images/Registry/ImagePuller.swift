import Glibc
import HTTP1Client
import KubeAPI
import Linux
import Logging
import Primitives
import Synchronization

/// Gets images from registries into the node's store.
///
/// Layers that the store has aren't fetched again, and whoever asks for an image that is on its way waits for it.
public final class ImagePuller: Sendable {
  private struct Key: Hashable {
    var name: ImageName
    /// Who may not read a repository doesn't profit by another's pull.
    var credentials: [RegistryCredential]
  }

  enum Limits {
    /// Layers fetched at a time.
    static let concurrentLayers = 3
    /// Manifests that are looked at to find this machine's in an index.
    static let candidates = 32
    /// How long a registry may take to answer before an import stands in, as on a machine without internet access.
    static let importWait: Duration = .seconds(10)
  }

  private let store: ImageStore
  private let settings: RegistrySettings
  private let logger: Logger?
  private let underWay = Mutex<[Key: Task<Image, any Error>]>([:])

  public init(store: ImageStore, settings: RegistrySettings = RegistrySettings(), logger: Logger? = nil) {
    self.store = store
    self.settings = settings
    self.logger = logger
  }

  /// - Throws: ``ImageError``; `CancellationError` as soon as who waits is cancelled, though the image then comes all the
  ///   same.
  public func pull(_ name: ImageName, credentials: [RegistryCredential]) async throws -> Image {
    let key = Key(name: name, credentials: credentials)
    let task = underWay.withLock { underWay in
      if let known = underWay[key] { return known }
      let task = Task { [self] in
        defer { self.underWay.withLock { _ = $0.removeValue(forKey: key) } }
        return try await fetch(key)
      }
      underWay[key] = task
      return task
    }
    // A task's value alone would be waited for to the end.
    let results = AsyncThrowingStream<Image, any Error> { continuation in
      Task {
        do {
          continuation.yield(try await task.value)
          continuation.finish()
        } catch {
          continuation.finish(throwing: error)
        }
      }
    }
    for try await image in results { return image }
    throw CancellationError()
  }

  private func fetch(_ key: Key) async throws -> Image {
    let provided = await CredentialProvider.ask(settings.credentialProviders, for: key.name.repository, logger: logger)
    do {
      let endpoints = try await ImageStore.onThread { [settings] in
        try settings.endpoints(for: key.name.repository, secrets: key.credentials + provided.credentials)
      }
      let sources = RepositorySources(endpoints, proxies: settings.proxies, logger: logger)
      defer { sources.close() }
      return try await fetch(key.name, from: sources)
    } catch let error as ImageError {
      if error.isLackOfSpace {
        let now: Timestamp = Timestamp(secondsSinceEpoch: Int64(time(nil)))
        _ = try? await ImageStore.onThread { [store] in try store.sweep(now: now, keepsDownloads: false) }
      }
      throw ImageError(error.code, "failed to pull and unpack image \"\(key.name)\": \(error)\(provided.failures)")
        .caused(by: error)
    }
  }

  private func fetch(_ name: ImageName, from sources: RepositorySources) async throws -> Image {
    let (store, known) = try await ImageStore.onThread { [self] () -> (ImageStore, Image?) in
      try self.store.prepare()
      var store: ImageStore = self.store.sparingPods()
      guard let image = try? store.find(name.description) else { return (store, nil) }
      guard image.isPulled else { return (store, image) }
      // A whole pull repairs an image whose files are missing, or whose layers an earlier release unpacked.
      store.repairs = try store.hasLostFiles(image)
      return (store, !store.repairs && image.layers == ImageStore.chainIDs(of: image.diffIDs) ? image : nil)
    }
    let root: RegistryClient.Manifest
    switch try await resolve(name, known: known, from: sources) {
    case .unchanged(let image): return image
    case .fetched(let manifest): root = manifest
    }
    let (manifest, platform) = try await ownManifest(root, from: sources)
    // An import of the same image stays an import, so that its pods still start while the registry is down.
    if var known, !known.isPulled, manifest.content["config"]["digest"].string == "\(known.id)" {
      known.reasonForImport = "the registry has the same image"
      return known
    }
    let blobs = [manifest.content["config"]] + manifest.content["layers"].elements
    guard blobs.count <= ImageStore.Limits.layers + 1 else {
      throw ImageError(.refused, "the image has more than \(ImageStore.Limits.layers) layers")
    }
    let held: Int32 = try await ImageStore.onThread { try store.hold(manifest: manifest.bytes, manifest.digest) }
    defer { close(held) }
    let missing = try await ImageStore.onThread {
      store.removeDamaged(among: store.repairs ? blobs : [manifest.content["config"]])
      return try store.missing(of: blobs)
    }
    try await withThrowingTaskGroup(of: Void.self) { group in
      for (index, blob) in missing.enumerated() {
        if index >= Limits.concurrentLayers { try await group.next() }
        group.addTask { try await sources.blob(blob.digest, size: blob.size, into: store) }
      }
      try await group.waitForAll()
    }
    var descriptor: Value = [
      "mediaType": Value(manifest.mediaType), "digest": Value("\(manifest.digest)"),
      "size": Value(manifest.bytes.count),
    ]
    descriptor["platform"] = platform
    if root.digest != manifest.digest {
      descriptor["annotations"][ImageStore.indexAnnotation] = Value("\(root.digest)")
    }
    return try await ImageStore.onThread { [descriptor] in
      do {
        let image: Image = try store.publish(descriptor, name: name)
        // Its age counts from now, or a slow pull would end with an image that may be collected at once.
        store.noteUse(of: image)
        return image
      } catch let error as ImageError where error.code != .system {
        // A layer's blob may have been here for long. The next attempt then fetches it again.
        store.removeDamaged(among: blobs)
        throw error
      }
    }
  }

  /// An import stands in only here, while it is unknown what the registry has under the name.
  private func resolve(_ name: ImageName, known: Image?, from sources: RepositorySources) async throws
    -> RegistryClient.Resolution
  {
    let reference: String = name.digest?.description ?? name.tag ?? "latest"
    guard var imported = known, !imported.isPulled else { return try await sources.resolve(reference, known: known) }
    do {
      if let manifest = try await within(Limits.importWait, { try await sources.manifest(reference) }) {
        return .fetched(manifest)
      }
      imported.reasonForImport = "the registry didn't answer within \(Limits.importWait.components.seconds) s"
    } catch let error as ImageError {
      imported.reasonForImport = "the pull failed: \(error)"
    }
    return .unchanged(imported)
  }

  // MARK: Indexes

  /// The image's manifest for this machine, and its platform in the index. A reference may lead to it through indexes.
  private func ownManifest(_ root: RegistryClient.Manifest, from sources: RepositorySources) async throws
    -> (manifest: RegistryClient.Manifest, platform: Value)
  {
    guard root.content.has("manifests") else { return (root, .null) }
    var candidates = ImagePlatform().candidates(in: root.content)
    for _ in 0..<Limits.candidates where !candidates.isEmpty {
      let entry = candidates.removeFirst()
      guard let digest = Digest(entry["digest"].string ?? "") else {
        throw ImageError(.corrupt, "an entry of the image index has no sha256 digest")
      }
      let manifest = try await sources.manifest(digest.description)
      if manifest.content.has("manifests") {
        candidates = ImagePlatform().candidates(in: manifest.content) + candidates
      } else if !entry["platform"]["architecture"].isEmpty {
        return (manifest, entry["platform"])
      } else if try await isForThisMachine(manifest.content["config"], from: sources) {
        return (manifest, .null)
      }
    }
    throw ImageError(
      .notFound,
      "no match for platform in manifest: linux/\(Machine.architecture); build the image for this platform too")
  }

  /// Asks an image's configuration for its platform. Signatures and attestations have none that is an image's.
  private func isForThisMachine(_ descriptor: Value, from sources: RepositorySources) async throws -> Bool {
    guard let digest = Digest(descriptor["digest"].string ?? ""), let size = descriptor["size"].integer,
      (1...ImageStore.Limits.documentBytes).contains(size)
    else { return false }
    try await sources.blob(digest, size: size, into: store)
    return try await ImageStore.onThread { [store] in
      ImageStore.isImage((try? store.document(store.blobPath(digest))) ?? .null, for: Machine.architecture)
    }
  }
}
