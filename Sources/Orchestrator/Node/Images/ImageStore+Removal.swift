import Glibc
import KubeAPI
import Linux

extension ImageStore {
  /// Notes that a container gets the image. The time is that of the manifest's file.
  public func noteUse(of image: Image) { _ = utimensat(AT_FDCWD, blobPath(image.manifest), nil, 0) }

  public func lastUse(of image: Image) -> Timestamp {
    var info = stat()
    guard stat(blobPath(image.manifest), &info) == 0 else { return Timestamp(secondsSinceEpoch: 0) }
    return Timestamp(secondsSinceEpoch: Int64(info.st_mtim.tv_sec))
  }

  /// Whether a pod of any node that uses the store has a container of the image.
  public func isHeld(_ image: Image) -> Bool { image.layers.last.map { !isFree(layerPath($0)) } ?? false }

  /// Whether no pull holds a manifest, or no shim a layer: a container's root may have the layer though its image is gone,
  /// or another has its name.
  private func isFree(_ path: String) -> Bool {
    let file: Int32 = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return errno == ENOENT }
    defer { close(file) }
    return flock(file, LOCK_EX | LOCK_NB) == 0
  }

  /// Removes what belongs to no image: those whose name another has got, and pulls that never came to their end.
  ///
  /// - Parameter keepsDownloads: whether the blobs of a failed pull stay for a day, for the next attempt.
  /// - Returns: whether anything was removed.
  @discardableResult
  public func sweep(now: Timestamp, keepsDownloads: Bool = true) throws -> Bool {
    guard Disk.exists(staging) else { return false }
    return try locked {
      var hasRemoved: Bool = !Disk.names(in: staging).isEmpty
      try emptyStaging()
      // A failing disk must not make the store look empty.
      let index: String = root + "/index.json"
      let isNew: Bool = access(index, F_OK) != 0 && errno == ENOENT
      let parts = try (isNew ? [] : document(index)["manifests"].elements).map(parts)
      let layers = Set(parts.flatMap(\.layers).map(\.hex))
      for name in Disk.names(in: layersDirectory) where !layers.contains(name) {
        let path = "\(layersDirectory)/\(name)"
        guard isFree(path) else { continue }
        try Disk.removeTree(path)
        hasRemoved = true
      }
      var blobs = Set(parts.flatMap(\.blobs).map(\.hex))
      blobs.formUnion(blobsOfRunningPulls().map(\.hex))
      for directory in [root + "/blobs/sha256", incoming] {
        for name in Disk.names(in: directory) where !blobs.contains(name) {
          // Blobs come one by one, before there is an image.
          var info = stat()
          guard stat("\(directory)/\(name)", &info) == 0 else { continue }
          let isSpared: Bool = keepsDownloads || name.hasPrefix(Self.smallPrefix)
          if isSpared, now.secondsSinceEpoch - Int64(info.st_mtim.tv_sec) <= 86_400 { continue }
          try Disk.removeTree("\(directory)/\(name)")
          hasRemoved = true
        }
      }
      return hasRemoved
    }
  }

  /// The caller holds the lock.
  func emptyStaging() throws {
    for leftover in Disk.names(in: staging) { try Disk.removeTree("\(staging)/\(leftover)") }
  }

  /// Each pull holds a lock on its manifest.
  private func blobsOfRunningPulls() -> [Digest] {
    Disk.names(in: root + "/blobs/sha256").compactMap { Digest("sha256:" + $0) }.filter { !isFree(blobPath($0)) }
      .flatMap { (try? blobs(ofManifest: $0)) ?? [$0] }
  }

  /// Takes images out of the store, and of their blobs and layers those that no other image has.
  ///
  /// Their names go first, in one step: a crash leaves unused files, never half an image.
  public func remove(_ manifests: Set<Digest>) throws {
    try locked { try removeLocked { Digest($0["digest"].string ?? "").map(manifests.contains) ?? false } }
  }

  /// Removes one name of an image, and with its last name the image, even a damaged one. Containers keep their layers.
  ///
  /// - Returns: whether the store had the name.
  public func remove(_ name: ImageName) throws -> Bool {
    func hasName(_ descriptor: Value) -> Bool { Self.name(of: descriptor) == name.description }
    guard try descriptors().contains(where: hasName) else { return false }
    try locked { try removeLocked(where: hasName) }
    return true
  }

  private func removeLocked(where isGone: (Value) -> Bool) throws {
    let path = root + "/index.json"
    var index = try document(path)
    var (gone, kept): ([Value], [Value]) = ([], [])
    for descriptor in index["manifests"].elements {
      if isGone(descriptor) { gone.append(descriptor) } else { kept.append(descriptor) }
    }
    let parts = gone.compactMap { try? self.parts(of: $0) }
    let known: [(blobs: [Digest], layers: [Digest])]? = try? kept.map(self.parts)
    index["manifests"] = .array(kept)
    try Disk.write(index.json, to: path, mode: 0o644, isDurable: true)
    // While an image that stays is unreadable, any file may belong to it.
    guard let shared = known else { return }
    let layers = Set(parts.flatMap(\.layers)).subtracting(shared.flatMap(\.layers))
    for layer in layers where isFree(layerPath(layer)) { try Disk.removeTree(layerPath(layer)) }
    let blobs = Set(parts.flatMap(\.blobs)).subtracting(shared.flatMap(\.blobs) + blobsOfRunningPulls())
    for blob in blobs { try Disk.removeTree(blobPath(blob)) }
  }

  /// What an image is made of: its blobs, and its unpacked layers. A damaged manifest or configuration leads to none.
  private func parts(of descriptor: Value) throws -> (blobs: [Digest], layers: [Digest]) {
    guard let digest = Digest(descriptor["digest"].string ?? "") else { return ([], []) }
    do {
      let image: Image = try image(manifestDigest: digest, name: nil) { try document(blobPath($0), digest: $0) }
      return (try blobs(ofManifest: digest), image.layers)
    } catch let error as ImageError where error.isDamage { return ([digest], []) }
  }

  private func blobs(ofManifest digest: Digest) throws -> [Digest] {
    let manifest: Value = try document(blobPath(digest), digest: digest)
    return [digest]
      + ([manifest["config"]] + manifest["layers"].elements).compactMap { Digest($0["digest"].string ?? "") }
  }
}
