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

  /// Whether no shim holds a layer: a container's root may have it though its image is gone, or another has its name.
  private func isFree(_ layer: String) -> Bool {
    let directory = open(layer, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
    guard directory >= 0 else { return true }
    defer { close(directory) }
    return flock(directory, LOCK_EX | LOCK_NB) == 0
  }

  /// Removes what belongs to no image: those whose name another has got, and pulls that never came to their end.
  public func sweep(now: Timestamp) throws {
    try locked {
      guard Disk.exists(root + "/index.json") else { return }
      let parts = try document(root + "/index.json")["manifests"].elements.map(parts)
      let layers = Set(parts.flatMap(\.layers).map(\.hex))
      for name in Disk.names(in: layersDirectory) where !layers.contains(name) {
        let path = "\(layersDirectory)/\(name)"
        if isFree(path) { try Disk.removeTree(path) }
      }
      let blobs = Set(parts.flatMap(\.blobs).map(\.hex))
      for directory in [root + "/blobs/sha256", incoming] {
        for name in Disk.names(in: directory) where !blobs.contains(name) {
          // Blobs come one by one, before there is an image.
          var info = stat()
          guard stat("\(directory)/\(name)", &info) == 0, now.secondsSinceEpoch - Int64(info.st_mtim.tv_sec) > 86_400
          else { continue }
          try Disk.removeTree("\(directory)/\(name)")
        }
      }
    }
  }

  /// Takes images out of the store, and of their blobs and layers those that no other image has.
  ///
  /// Their names go first, in one step: a crash leaves unused files, never half an image.
  public func remove(_ manifests: Set<Digest>) throws { try locked { try removeLocked(manifests) } }

  private func removeLocked(_ manifests: Set<Digest>) throws {
    let path = root + "/index.json"
    var index = try document(path)
    var (gone, kept): ([Value], [Value]) = ([], [])
    for descriptor in index["manifests"].elements {
      let isGone = Digest(descriptor["digest"].string ?? "").map(manifests.contains) ?? false
      if isGone { gone.append(descriptor) } else { kept.append(descriptor) }
    }
    let parts = try gone.map(parts)
    let shared = try kept.map(self.parts)
    index["manifests"] = .array(kept)
    try Disk.write(index.json, to: path, mode: 0o644, isDurable: true)
    let layers = Set(parts.flatMap(\.layers)).subtracting(shared.flatMap(\.layers))
    for layer in layers where isFree(layerPath(layer)) { try Disk.removeTree(layerPath(layer)) }
    let blobs = Set(parts.flatMap(\.blobs)).subtracting(shared.flatMap(\.blobs))
    for blob in blobs { try Disk.removeTree(blobPath(blob)) }
  }

  /// What an image is made of: its blobs, and its unpacked layers.
  private func parts(of descriptor: Value) throws -> (blobs: [Digest], layers: [Digest]) {
    guard let digest = Digest(descriptor["digest"].string ?? "") else { return ([], []) }
    let manifest = try document(blobPath(digest), digest: digest)
    let blobs = [manifest["config"]] + manifest["layers"].elements
    let image = try image(manifestDigest: digest, name: nil) { try document(blobPath($0), digest: $0) }
    return ([digest] + blobs.compactMap { Digest($0["digest"].string ?? "") }, image.layers)
  }
}
