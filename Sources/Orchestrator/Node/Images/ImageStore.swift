import Glibc
import KubeAPI
import Linux
import Primitives

/// The node's images: an OCI image layout with the layers unpacked beside it.
///
/// ```
/// ROOT/oci-layout, index.json      the OCI image layout, readable by any tool that knows the format
///      index.copy                  read in place of a damaged index
///      blobs/sha256/HEX            manifests, configurations and compressed layers
///      layers/HEX/                 unpacked layers, named by themselves and all below them
///      staging/                    a folder for each running import or unpack (``ImageWorkspace``)
///      incoming/                   blobs on their way from a registry, as far as they have come
///      nodes/                      which nodes read this store (``ImageStoreReader``)
///      lock                        held while the index changes, or files are removed
/// ```
///
/// A blob appears under its name only once its content has that digest, a layer only once it is unpacked
/// whole and its uncompressed digest is the diff_id; `index.json` is replaced last, in one step. So a
/// reader, which takes no lock, never sees an image that is not complete, and a crash at any moment
/// leaves at most unused files, never a wrong image. Blobs and layers are shared between images.
///
/// All of it blocks on the disk: call it from a thread that may.
public struct ImageStore: Sendable {
  public let root: String
  /// Whether an import compares the blobs and layers that are here already, and replaces damaged ones.
  public var repairs: Bool = false
  /// The free bytes below which the node evicts pods, for a disk's size. Pulls stop short of that.
  public var evictionThreshold: @Sendable (_ capacity: Int64) -> Int64 = { _ in 0 }
  /// What the present pull must leave free.
  var leastFreeBytes: Int64 = 0

  enum Limits {
    /// The largest index, manifest or configuration, in bytes.
    static let documentBytes: Int64 = 4 << 20
    /// The most that overlayfs stacks.
    static let layers = 500
    /// Images in one layout to import.
    static let manifests = 128
    /// The descriptors that an import follows. Nested indexes can list one another's entries many times over.
    static let descriptors: Int = 4_096
  }

  static let nameAnnotation = "org.opencontainers.image.ref.name"
  static let fullNameAnnotation = "io.containerd.image.name"
  /// Marks what came from a registry, and may be looked for there again.
  static let pulledAnnotation = "io.martlet.image.pulled"
  /// The digest of the index that led to a manifest. The index itself isn't kept.
  static let indexAnnotation: String = "io.martlet.image.index"

  public init(root: String) { self.root = root }

  public var layersDirectory: String { root + "/layers" }
  var staging: String { root + "/staging" }
  var incoming: String { root + "/incoming" }
  public func blobPath(_ digest: Digest) -> String { "\(root)/blobs/sha256/\(digest.hex)" }
  public func layerPath(_ digest: Digest) -> String { "\(layersDirectory)/\(digest.hex)" }

  /// What unpacked layers are named by: each with all below it, from which it takes what its archive leaves out.
  ///
  /// Source: OCI image specification, "Layer ChainID".
  static func chainIDs(of diffIDs: [Digest]) -> [Digest] {
    var chain: [Digest] = []
    for layer in diffIDs {
      chain.append(chain.last.map { Digest(of: Array("\($0) \(layer)".utf8)) } ?? layer)
    }
    return chain
  }

  // MARK: Reading

  /// All images that can be read, in the order of their names.
  ///
  /// - Parameter unreadable: gets the error of each other image.
  public func list(unreadable: (any Error) -> Void = { _ in }) throws -> [Image] {
    var images: [Digest: Image] = [:]
    for descriptor in try descriptors() {
      var image: Image
      do { image = try load(descriptor) } catch {
        unreadable(error)
        continue
      }
      if let known = images[image.id] {
        // Garbage collection removes an image with all its names, and an imported one can't be pulled again.
        image.isPulled = image.isPulled && known.isPulled
        image.names = Array(Set(known.names + image.names)).sorted()
      }
      images[image.id] = image
    }
    return images.values.sorted {
      ($0.names.first ?? "", $0.id.hex) < ($1.names.first ?? "", $1.id.hex)
    }
  }

  /// The image of a reference in any spelling, an image id, or nil if the store has none.
  ///
  /// A damaged image that came from a registry counts as absent, so that it is pulled again. An imported one is an error: a
  /// registry may have a stranger's image under its name.
  public func find(_ reference: String) throws -> Image? {
    if let id = Digest(reference) {
      return try list().first { $0.id == id || $0.manifest == id || $0.index == id }
    }
    guard let wanted = ImageName(reference) else {
      throw ImageError(.invalidReference, "couldn't parse image name \"\(reference)\"")
    }
    for descriptor in try descriptors() {
      guard let name = Self.name(of: descriptor), let known = ImageName(name) else { continue }
      let matches: Bool
      if let digest = wanted.digest {
        let digests = [descriptor["digest"].string, descriptor["annotations"][Self.indexAnnotation].string]
        matches = known.repository == wanted.repository && (known.digest == digest || digests.contains("\(digest)"))
      } else {
        matches = known.repository == wanted.repository && known.tag == wanted.tag && known.digest == nil
      }
      guard matches else { continue }
      do { return try load(descriptor) } catch let error as ImageError
        where error.isDamage && descriptor["annotations"].has(Self.pulledAnnotation)
      {}
    }
    return nil
  }

  static func name(of descriptor: Value) -> String? {
    let annotations = descriptor["annotations"]
    return annotations[fullNameAnnotation].string ?? annotations[nameAnnotation].string
  }

  /// The image of one of our own descriptors. An error names the image, and the remedy.
  func load(_ descriptor: Value) throws -> Image {
    do {
      let image: Image = try assemble(descriptor)
      if let layer: Digest = image.layers.first(where: { !Disk.exists(layerPath($0)) }) {
        throw ImageError(.corrupt, "the layer \(layer) is missing")
      }
      return image
    } catch var error as ImageError {
      let name: String = Self.name(of: descriptor) ?? "<none>"
      let verb: String = descriptor["annotations"].has(Self.pulledAnnotation) ? "pull" : "import"
      error.message = "can't read the image \(name): \(error); \(verb) it again, or use 'martlet image remove'"
      throw error
    }
  }

  private func assemble(_ descriptor: Value) throws -> Image {
    guard let digest = Digest(descriptor["digest"].string ?? "") else {
      throw ImageError(.corrupt, "\(root)/index.json: a descriptor without a sha256 digest")
    }
    var image = try image(
      manifestDigest: digest, name: Self.name(of: descriptor),
      read: { try document(blobPath($0), digest: $0) })
    image.index = Digest(descriptor["annotations"][Self.indexAnnotation].string ?? "")
    image.isPulled = descriptor["annotations"].has(Self.pulledAnnotation)
    return image
  }

  /// Assembles an image from its manifest and configuration.
  func image(
    manifestDigest: Digest, name: String?, read: (Digest) throws -> Value
  ) throws -> Image {
    let manifest = try read(manifestDigest)
    let configurationDescriptor = manifest["config"]
    guard let id = Digest(configurationDescriptor["digest"].string ?? "") else {
      throw ImageError(.corrupt, "manifest \(manifestDigest): no configuration")
    }
    let configuration = try read(id)
    let layers = configuration["rootfs"]["diff_ids"].strings
    let digests = layers.compactMap { Digest($0) }
    let compressed = manifest["layers"].elements
    guard digests.count == layers.count, digests.count == compressed.count else {
      throw ImageError(
        .corrupt, "image \(id): its layers and its configuration's diff_ids don't agree")
    }
    guard digests.count <= Limits.layers else {
      throw ImageError(.refused, "image \(id): more than \(Limits.layers) layers")
    }
    // Earlier releases named each by its own digest alone.
    let unpacked = zip(Self.chainIDs(of: digests), digests).map { Disk.exists(layerPath($0)) ? $0 : $1 }
    return Image(
      id: id, manifest: manifestDigest, names: name.map { [$0] } ?? [], diffIDs: digests, layers: unpacked,
      size: (compressed + [configurationDescriptor]).reduce(0) { $0 + Image.bounded(size: $1["size"].integer ?? 0) },
      configuration: Image.Configuration(configuration["config"]))
  }

  /// Reads a JSON document, and checks that it is what its digest says.
  public func document(_ path: String, digest: Digest? = nil) throws -> Value {
    do {
      let bytes = try Disk.read(path, limit: Int(Limits.documentBytes))
      if let digest, Digest(of: bytes) != digest {
        throw ImageError(.corrupt, "\(path): the content does not match its digest")
      }
      return try Value(json: bytes)
    } catch let error as SystemError {
      throw ImageError(error)
    } catch let error as JSONError {
      throw ImageError(.corrupt, "\(path): \(error)").caused(by: error)
    }
  }
}
