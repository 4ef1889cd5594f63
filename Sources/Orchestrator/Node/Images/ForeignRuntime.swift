import KubeAPI
import Linux

// Support for container runtimes that have their own image store.

extension Image {
  /// An image in another store.
  public init(id: Digest, manifest: Digest, names: [String], size: Int64, configuration: Value) {
    self.init(
      id: id, manifest: manifest, names: names, layers: [], size: Self.bounded(size: size),
      configuration: .init(configuration))
  }
}

extension ImageStore {
  /// Calls `body` with the path of an OCI archive of one image. Blocks.
  ///
  /// - Parameter directory: a temporary directory for the archive, which is removed afterwards.
  public func withArchive(of image: Image, as name: String, in directory: String, _ body: (String) throws -> Void)
    throws
  {
    let manifest = try document(blobPath(image.manifest))
    let descriptor: Value = [
      "mediaType": Value(manifest["mediaType"].string ?? "application/vnd.oci.image.manifest.v1+json"),
      "digest": Value(image.manifest.description), "size": Value(try Disk.read(blobPath(image.manifest)).count),
      "annotations": [Self.fullNameAnnotation: Value(name)],
    ]
    let layers = manifest["layers"].elements.compactMap { Digest($0["digest"].string ?? "") }
    let blobs = Set([image.manifest, image.id] + layers).map { "blobs/sha256/" + $0.hex }
    try Disk.makeDirectories(directory, mode: 0o700)
    defer { try? Disk.removeTree(directory) }
    try Disk.write(["schemaVersion": 2, "manifests": [descriptor]], to: directory + "/index.json", isDurable: false)
    let path = directory + "/image.tar"
    try SystemProgram("tar").run(["-cf", path, "-C", directory, "index.json", "-C", root, "oci-layout"] + blobs)
    try body(path)
  }
}

extension RegistrySettings {
  /// Whether a flag or a file that containerd doesn't read changes how a repository is reached. Blocks.
  public func configures(_ repository: String) throws -> Bool {
    var own = self
    own.hostsDirectories.removeAll { $0 == Self.containerdHostsDirectory }
    let (listed, usual) = try (
      own.endpoints(for: repository, secrets: []), Self().endpoints(for: repository, secrets: [])
    )
    return !listed.elementsEqual(usual) {
      $0.url == $1.url && $0.tls == $1.tls && $0.credentials.isEmpty && $0.headers.isEmpty && $0.resolves && $0.pulls
    }
  }
}

extension RegistryCredential {
  /// The user, password and identity token of each credential that matches a repository, in the order to try them.
  public static func logins(in credentials: [RegistryCredential], for repository: String) -> [(String, String, String)]
  {
    // containerd takes the token only without a user.
    all(in: credentials, for: repository).map { one in
      one.identityToken.map { ("", "", $0) } ?? (one.user, one.password, "")
    }
  }
}
