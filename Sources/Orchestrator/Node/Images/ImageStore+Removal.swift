import Glibc
import KubeAPI
import Linux

extension ImageStore {
  /// Records that a container uses the image, by updating the modification time of the manifest's file.
  public func noteUse(of image: Image) { _ = utimensat(AT_FDCWD, blobPath(image.manifest), nil, 0) }

  public func lastUse(of image: Image) -> Timestamp {
    var info = stat()
    guard stat(blobPath(image.manifest), &info) == 0 else { return Timestamp(secondsSinceEpoch: 0) }
    return Timestamp(secondsSinceEpoch: Int64(info.st_mtim.tv_sec))
  }

  /// Whether a pod of any node that uses the store has a container of the image.
  public func isHeld(_ image: Image) -> Bool { image.layers.last.map { !isFree(layerPath($0)) } ?? false }

  /// Whether a path is unlocked. Pulls lock their manifests, and shims lock their layers: a container's root file
  /// system may still use a layer after the image was removed or its name moved to another image.
  private func isFree(_ path: String) -> Bool {
    let file: Int32 = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return errno == ENOENT }
    defer { close(file) }
    return flock(file, LOCK_EX | LOCK_NB) == 0
  }

  /// Removes the blobs and layers that belong to no image. They are left over from images whose name has moved to
  /// another image, and from pulls that never finished.
  ///
  /// - Parameter keepsDownloads: whether the blobs of a failed pull stay for a day, for the next attempt.
  /// - Returns: whether anything was removed.
  @discardableResult
  public func sweep(now: Timestamp, keepsDownloads: Bool = true) throws -> Bool {
    guard Disk.exists(staging) else { return false }
    return try locked {
      var hasRemoved: Bool = try removeAbandonedWorkspaces()
      let parts = try (descriptors() + arrivingImages()).map(parts)
      let layers = Set(parts.flatMap(\.layers).map(\.hex))
      for name in Self.ownNames(in: layersDirectory) where !layers.contains(name) {
        if try removeUnlessHeld(layer: name) { hasRemoved = true }
      }
      let blobs = Set(parts.flatMap(\.blobs).map(\.hex))
      for directory in [root + "/blobs/sha256", incoming] {
        for name in Self.ownNames(in: directory) where !blobs.contains(name) {
          // A pull stores its blobs one by one before the image exists, so recent blobs may still be needed.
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

  /// The caller holds the lock. Returns whether any workspace was removed.
  @discardableResult
  func removeAbandonedWorkspaces() throws -> Bool {
    let paths: [String] = Self.ownNames(in: staging).map { "\(staging)/\($0)" }.filter(isFree)
    for path in paths { try Disk.removeTree(path) }
    return !paths.isEmpty
  }

  /// The names that the store may have given, because `images` may also be the user's folder, as with `--data-dir .`.
  ///
  /// Such a name is a digest or a long random number, with or without a prefix. Earlier releases also staged files
  /// under the names `layout` and `layer-…`.
  private static func ownNames(in directory: String) -> [String] {
    Disk.names(in: directory).filter { name in
      // An interrupted `Disk.write` leaves `NAME.new`.
      let stem: Substring = name.dropLast(name.hasSuffix(".new") ? ".new".count : 0)
      let digits: Substring = stem.trimmingPrefix(smallPrefix).trimmingPrefix(asidePrefix)
      return digits.count > 8 && digits.allSatisfy(\.isHexDigit) || name == "layout" || name.hasPrefix("layer-")
    }
  }

  /// Renames the layer before deleting it, or a later pull would mistake a half-removed layer for a complete one.
  @discardableResult
  private func removeUnlessHeld(layer name: String) throws -> Bool {
    var path: String = "\(layersDirectory)/\(name)"
    guard Disk.exists(path), isFree(path) else { return false }
    do { path = try setAside(layer: name) } catch { if !Disk.isFull(error.number) { throw error } }
    try Disk.removeTree(path)
    return true
  }

  /// Descriptors of the manifests that running pulls and imports hold.
  private func arrivingImages() throws -> [Value] {
    try Disk.list(root + "/blobs/sha256").compactMap { Digest("sha256:" + $0) }
      .filter { !isFree(blobPath($0)) }
      .map { ["digest": Value("\($0)")] }
  }

  /// Removes images from the store, along with the blobs and layers that no other image uses.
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
    var (gone, kept): ([Value], [Value]) = ([], [])
    for descriptor in try descriptors() {
      if isGone(descriptor) { gone.append(descriptor) } else { kept.append(descriptor) }
    }
    let parts = gone.compactMap { try? self.parts(of: $0) }
    let known: [(blobs: [Digest], layers: [Digest])]? = try? (kept + arrivingImages()).map(self.parts)
    try writeIndex(kept)
    // While an image that stays is unreadable, any file may belong to it.
    guard let shared = known else { return }
    let layers = Set(parts.flatMap(\.layers)).subtracting(shared.flatMap(\.layers))
    for layer in layers { try removeUnlessHeld(layer: layer.hex) }
    let blobs = Set(parts.flatMap(\.blobs)).subtracting(shared.flatMap(\.blobs))
    for blob in blobs { try Disk.removeTree(blobPath(blob)) }
  }

  /// What an image is made of: its blobs, and its unpacked layers. Without its configuration it has no layers.
  private func parts(of descriptor: Value) throws -> (blobs: [Digest], layers: [Digest]) {
    guard let digest = Digest(descriptor["digest"].string ?? "") else { return ([], []) }
    do {
      let image: Image = try image(manifestDigest: digest, name: nil) { try document(blobPath($0), digest: $0) }
      return (try blobs(ofManifest: digest), image.layers + Self.chainIDs(of: image.diffIDs))
    } catch let error as ImageError where error.isDamage || error.code == .refused {
      return ((try? blobs(ofManifest: digest)) ?? [digest], [])
    }
  }

  private func blobs(ofManifest digest: Digest) throws -> [Digest] {
    let manifest: Value = try document(blobPath(digest), digest: digest)
    return [digest]
      + ([manifest["config"]] + manifest["layers"].elements).compactMap { Digest($0["digest"].string ?? "") }
  }
}
