import CLinux
import Glibc
import Images
import Linux

/// Mounts in the node's namespace for what CRI can't ask for: memory volumes, `subPath`, mount options, and image
/// volumes and recursively read-only mounts, which containerd 1 lacks. All of it blocks.
enum CRIMounts {
  // Flags of mount(2). statvfs(3) uses the same values for the lowest four bits.
  private static let remount: UInt = 32
  private static let flags: [String: UInt] = ["ro": 1, "nosuid": 2, "nodev": 4, "noexec": 8]

  static func mount(_ volume: SandboxConfiguration.MemoryVolume) throws {
    try Disk.makeDirectories(volume.path)
    if MountTable.isMountPoint(volume.path) { return }
    var info = stat()
    guard stat(volume.path, &info) == 0 else { throw SystemError("stat", volume.path) }
    let options =
      "mode=\(String(info.st_mode & 0o7777 | 0o1000, radix: 8)),gid=\(info.st_gid)"
      + (volume.sizeBytes.map { ",size=\($0)" } ?? "")
    if let size = volume.hugePageBytes {
      let flags = CLINUX_MOUNT_NOSUID | CLINUX_MOUNT_NODEV
      try SystemError.check(
        clinux_mount("nodev", volume.path, "hugetlbfs", flags, options + ",pagesize=\(size)"), "mount", volume.path)
      return
    }
    if clinux_mount("tmpfs", volume.path, "tmpfs", 0, options + ",noswap") == 0 { return }
    try SystemError.check(clinux_mount("tmpfs", volume.path, "tmpfs", 0, options), "mount", volume.path)
  }

  /// A container's mounts as plain binds, with its hosts file and its termination log.
  ///
  /// - Parameter directory: the container's own; it is made again.
  static func prepare(
    _ container: ContainerConfiguration, in directory: String, hostsFile: String, socket: String
  ) throws -> [ContainerConfiguration.Mount] {
    try remove(directory)
    try Disk.makeDirectories(directory + "/parts", mode: 0o700)
    try Disk.write([], to: directory + "/termination-log", mode: 0o666, isDurable: false)
    var mounts = try container.mounts.enumerated().map { index, mount -> ContainerConfiguration.Mount in
      let place: String = "\(directory)/parts/\(index)"
      guard let image: Image = mount.image else { return try prepare(mount, at: place) }
      try bind(mount.part, of: image, at: place, socket: socket)
      var result: ContainerConfiguration.Mount = mount
      result.source = place
      return result
    }
    let own: [ContainerConfiguration.Mount] = [
      .init(source: hostsFile, target: "/etc/hosts", isReadOnly: container.security.hasReadOnlyRoot),
      .init(source: directory + "/termination-log", target: container.terminationMessagePath, isReadOnly: false),
    ]
    for mount in own where mount.target.hasPrefix("/") && !mounts.contains(where: { $0.target == mount.target }) {
      mounts.append(mount)
    }
    return mounts
  }

  private static func prepare(_ mount: ContainerConfiguration.Mount, at place: String) throws
    -> ContainerConfiguration.Mount
  {
    // Binding the root directory at `place` would put all of the machine's mounts into a pod's folder.
    if mount.isReadOnly, mount.isReadOnlyBelow, Disk.realPath(mount.source) == "/" {
      throw RuntimeError(.system, "recursiveReadOnly can't be enforced on the hostPath / with containerd")
    }
    let isRecursive = try mount.isReadOnly && mount.isReadOnlyBelow && !MountTable.list(below: mount.source).isEmpty
    let options = mount.options.compactMap { flags[$0] }.reduce(0, |)
    guard !mount.part.isEmpty || options != 0 || isRecursive else { return mount }
    try VolumePart(volume: mount.source, path: mount.part.isEmpty ? "." : mount.part, place: place).mount()
    var result = mount
    result.source = place
    if isRecursive { for below in try MountTable.list(below: place) { try add(1, to: below) } }
    if options != 0 {
      try add(options | (mount.isReadOnly ? 1 : 0), to: place)
      // The mount is read-only already. With this flag runc would remount it, and so clear the other mount flags.
      result.isReadOnly = false
    }
    return result
  }

  /// Bind-mounts a part of an image. containerd's snapshot view of the image is removed immediately, so that it can't
  /// leak. The bind mount needs only the layers, which exist as long as the image does.
  private static func bind(_ part: String, of image: Image, at place: String, socket: String) throws {
    // The path names the view, and ctr would reuse one that a crash has left.
    let view: String = "\(place)-\(image.id.hex.prefix(16))"
    func ctr(_ verb: String, _ argument: String) throws {
      try SystemProgram("ctr").run(CRIRuntime.ctrOptions(socket) + ["images", verb, argument, view])
    }
    try Disk.makeDirectories(view, mode: 0o700)
    do { try ctr("mount", image.id.description) } catch {
      throw RuntimeError(.system, "cannot mount the image volume \(image.repositoryDigest): \(error)")
    }
    defer { try? ctr("unmount", "--rm") }
    try VolumePart(volume: view, path: part, place: place).mountFromImage()
  }

  static func add(_ flags: UInt, to place: String) throws {
    var info = statvfs()
    guard statvfs(place, &info) == 0 else { throw SystemError("statvfs", place) }
    let all = remount | CLINUX_MOUNT_BIND | flags | (UInt(info.f_flag) & 0xF)
    try SystemError.check(clinux_mount(nil, place, nil, all, nil), "remount", place)
  }

  /// Removes a container's directory, and nothing of the volumes that are mounted in it.
  static func remove(_ directory: String) throws {
    for name in Disk.names(in: directory + "/parts") {
      let place = "\(directory)/parts/\(name)"
      VolumePart(volume: "", path: "", place: place).unmount()
      guard Glibc.remove(place) == 0 || errno == ENOENT else { throw SystemError("remove", place) }
    }
    try Disk.removeTree(directory)
  }
}
