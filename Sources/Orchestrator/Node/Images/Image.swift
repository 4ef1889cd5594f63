import KubeAPI

/// An image of the local store, ready to run.
public struct Image: Sendable, Equatable {
  /// The digest of the image's configuration: what identifies it, whatever its names.
  public var id: Digest
  /// The digest of the manifest by which it came.
  public var manifest: Digest
  /// The digest of the multi-platform index that led to the manifest, if there was one.
  public var index: Digest?
  /// All names under which the store has it.
  public var names: [String]
  /// Whether it came from a registry; else somebody brought it to this node.
  public var isPulled = false
  /// Why a pull has returned this imported image; nil for any other image. The store doesn't keep it.
  public var reasonForImport: String?
  /// The digests of the uncompressed layers, lowest first.
  public var diffIDs: [Digest] = []
  /// The names by which the store has them unpacked.
  public var layers: [Digest]
  /// The sum of the compressed layers and the configuration, in bytes.
  public var size: Int64
  public var configuration: Configuration

  /// What the image says about the process to start.
  public struct Configuration: Sendable, Equatable {
    public var entrypoint: [String] = []
    public var command: [String] = []
    /// `NAME=value` each.
    public var environment: [String] = []
    public var workingDirectory = ""
    /// `user`, `uid`, `user:group` or `uid:gid`; empty for root.
    public var user = ""
    /// A name or number; empty for SIGTERM.
    public var stopSignal = ""

    public init() {}

    /// Reads the `config` member of an OCI image configuration.
    init(_ value: Value) {
      entrypoint = value["Entrypoint"].strings
      command = value["Cmd"].strings
      environment = value["Env"].strings
      workingDirectory = value["WorkingDir"].string ?? ""
      user = value["User"].string ?? ""
      stopSignal = value["StopSignal"].string ?? ""
    }
  }

  /// How Kubernetes names the image in a container's status: repository and the digest that its tag stood for.
  public var repositoryDigest: String {
    guard let name = names.first, let reference = ImageName(name) else {
      return id.description
    }
    return "\(reference.repository)@\(index ?? manifest)"
  }
}

extension Image {
  /// A size that a manifest or another runtime states, cut to a range in which sums of sizes can't overflow.
  static func bounded(size: Int64) -> Int64 { min(max(size, 0), 1 << 50) }

  /// This image as the result of a pull, if it is an import for whose name no registry is asked.
  public func asFinalImport(of reference: String) -> Image? {
    guard !isPulled, ImageName(reference)?.outranksImport != true else { return nil }
    var image: Image = self
    image.reasonForImport = "only a tag at a registry other than Docker Hub can replace an import"
    return image
  }

  /// An image without layers.
  package init(named name: String) {
    let digest = Digest(of: Array(name.utf8))
    self.init(id: digest, manifest: digest, names: [name], layers: [], size: 0, configuration: Configuration())
  }
}
