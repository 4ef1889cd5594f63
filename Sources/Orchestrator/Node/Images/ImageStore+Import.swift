import CLinux
import Glibc
import KubeAPI
import Linux

extension ImageStore {
  /// Imports the images of an OCI image layout or a classic `docker save` archive.
  ///
  /// - Parameters:
  ///   - path: a layout's directory, or a tar archive of one (plain, gzip or zstd), as `docker save` of version
  ///     25 and later, `podman save --format oci-archive`, `skopeo` and `buildx` write them.
  ///   - name: the name to give the image; required if the layout doesn't name it, and only possible
  ///     if it holds one image.
  ///   - architecture: of the images to take, in Go's spelling.
  /// - Returns: the images imported.
  /// - Throws: ``ImageError``. Nothing is imported then.
  public func importLayout(
    _ path: String, name: String? = nil, architecture: String = Machine.architecture
  ) throws -> [Image] {
    do {
      try prepare()
      return try ImageWorkspace.open(in: self) { try importPath(path, name, architecture, $0) }
    } catch let error as SystemError {
      throw ImageError(error)
    }
  }

  /// Names an image whose blobs are all here, as one that came from a registry.
  ///
  /// - Parameter descriptor: of its manifest.
  func publish(_ descriptor: Value, name: ImageName) throws -> Image {
    let found = try ImageWorkspace.open(in: self) {
      try importManifests(
        [descriptor], from: root, name.description, Machine.architecture, $0, isPulled: true)
    }
    guard let image = found.first else {
      throw ImageError(.notFound, "no image for linux/\(Machine.architecture)")
    }
    return image
  }

  /// Does something while nobody else changes the index or removes files.
  func locked<Result>(_ work: () throws -> Result) throws -> Result {
    let lock = try Descriptor(opening: root + "/lock", O_RDWR | O_CREAT)
    try lock.lockExclusively(root)
    defer { flock(lock.number, LOCK_UN) }
    return try work()
  }

  private func importPath(
    _ path: String, _ name: String?, _ architecture: String, _ workspace: ImageWorkspace
  ) throws -> [Image] {
    switch Disk.kind(path) {
    case .directory: return try importDirectory(path, name, architecture, workspace)
    case .file:
      let directory = workspace.path + "/layout"
      try Disk.makeDirectories(directory, mode: 0o700)
      _ = try unpack(path, into: directory)
      return try importDirectory(directory, name, architecture, workspace)
    default: throw ImageError(.notFound, "\(path): no such file or directory")
    }
  }

  private func unpack(_ path: String, into directory: String, above lower: [String] = []) throws -> Digest {
    var unpacker = try LayerUnpacker(into: directory, above: lower)
    unpacker.checkRoom = checkRoom
    return try unpacker.unpack(path)
  }

  public func prepare() throws(SystemError) {
    try Disk.makeDirectories(root, mode: 0o700, isDurable: true)
    for name in ["blobs/sha256", "layers", "staging", "incoming"] {
      try Disk.makeDirectories("\(root)/\(name)", mode: 0o700, isDurable: true)
    }
    if !Disk.exists(root + "/oci-layout") {
      try writeBeside((["imageLayoutVersion": "1.0.0"] as Value).json, to: root + "/oci-layout", mode: 0o644)
    }
  }

  private func importDirectory(
    _ source: String, _ name: String?, _ architecture: String, _ workspace: ImageWorkspace
  ) throws -> [Image] {
    guard Disk.exists(source + "/index.json"), Disk.exists(source + "/oci-layout") else {
      guard Disk.exists(source + "/manifest.json") else {
        throw ImageError(
          .corrupt,
          "\(source): not an OCI image layout (no index.json and oci-layout in it) "
            + "or a 'docker save' archive (no manifest.json)")
      }
      let archive = DockerArchive(source: source, layout: workspace.path + "/docker")
      let descriptors = try archive.convert(document(source + "/manifest.json").elements, keepsTags: name == nil)
      return try importManifests(descriptors, from: archive.layout, name, architecture, workspace)
    }
    return try importManifests(
      document(source + "/index.json")["manifests"].elements, from: source, name, architecture, workspace)
  }

  /// Imports what these descriptors lead to in the blobs below `source`, which may be this store.
  private func importManifests(
    _ descriptors: [Value], from source: String, _ name: String?, _ architecture: String,
    _ workspace: ImageWorkspace, isPulled: Bool = false
  ) throws -> [Image] {
    func read(_ digest: Digest) throws -> Value {
      try document("\(source)/blobs/sha256/\(digest.hex)", digest: digest)
    }
    let search: ManifestSearch = ManifestSearch(platform: ImagePlatform(architecture: architecture), read: read)
    let candidates: [ManifestSearch.Found] = try search.manifests(behind: descriptors)
    guard !candidates.isEmpty else {
      throw ImageError(.notFound, "\(source): no image for linux/\(architecture) in it")
    }
    if name != nil, candidates.count > 1 {
      throw ImageError(
        .invalidReference,
        "\(source) contains \(candidates.count) images: --name requires a single image")
    }

    var images: [Image] = []
    var entries: [Value] = []
    for (descriptor, ownName) in candidates {
      guard let text = name ?? ownName else {
        throw ImageError(.invalidReference, "the image has no name: give it one with --name")
      }
      // A layout made for one repository holds the bare tag.
      if name == nil, ImageName(text)?.repository == "docker.io/library/latest" {
        throw ImageError(
          .invalidReference, "the image has only the tag \"\(text)\": give it a name with --name")
      }
      guard let reference = ImageName(text) else {
        throw ImageError(.invalidReference, "couldn't parse image name \"\(text)\"")
      }
      guard let digest = Digest(descriptor["digest"].string ?? "") else {
        throw ImageError(.corrupt, "\(source)/index.json: a descriptor without a sha256 digest")
      }
      var image = try image(manifestDigest: digest, name: reference.description, read: read)
      // A `docker save` archive has other digests than its registry, so only a digest that the store has is known to
      // mean another image.
      if let named: Digest = reference.digest, let known: Image = try? find(reference.description),
        known.id != image.id, [known.manifest, known.index].contains(named)
      {
        throw ImageError(.refused, "\(named) is the digest of another image; 'martlet image list' shows it")
      }
      let manifest = try read(digest)
      try locked {
        for blob in [descriptor, manifest["config"]] { try copyBlob(blob, from: source, workspace) }
        try workspace.hold(blobPath(digest))
      }
      for blob in manifest["layers"].elements { try copyBlob(blob, from: source, workspace) }
      image.layers = Self.chainIDs(of: image.diffIDs)
      for (index, layer) in manifest["layers"].elements.enumerated() {
        try unpackLayer(layer, image.diffIDs[index], as: image.layers[index], above: image.layers[..<index], workspace)
      }
      image.index = Digest(descriptor["annotations"][Self.indexAnnotation].string ?? "")
      images.append(image)
      var annotations: Value = [
        Self.fullNameAnnotation: Value(reference.description),
        Self.nameAnnotation: Value(reference.description),
      ]
      if let index = image.index { annotations[Self.indexAnnotation] = Value("\(index)") }
      if isPulled {
        annotations[Self.pulledAnnotation] = "true"
        annotations[Self.inventoryAnnotation] = Value(inventory(of: image))
      }
      entries.append([
        "mediaType": descriptor["mediaType"], "digest": descriptor["digest"],
        "size": descriptor["size"], "annotations": annotations,
      ])
    }
    try addToIndex(entries)
    return images
  }

  /// Whether a configuration is that of an image that runs on an architecture. One that names no platform does.
  ///
  /// `architecture` is nil for any.
  static func isImage(_ configuration: Value, for architecture: String?) -> Bool {
    configuration["rootfs"]["diff_ids"].array != nil && ["", "linux"].contains(configuration["os"].string ?? "")
      && (architecture == nil || ["", architecture].contains(ImagePlatform.architecture(of: configuration)))
  }

  /// Copies a blob while verifying its size and digest.
  private func copyBlob(_ descriptor: Value, from source: String, _ workspace: ImageWorkspace) throws {
    guard let digest = Digest(descriptor["digest"].string ?? "") else {
      throw ImageError(.corrupt, "the image has a descriptor without a sha256 digest")
    }
    if repairs ? isIntact(digest) : Disk.exists(blobPath(digest)) { return }
    let path = "\(source)/blobs/sha256/\(digest.hex)"
    let temporary = "\(workspace.path)/\(digest.hex)"
    var input = try FileSource(path)
    let output = try Descriptor(
      opening: temporary, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, mode: 0o600)
    while true {
      let piece = try input.next()
      if piece.isEmpty { break }
      try output.writeAll(piece)
    }
    if let size = descriptor["size"].integer, size != input.count {
      throw ImageError(.corrupt, "\(path): \(input.count) bytes instead of \(size), the size in its descriptor")
    }
    guard input.digest == digest else {
      throw ImageError(.corrupt, "\(path): the content does not match its digest")
    }
    guard fdatasync(output.number) == 0 else { throw SystemError("sync", temporary) }
    guard rename(temporary, blobPath(digest)) == 0 else {
      throw SystemError("rename", temporary)
    }
  }

  private func unpackLayer(
    _ descriptor: Value, _ diffID: Digest, as name: Digest, above lower: ArraySlice<Digest>, _ workspace: ImageWorkspace
  ) throws {
    guard let digest = Digest(descriptor["digest"].string ?? "") else {
      throw ImageError(.corrupt, "the manifest lists a layer without a sha256 digest")
    }
    // Of two images that share a layer, the second waits and finds it unpacked.
    let blob: Descriptor = try Descriptor(opening: blobPath(digest), O_RDONLY)
    try blob.lockExclusively(blobPath(digest))
    defer { flock(blob.number, LOCK_UN) }
    let isPresent: Bool = Disk.exists(layerPath(name))
    if isPresent, !repairs { return }
    let temporary = "\(workspace.path)/layer-\(name.hex)"
    try Disk.makeDirectories(temporary, mode: 0o755)
    // mkdir applies the umask.
    guard chmod(temporary, 0o755) == 0 else { throw SystemError("chmod", temporary) }
    let actual = try unpack(blobPath(digest), into: temporary, above: lower.reversed().map(layerPath))
    guard actual == diffID else {
      throw ImageError(.corrupt, "layer \(digest) unpacks to \(actual) instead of \(diffID)")
    }
    if isPresent, Self.areEqual(temporary, layerPath(name)) { return try Disk.removeTree(temporary) }
    try sync(temporary)
    if isPresent { try setAside(layer: name.hex) }
    // Another image may have brought the same layer, compressed differently.
    guard rename(temporary, layerPath(name)) == 0 || errno == ENOTEMPTY || errno == EEXIST else {
      throw SystemError("rename", temporary)
    }
  }

  /// Makes a whole tree durable before its name appears: a layer with empty files after a power cut
  /// would otherwise pass for a good one.
  private func sync(_ path: String) throws(SystemError) {
    let directory = try Descriptor(opening: path, O_RDONLY | O_DIRECTORY)
    try SystemError.check(clinux_syncfs(directory.number), "sync", path)
  }
}
