import APIServer

#if canImport(Glibc)
  import Glibc
#endif

/// What must be true of the machine before a cluster starts; each failure is one clear sentence.
enum Preflight {
  /// Free space below which a start is refused: three members' prepared log segments and some room.
  static let leastFreeBytes: UInt64 = 1 << 30

  /// Takes the data directory for this process. The lock goes with the process.
  static func lock(_ directory: String) throws {
    // Missing parents are not made: the data may belong on a disk that isn't mounted.
    if mkdir(directory, 0o755) != 0 && errno != EEXIST {
      throw StartFailure("cannot create \(directory): \(errorText(errno))")
    }
    // The parent may be one that this user can't read.
    try? SecretFiles(directory: directory + "/..").sync()
    if let owner = try tryLock(directory) {
      throw StartFailure(
        "a cluster is already running in \(directory) (pid \(owner)); stop it first, "
          + "or give this one another --data-dir and other ports")
    }
  }

  /// - Returns: nil where this process has the lock now, or the one that has it; 0 before that one has said so.
  static func tryLock(_ directory: String) throws -> pid_t? {
    try OwnFiles.noteForeign(in: directory)
    let path = "\(directory)/\(DataDirectory.lockFile)"
    // Whoever can read the file can lock it, and so keep the cluster from starting.
    let file = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0o600)
    guard file >= 0 else { throw StartFailure("cannot open \(path): \(errorText(errno))") }
    if flock(file, LOCK_EX | LOCK_NB) != 0 {
      defer { close(file) }
      var bytes = [UInt8](repeating: 0, count: 32)
      let count = max(0, read(file, &bytes, bytes.count))
      return pid_t(String(decoding: bytes[..<count], as: UTF8.self).filter(\.isNumber)) ?? 0
    }
    fchmod(file, 0o600)
    ftruncate(file, 0)
    let text = "\(getpid())\n"
    _ = text.withCString { write(file, $0, strlen($0)) }
    // The descriptor stays open: closing it would give the lock up.
    return nil
  }

  static func checkSpace(_ directory: String) throws {
    var status = statvfs()
    guard statvfs(directory, &status) == 0 else { return }
    let free = UInt64(status.f_bavail) * UInt64(status.f_frsize)
    guard free >= leastFreeBytes else {
      throw StartFailure(
        "the disk of \(directory) is nearly full: \(free >> 20) MiB free, \(leastFreeBytes >> 20) MiB needed; "
          + "free some space or give another --data-dir")
    }
  }

  static func checkPorts(store: [Int], api: [Int]) throws {
    for (ports, flag) in [(store.flatMap { [$0, $0 + 1] }, "--store-ports"), (api, "--api-port")] {
      if let port = ports.first(where: { !isFree($0) }) {
        throw StartFailure("port \(port) is in use; choose another with \(flag)")
      }
    }
  }

  static func isFree(_ port: Int) -> Bool {
    let handle = socket(AF_INET, Int32(SOCK_STREAM.rawValue), 0)
    guard handle >= 0 else { return true }
    defer { close(handle) }
    var one: Int32 = 1
    setsockopt(handle, SOL_SOCKET, SO_REUSEADDR, &one, socklen_t(MemoryLayout<Int32>.size))
    let bound = LoopbackSocket.withAddress(port) { bind(handle, $0, $1) }
    return bound == 0 || errno != EADDRINUSE
  }

  static func checkTool(_ name: String, package: String) throws {
    let path = getenv("PATH").map { String(cString: $0) } ?? "/usr/bin:/bin"
    for folder in path.split(separator: ":") where access("\(folder)/\(name)", X_OK) == 0 { return }
    throw StartFailure(
      "'\(name)' is needed to run containers and is not installed: apt-get install \(package) "
        + "(or start without a node: --no-node)")
  }
}

extension Preflight {
  /// What doesn't depend on the machine's place in a cluster, in the order in which a user would want to hear of it.
  static func checkMachine(_ options: UpOptions) throws {
    try lock(options.directory)
    // Logs name users and objects. An existing folder keeps its mode: a log shipper may depend on it.
    mkdir(options.directory + "/logs", 0o750)
    // A machine that has run must start on a full disk, too: its node then makes room.
    if access("\(options.directory)/\(MachineState.fileName)", F_OK) != 0 { try checkSpace(options.directory) }
    guard options.nodeCount > 0 else { return }
    try checkTool("crun", package: "crun")
    try checkTool("nft", package: "nftables")
    guard geteuid() == 0 else {
      throw StartFailure(
        "a node runs containers and needs root: run as root, or start without a node: --no-node")
    }
  }

  /// Also makes the parts' folders. Saving the `MachineState` afterwards syncs their names.
  static func check(_ shape: ClusterShape) throws {
    for node in shape.nodes where !NodeName.isValid(node.name) {
      guard !shape.isWorker else {
        throw StartFailure(
          "this machine has joined as '\(node.name)', an invalid node name. \(LocalCluster.rejoinHint)")
      }
      try NodeName.check(node.name, origin: "the name")
    }
    if !shape.members.isEmpty { mkdir(shape.directory + "/store", 0o755) }
    for node in shape.nodes { mkdir(node.directory, 0o755) }
    // Where a single node's images have always been, and where `--image-dir` in users' scripts points.
    if shape.state.firstNode?.folder == "node", access(shape.directory + "/images", F_OK) != 0 {
      mkdir(shape.directory + "/node/images", 0o755)
    }
    if !shape.isWorker { mkdir(shape.directory + "/manifests", 0o700) }
    if shape.isWorker, shape.nodes.count != 1 {
      throw UsageFailure("a machine that joined as a worker runs exactly one node")
    }
    try checkPorts(store: shape.members.map(\.clientPort), api: shape.apiPorts)
  }
}
