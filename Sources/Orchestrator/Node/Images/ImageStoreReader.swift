import Glibc
import KubeAPI
import Linux
import Logging

/// A node that runs the images of a store. Each agent registers in two files, so that `martlet image` can find the
/// agent's store and report which nodes an import reaches.
///
/// ```
/// NODE-DIRECTORY/image-store    the path of the store
/// STORE/nodes/HEX               the node's name, directory and kubeconfig; locked while its agent runs
/// ```
public struct ImageStoreReader: Sendable, Equatable {
  public var name: String
  public var directory: String
  public var kubeconfig: String?
  public var isRunning = false

  public init(name: String, directory: String, kubeconfig: String?) {
    self.name = name
    self.directory = directory
    self.kubeconfig = kubeconfig
  }

  /// The node counts as running as long as this lives.
  public final class Presence: Sendable {
    private let file: Descriptor
    fileprivate init(_ file: consuming Descriptor) { self.file = file }
  }

  static func pointer(in directory: String) -> String { directory + "/image-store" }

  /// Registers this node as a reader of a store.
  ///
  /// - Returns: nil if the registration can't be written. A full disk must not stop the agent from managing its pods.
  public func register(with store: ImageStore, logger: Logger) -> Presence? {
    do { return try register(with: store) } catch {
      logger.warning("'martlet image import' may not find this node: {error}", metadata: ["error": "\(error)"])
      return nil
    }
  }

  func register(with store: ImageStore) throws -> Presence {
    try Disk.makeDirectories(directory, isDurable: true)
    try Disk.makeDirectories(store.root, mode: 0o700, isDurable: true)
    try Disk.makeDirectories(store.root + "/nodes", mode: 0o700)
    let home = Disk.realPath(directory) ?? directory
    let path = "\(store.root)/nodes/\(Digest(of: Array(home.utf8)).hex.prefix(16))"
    let record: Value = ["name": Value(name), "directory": Value(home), "kubeconfig": Value(kubeconfig)]
    try Disk.write(record, to: path)
    let file = try Descriptor(opening: path, O_RDONLY)
    try file.lockExclusively(path)
    try Disk.write(Array("\(store.root)\n".utf8), to: Self.pointer(in: directory))
    return Presence(file)
  }
}

extension ImageStore {
  /// The nodes whose agents read this store at their last start, by name.
  public func readers() -> [ImageStoreReader] {
    let own = Disk.realPath(root)
    return Disk.names(in: root + "/nodes").compactMap { name -> ImageStoreReader? in
      let path = "\(root)/nodes/\(name)"
      guard let record = try? Disk.readJSON(path), let node = record["name"].string,
        let directory = record["directory"].string,
        Disk.readLine(ImageStoreReader.pointer(in: directory)).flatMap(Disk.realPath) == own,
        let file = try? Descriptor(opening: path, O_RDONLY)
      else { return nil }
      var reader = ImageStoreReader(name: node, directory: directory, kubeconfig: record["kubeconfig"].string)
      reader.isRunning = flock(file.number, LOCK_SH | LOCK_NB) != 0
      return reader
    }.sorted { $0.name < $1.name }
  }
}
