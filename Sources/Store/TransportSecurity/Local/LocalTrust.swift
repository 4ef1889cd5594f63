import Glibc
import NIOCore
import NIOPosix

/// Decides whether the other end of a connection without credentials is one of the machine's administrators.
///
/// # The problem
///
/// Plain `etcdctl` presents no certificate, and every user and every `hostNetwork` pod can reach the loopback. A pod
/// may run as root. So may a node component that connects to any address a pod's author chooses: `kubectl
/// port-forward`.
///
/// # The design
///
/// The kernel names the other end's socket (`TCPSocketOwner`). It is trusted if all of this holds:
///
/// 1. Its user is root, this process's user, or one of `users`.
/// 2. It was not created in a pod's cgroup.
/// 3. A process of the host holds it: one that has the machine's root directory and is no relay.
///
/// The third check doesn't rely on cgroups, which don't show every pod's processes under version 1. Only root can
/// perform it, and only root runs pods. A socket that can't be found is not trusted: it is closed, or on another
/// machine or in another network namespace.
public struct LocalTrust: Sendable {
  /// The places that the checks read.
  struct Machine: Sendable {
    var processes: String = "/proc"
    /// The version 2 hierarchy, alone or beside version 1.
    var cgroupMounts: [String] = ["/sys/fs/cgroup", "/sys/fs/cgroup/unified"]
    var user: uid_t = geteuid()
  }

  /// Where Martlet's node and Kubernetes' kubelet put pods.
  private static let podCgroups: [String] = ["/martlet", "/kubepods", "/kubepods.slice"]
  /// Subcommands of `martlet` that connect to addresses which users of the cluster choose.
  private static let relays: Set<String> = ["node", "proxy", "ingress", "dns"]
  /// Reading `/proc` takes milliseconds, which an event loop doesn't have.
  private static let thread: NIOThreadPool = {
    let pool = NIOThreadPool(numberOfThreads: 1)
    pool.start()
    return pool
  }()

  private let users: Set<uid_t>
  private let machine: Machine

  public init(users: Set<uid_t>) { self.init(users: users, machine: Machine()) }

  init(users: Set<uid_t>, machine: Machine) {
    self.users = users.union([0, machine.user])
    self.machine = machine
  }

  /// Whether an accepted connection is trusted. Fails if the system can't say, such as for lack of descriptors.
  public func isTrusted(_ channel: any Channel) -> EventLoopFuture<Bool> {
    let (own, caller) = (channel.localAddress, channel.remoteAddress)
    return Self.thread.runIfActive(eventLoop: channel.eventLoop) {
      guard let own, let caller else { return false }
      return try isTrusted(TCPSocketOwner.find(caller, peer: own))
    }
  }

  /// Whether the listener at an address is trusted: any user can take a port that is free for a moment. Blocks.
  public func isTrusted(listenerAt address: SocketAddress) throws -> Bool {
    try isTrusted(TCPSocketOwner.find(address, peer: nil))
  }

  func isTrusted(_ owner: TCPSocketOwner?) throws -> Bool {
    guard let owner, users.contains(owner.user) else { return false }
    if let cgroup = owner.cgroup, try isPodCgroup(cgroup) { return false }
    return try machine.user != 0 || isHeldByHost(owner.inode)
  }

  // MARK: Cgroups

  private func isPodCgroup(_ inode: UInt64) throws -> Bool {
    let own = try Self.fields("\(machine.processes)/self/cgroup", separator: "\n")
    // If the cluster itself runs in a pod, so do its administrators: skip the pod cgroup that contains this process.
    for parent in Self.podCgroups where !own.contains(where: { $0.hasPrefix("0::\(parent)/") }) {
      for mount in machine.cgroupMounts where try Self.tree(mount + parent, contains: inode) { return true }
    }
    return false
  }

  private static func tree(_ path: String, contains inode: UInt64) throws -> Bool {
    guard let directory = FileID(path) else { return false }
    return try directory.inode == inode
      || names(in: path, onlyDirectories: true).contains { try tree("\(path)/\($0)", contains: inode) }
  }

  // MARK: Processes

  private func isHeldByHost(_ inode: UInt32) throws -> Bool {
    // This process's root and PID 1's root differ if this process runs in a chroot.
    let hostRoots = ["self", "1"].compactMap { FileID("\(machine.processes)/\($0)/root") }
    let link = Array("socket:[\(inode)]".utf8CString.dropLast())
    var target = [CChar](repeating: 0, count: link.count + 1)
    // Newest first: most callers have just been started.
    for pid in try Self.names(in: machine.processes).compactMap({ Int($0) }).sorted(by: >) {
      let process = "\(machine.processes)/\(pid)"
      guard let root = FileID(process + "/root"), hostRoots.contains(root), try !Self.isRelay(process) else { continue }
      for descriptor in try Self.names(in: process + "/fd") {
        let count = readlink("\(process)/fd/\(descriptor)", &target, target.count)
        if count == link.count, target.starts(with: link) { return true }
      }
    }
    return false
  }

  private static func isRelay(_ process: String) throws -> Bool {
    let words = try fields(process + "/cmdline", separator: "\0")
    return words.count > 1 && words[0].split(separator: "/").last == "martlet" && relays.contains(words[1])
  }

  // MARK: Files

  private struct FileID: Equatable {
    let device: UInt64
    let inode: UInt64

    /// Follows links.
    init?(_ path: String) {
      var status = stat()
      guard stat(path, &status) == 0 else { return nil }
      (device, inode) = (UInt64(status.st_dev), UInt64(status.st_ino))
    }
  }

  /// Processes and cgroups go away while they are read, so most failures mean that nothing is there. A lack of
  /// resources must not be taken for that: the API server would stay locked out for as long as its connection lasts.
  private static func checkResources(_ path: String) throws {
    let code = errno
    if [EMFILE, ENFILE, ENOMEM].contains(code) { throw IOError(errnoCode: code, reason: "open \(path)") }
  }

  private static func names(in path: String, onlyDirectories: Bool = false) throws -> [String] {
    guard let directory = opendir(path) else {
      try checkResources(path)
      return []
    }
    defer { closedir(directory) }
    var names: [String] = []
    while let entry = readdir(directory) {
      if onlyDirectories, Int(entry.pointee.d_type) != DT_DIR { continue }
      let start = UnsafeRawPointer(entry) + (MemoryLayout<dirent>.offset(of: \.d_name) ?? 0)
      let name = String(cString: start.assumingMemoryBound(to: CChar.self))
      if name != ".", name != ".." { names.append(name) }
    }
    return names
  }

  /// The fields in a file's first 4 KiB.
  private static func fields(_ path: String, separator: Unicode.Scalar) throws -> [String] {
    let file = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else {
      try checkResources(path)
      return []
    }
    defer { close(file) }
    var bytes = [UInt8](repeating: 0, count: 4_096)
    let count = max(0, read(file, &bytes, bytes.count))
    return bytes[..<count].split(separator: UInt8(ascii: separator)).map { String(decoding: $0, as: UTF8.self) }
  }
}
