import Glibc
import Linux

// Which stores belong to a data directory.

extension ImageStore {
  /// The path of the store that all nodes of `martlet up` share. A data directory keeps using its existing store, which
  /// is `node/images` if an earlier release created it for a single node.
  public static func root(ofCluster directory: String) -> String {
    let (single, shared) = (directory + "/node/images", directory + "/images")
    return Disk.exists(single + "/index.json") || Disk.exists(single) && !Disk.exists(shared) ? single : shared
  }

  /// The stores that the nodes of a data directory read, or will read when they start. Never empty.
  ///
  /// - Parameter directory: the absolute path of the data directory of `martlet up`, or of a node.
  public static func all(in directory: String) -> [ImageStore] {
    let directory = Disk.realPath(directory) ?? directory
    let cluster = cluster(of: directory)
    let nodes = cluster.map { cluster in Disk.names(in: cluster).filter(isNodeFolder).map { "\(cluster)/\($0)" } }
    var stores: [ImageStore] = []
    for node in nodes ?? [directory] {
      // A directory that was copied or moved still points to the store of its old place.
      guard let root = Disk.readLine(ImageStoreReader.pointer(in: node)).flatMap(Disk.realPath),
        !stores.contains(where: { $0.root == root }),
        ImageStore(root: root).readers().contains(where: { $0.directory == Disk.realPath(node) })
      else { continue }
      stores.append(ImageStore(root: root))
    }
    guard stores.isEmpty else { return stores }
    guard let cluster else { return [ImageStore(root: directory + "/images")] }
    // Agents of earlier releases write no pointer file, and may use either of these stores.
    let found = [cluster + "/node/images", cluster + "/images"].filter(Disk.exists)
    return (found.isEmpty ? [root(ofCluster: cluster)] : found).map(ImageStore.init(root:))
  }

  /// The data directory of `martlet up`, given that directory itself or one of its node directories; otherwise nil.
  public static func cluster(of directory: String) -> String? {
    func isCluster(_ path: String) -> Bool {
      !Disk.exists(path + "/runtime") && !Disk.exists(ImageStoreReader.pointer(in: path))
        && Disk.type(path + "/logs") == S_IFDIR
        && Disk.names(in: path).contains { isNodeFolder($0) || $0 == "pki" }
    }
    var parts = directory.split(separator: "/")
    if let last = parts.popLast(), isNodeFolder(String(last)) {
      let parent = "/" + parts.joined(separator: "/")
      if isCluster(parent) { return parent }
    }
    return isCluster(directory) ? directory : nil
  }

  /// `node`, `node-1` and so on.
  private static func isNodeFolder(_ name: String) -> Bool {
    name == "node" || name.hasPrefix("node-") && Int(name.dropFirst("node-".count)) != nil
  }
}
