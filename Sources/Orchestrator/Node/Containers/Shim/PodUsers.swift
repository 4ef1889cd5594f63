import CLinux
import Glibc
import Images
import KubeAPI
import Linux

/// The user namespace of a pod with `hostUsers: false`.
///
/// The shim stays the node's root, but lives in network, IPC and host-name namespaces that the pod's user namespace
/// owns. Layers and volumes are idmapped mounts, so their files keep the owners that any other pod would see.
///
/// crun sets a container up as the pod's root, who may not enter the node's data directory. So the shim mounts the
/// root and the volumes at a *staging directory* meanwhile, in its own mount namespace. That also needs no support
/// for idmapped mounts from crun.
struct PodUsers {
  private static let staging: String = "/run/martlet-userns"
  private static let length: UInt32 = SandboxConfiguration.UserNamespace.length

  let firstHostID: UInt32
  /// A mount that keeps the namespace, also for the next shim.
  private let namespace: String

  /// Nil for a pod with the node's users.
  init?(_ record: SandboxRecord, in directory: String) {
    guard let first = record.firstHostID else { return nil }
    (firstHostID, namespace) = (first, directory + "/userns")
  }

  /// Runs `body` with a process in a new user namespace, and in new namespaces of the given kinds, which that one owns.
  static func withNamespace<Result>(firstHostID: UInt32, owning kinds: Int32 = 0, _ body: (pid_t) throws -> Result)
    throws -> Result
  {
    guard let sleep = Executable.find("sleep") else { throw RuntimeError(.unavailable, "sleep is not installed") }
    var helper = ChildProcess(sleep, ["60"])
    helper.namespaces = CLINUX_NEW_USER | kinds
    let pid: pid_t
    do { pid = try helper.spawn() } catch {
      throw RuntimeError(
        .unavailable, "hostUsers: false: cannot create a user namespace (see user.max_user_namespaces): \(error)")
    }
    defer {
      kill(pid, SIGKILL)
      ChildProcess.wait(for: pid)
    }
    for map in ["uid_map", "gid_map"] {
      try Descriptor(opening: "/proc/\(pid)/\(map)", O_WRONLY).writeAll(Array("0 \(firstHostID) \(Self.length)".utf8))
    }
    return try body(pid)
  }

  /// Creates the user namespace, and moves the calling thread into the namespaces that it owns.
  func create() throws {
    let kinds: Int32 = CLINUX_NEW_NETWORK | CLINUX_NEW_IPC | CLINUX_NEW_UTS
    try Self.withNamespace(firstHostID: firstHostID, owning: kinds) { pid in
      for name in ["net", "ipc", "uts"] {
        let other = try Descriptor(opening: "/proc/\(pid)/ns/\(name)", O_RDONLY)
        try SystemError.check(clinux_setns(other.number, 0), "enter the namespace", name)
      }
      try Disk.write([], to: namespace, isDurable: false)
      try SystemError.check(
        clinux_mount("/proc/\(pid)/ns/user", namespace, nil, CLINUX_MOUNT_BIND, nil), "mount", namespace)
    }
  }

  /// Gives a file to the pod's root.
  func own(_ path: String) throws(SystemError) {
    guard chown(path, firstHostID, firstHostID) == 0 else { throw SystemError("chown", path) }
  }

  /// Runs `body` with an empty staging directory, whose path it gets.
  func withStaging<Result>(_ body: (String) throws -> Result) throws -> Result {
    try StagedBundle.withStaging(at: Self.staging) { try body(Self.staging) }
  }

  /// - Parameter options: of an OCI mount; `ro` applies.
  func bind(_ source: String, at place: String, isMapped: Bool = true, options: [String] = []) throws {
    try StagedBundle.makeMountPoint(place, for: source)
    let users = try Descriptor(opening: namespace, O_RDONLY)
    let readOnly: Int32 = options.contains("ro") ? 1 : 0
    let outcome = clinux_bind_mapped(source, place, isMapped ? users.number : -1, readOnly)
    guard outcome < 0 else { return }
    throw RuntimeError(
      .unavailable,
      "hostUsers: false needs Linux 6.3 and file systems with idmapped mounts: "
        + SystemError("mount", source, number: -outcome).description)
  }

  /// Rewrites a bundle's configuration for the namespace, and stages its mounts while crun creates the container.
  func withBundle<Result>(_ bundle: String, _ create: () throws -> Result) throws -> Result {
    try withStaging { staging in
      var document = try Disk.readJSON(bundle + "/config.json")
      let mapping: Value = [["containerID": 0, "hostID": Value(firstHostID), "size": Value(Self.length)]]
      (document["linux"]["uidMappings"], document["linux"]["gidMappings"]) = (mapping, mapping)
      document["linux"]["namespaces"].append(["type": "user", "path": Value(namespace)])
      try bind(bundle + "/rootfs", at: staging + "/rootfs", isMapped: false)
      document["root"]["path"] = Value(staging + "/rootfs")
      // A user namespace may mount proc or sysfs only if a fully visible mount of that type exists, and the machine may
      // mount over some of their files, as lxcfs does. So add unobscured mounts. They disappear from the container
      // together with its old root.
      for type in ["proc", "sysfs"] {
        let place = "\(staging)/whole/\(type)"
        try Disk.makeDirectories(place, mode: 0o700)
        _ = clinux_mount(type, place, type, 0, nil)
      }
      var mounts = document["mounts"].elements
      for (index, mount) in mounts.enumerated() {
        let options = mount["options"].strings
        guard options.contains("rbind") || options.contains("bind"), let source = mount["source"].string else {
          continue
        }
        // An image's volumes were copied from the root, whose owners are mapped already.
        let isMapped = !source.hasPrefix(SandboxFiles.imageVolumes(bundle) + "/")
        try bind(source, at: "\(staging)/\(index)", isMapped: isMapped, options: options)
        mounts[index]["source"] = Value("\(staging)/\(index)")
      }
      document["mounts"] = .array(mounts)
      try StagedBundle.write(document, to: bundle)
      return try create()
    }
  }
}
