import ClusterPlan
import Linux
import Primitives
import SnapshotStorage

/// The files of a data directory that are named as Martlet names its own.
///
/// A first start and a purge read the same list. So whatever a purge would erase is either refused or recorded as the
/// user's before Martlet writes anything. `Packaging/debian/postrm` repeats the names, because it runs without Martlet.
struct DataLayout {
  enum Use {
    /// Martlet takes the file as it finds it, as with a restored volume or a prepared CA.
    case shared
    /// Martlet overwrites or deletes the file.
    case exclusive
    /// As `exclusive`, but the files around it show that Martlet made it.
    case proven
  }

  /// The files that make a machine or a node a member of its cluster.
  static let clusterNames: Set<String> = [
    "api-servers", "controller-manager.kubeconfig", "kubeconfig", "node.kubeconfig", "pki", "pod-cidr",
    "scheduler.kubeconfig", "store", DataDirectory.storeEndpointsFile, BackupStatus.fileName, HistoryRecord.fileName,
  ]
  private static let machineFiles: Set<String> = [
    MachineState.fileName, DataDirectory.snapshotFolderFile, DataDirectory.snapshotBucketFile,
  ]
  /// How the names in `pki` begin.
  private static let keyPrefixes: [String] = [
    "admin.", "apiserver.", "apiserver-kubelet-client.", "backup-id", "ca.", "controller-manager.",
    "encryption-config.", "node-", "own-snapshots.", "reencrypt-", "rotation.", "sa.", "scheduler.", ".",
  ]
  /// How the names of the parts' logs, sockets and pid files begin.
  private static let parts: Set<String> = [
    "apiserver", "controllers", "dns", "image", "ingress", "keepalived", "network", "node", "nodes", "notify", "proxy",
    "scheduler", "snapshots", "store", "watchdog",
  ]

  private let directory: String
  /// By their paths below the directory. A folder in here is Martlet's with all that it holds.
  private(set) var entries: [String: Use] = [:]
  /// The folders that Martlet makes, and that may also hold the user's files. A folder precedes its subfolders.
  private(set) var folders: [String] = []

  /// - Parameter isWorker: whether a node uses the directory itself as its folder.
  init(of directory: String, isWorker: Bool) throws {
    self.directory = directory
    try addClusterFiles(in: "")
    try addImages(in: "")
    if isWorker { try addNodeFiles(in: "") }
    let kubeconfigs: [String] = try OwnFiles.nodeKubeconfigs(in: directory)
    for name in try Disk.list(directory) {
      if name.hasPrefix(".martlet-") || Self.isAside(name)
        || Self.number(in: name, after: OwnFiles.rehearsalPrefix) != nil
      {
        entries[name] = .proven
      } else if Self.machineFiles.contains(Self.final(name)) || kubeconfigs.contains(Self.final(name)) {
        entries[name] = .exclusive
      } else if Self.number(in: name, after: "apiserver-") != nil, try open(name) != nil {
        try addClusterFiles(in: name + "/")
      } else if name == "node" || Self.number(in: name, after: "node-") != nil, try open(name) != nil {
        try addClusterFiles(in: name + "/")
        try addImages(in: name + "/")
        try addNodeFiles(in: name + "/")
      }
    }
    try add(in: "logs") { Self.isOfPart($0, endings: [".log", ".log.1", ".log.gz"]) }
    try add(in: "run") {
      Self.isOfPart(Self.final($0), endings: [".pid", ".sock", ".sock.lock", ".priority", "nodes.json", "nodes.copy"])
    }
    try addSnapshots()
    if try Disk.kindIfPresent(directory + "/manifests") == .directory { folders.append("manifests") }
  }

  /// Only the files that a node's agent deletes or overwrites.
  init(ofNodeIn directory: String, hasImages: Bool) throws {
    self.directory = directory
    try addNodeFiles(in: "")
    if hasImages { try addImages(in: "") }
  }

  // MARK: The parts of a directory

  /// - Parameter base: a folder with a slash at its end, or empty for the directory itself.
  private mutating func addClusterFiles(in base: String) throws {
    let use: Use = isNodeFolder(base) ? .proven : .exclusive
    for name in try Disk.list("\(directory)/\(base)") where name != "pki" && name != "store" {
      if Self.clusterNames.contains(Self.final(name)) { entries[base + name] = use }
    }
    let isCopy: Bool = exists(base + "pki/ca.key") && exists(base + "pki/sa.key")
    let shared: [Substring] = (ClusterKeys.required + ClusterKeys.optional).map { $0.prefix { $0 != "/" } }
    for name in try open(base + "pki") ?? [] {
      if shared.contains(name[...]) {
        entries["\(base)pki/\(name)"] = use == .proven ? use : .shared
      } else if Self.keyPrefixes.contains(where: name.hasPrefix) {
        entries["\(base)pki/\(name)"] = isCopy ? .proven : use
      }
    }
    for name in try open(base + "store") ?? [] where Disk.kind("\(directory)/\(base)store/\(name)") != .file {
      let member: String = "\(base)store/\(name)"
      if ["wal", "snap", "LOCK", "has-run"].contains(where: { exists("\(member)/\($0)") }) {
        entries[member] = .proven
      } else if Self.number(in: name, after: "m") != nil {
        entries[member] = .exclusive
      } else if name != "lost+found" {
        folders.append(member)
      }
    }
  }

  private mutating func addNodeFiles(in base: String) throws {
    let use: Use = isNodeFolder(base) ? .proven : .exclusive
    for name in try Disk.list("\(directory)/\(base)") where ["image-store", "routes"].contains(Self.final(name)) {
      entries[base + name] = use
    }
    try add(in: base + "runtime", as: use) { _ in true }
    try add(in: base + "pods", as: use, where: Self.isUID)
    try add(in: base + "logs", as: use) {
      $0.split(separator: "_").dropFirst(2).last.map { Self.isUID(String($0)) } == true
    }
    _ = try open(base + "kubelet")
    for name in ["pods", "plugins", "plugins_registry", "device-plugins", "pod-resources", "pods-api"] {
      try add(in: "\(base)kubelet/\(name)", as: name == "pods" ? use : .shared) { _ in true }
    }
    try add(in: base + "volumes", as: .shared) {
      $0.hasPrefix("pvc-") || [".trash", ".homes"].contains(Self.final($0))
    }
  }

  private mutating func addImages(in base: String) throws {
    let root: String = base + "images"
    let use: Use = ["lock", "nodes", "index.copy"].contains { exists("\(root)/\($0)") } ? .proven : .exclusive
    try add(in: root, as: use) { ["index.json", "index.copy", "lock", "oci-layout"].contains(Self.final($0)) }
    guard folders.contains(root) else { return }
    _ = try open(root + "/blobs")
    for folder in ["blobs/sha256", "incoming", "layers", "nodes", "pulls", "staging"] {
      for name in try open("\(root)/\(folder)") ?? [] {
        let isNamedAlike: Bool = name.contains(/[0-9a-f]{9}|^layout$|^layer-/)
        entries["\(root)/\(folder)/\(name)"] = isNamedAlike ? use : .shared
      }
    }
  }

  private mutating func addSnapshots() throws {
    // A link to another disk is the user's, and so is what it leads to.
    guard try Disk.kindIfPresent(directory + "/snapshots") == .directory else { return }
    try add(in: "snapshots", as: .shared) { $0.contains(/^(etcd-snapshot|on-demand)-.*-\d+\.tar$|^\.martlet-/) }
    try add(in: "snapshots/archive", as: .shared) { $0.contains(/^[0-9a-f]{16}$|^\./) }
  }

  // MARK: Reading

  private mutating func add(in folder: String, as use: Use = .exclusive, where isOwn: (String) -> Bool) throws {
    for name in try open(folder) ?? [] where isOwn(name) { entries["\(folder)/\(name)"] = use }
  }

  /// Notes one of Martlet's folders, and lists it. A link counts as one file, and is never followed.
  ///
  /// - Returns: nil if there is no such folder.
  private mutating func open(_ folder: String) throws -> [String]? {
    let parent: String = folder.split(separator: "/").dropLast().joined(separator: "/")
    guard parent.isEmpty || folders.contains(parent) else { return nil }
    let kind: Disk.Kind? = try Disk.kindIfPresent("\(directory)/\(folder)")
    if kind == .link { entries[folder] = .shared }
    guard kind == .directory else { return nil }
    folders.append(folder)
    return try Disk.list("\(directory)/\(folder)")
  }

  private func exists(_ path: String) -> Bool { Disk.exists("\(directory)/\(path)") }

  /// Whether a node's agent has run in a folder, or has joined from it.
  private func isNodeFolder(_ base: String) -> Bool {
    if Disk.readLine("\(directory)/\(base)image-store")?.hasPrefix("/") == true { return true }
    if exists(base + "node.kubeconfig"), exists(base + "pki/ca.crt") { return true }
    // On a full disk, an agent starts without writing `image-store`.
    let sandboxes: String = base + "runtime/sandboxes"
    let names: [String] = Disk.names(in: "\(directory)/\(sandboxes)")
    return exists(sandboxes) && (names.isEmpty || names.contains { exists("\(sandboxes)/\($0)/containers") })
  }

  // MARK: Names

  /// The name that a temporary file gets once it is written.
  private static func final(_ name: String) -> String { name.replacing(/\.new$|\.\d+\.tmp$/, with: "") }

  private static func number(in name: String, after prefix: String) -> UInt? {
    name.hasPrefix(prefix) ? UInt(name.dropFirst(prefix.count)) : nil
  }

  /// Whether a name is that of a folder with files that were moved aside. It ends with seconds since 1970.
  private static func isAside(_ name: String) -> Bool {
    [OwnFiles.restorePrefix, OwnFiles.asidePrefix].contains { number(in: name, after: $0) ?? 0 >= 1_000_000_000 }
  }

  private static func isOfPart(_ name: String, endings: [String]) -> Bool {
    parts.contains(String(name.prefix { $0 != "-" && $0 != "." })) && endings.contains(where: name.hasSuffix)
  }

  /// Whether a name is a pod's UID: a UUID, or a static pod's digest.
  private static func isUID(_ name: String) -> Bool {
    let digits: String = name.filter { $0 != "-" }
    return digits.utf8.count == 32 && digits.allSatisfy(\.isHexDigit)
  }
}
