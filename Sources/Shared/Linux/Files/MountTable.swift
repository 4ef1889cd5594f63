import CLinux
import Glibc
import HostEnvironment
import Primitives

/// What is mounted in the agent's own namespace. Source: proc_pid_mountinfo(5).
public enum MountTable {
  private static func read() throws(SystemError) -> [UInt8] {
    if let simulatedHost { return Array(simulatedHost.mountTable.utf8) }
    return try Disk.read("/proc/self/mountinfo")
  }

  /// Where something is mounted below a directory; nowhere if the table can't be read.
  public static func places(below directory: String) -> [String] { (try? list(below: directory)) ?? [] }

  /// Like ``places(below:)``, for callers that must not miss a mount.
  public static func list(below directory: String) throws(SystemError) -> [String] {
    guard let real = Disk.realPath(directory) else {
      let failure: SystemError = SystemError("resolve", directory)
      guard Disk.mayExist(directory) else { return [] }
      throw failure
    }
    return places(below: real, in: String(decoding: try read(), as: UTF8.self))
  }

  /// The mount point of the file system that holds a path, or would hold it if it were created.
  public static func holder(of path: String) throws(SystemError) -> String {
    var existing: Substring = path[...]
    while !existing.isEmpty, Disk.realPath(String(existing)) == nil {
      existing = existing[..<(existing.lastIndex(of: "/") ?? existing.startIndex)]
    }
    let real: String = (Disk.realPath(String(existing)) ?? "") + "/"
    let all: [String] = places(below: "", in: String(decoding: try read(), as: UTF8.self))
    return all.filter { real.hasPrefix($0 + "/") }.max() ?? "/"
  }

  /// Whether something is mounted at a path. The mounted file system isn't asked.
  public static func isMountPoint(_ path: String) -> Bool {
    guard let slash = path.lastIndex(of: "/"), let parent = Disk.realPath(String(path[..<slash])) else { return false }
    return places(below: parent).contains(parent + path[slash...])
  }

  /// The other places that show what is mounted at a path: the same directory, or any part if it is a whole disk.
  public static func aliases(of path: String) throws(SystemError) -> [String] {
    guard let slash = path.lastIndex(of: "/"), let parent = Disk.realPath(String(path[..<slash])) else { return [] }
    let table = String(decoding: try read(), as: UTF8.self)
    return aliases(of: parent + path[slash...], in: table)
  }

  static func aliases(of path: String, in table: String) -> [String] {
    let mounts = table.split(separator: "\n").map { $0.split(separator: " ") }.filter { $0.count > 4 }
      .map { (device: $0[2], root: $0[3], place: unescaped($0[4])) }
    guard let own = mounts.last(where: { $0.place == path }) else { return [] }
    let isDisk = own.root == "/" && !own.device.hasPrefix("0:")
    return mounts.filter { $0.place != path && $0.device == own.device && (isDisk || $0.root == own.root) }.map(\.place)
  }

  /// Lets mounts below a directory propagate to and from other namespaces. Under systemd they do already.
  public static func makeShared(_ directory: String) throws(SystemError) {
    guard let real = Disk.realPath(directory) else { throw SystemError("resolve", directory) }
    var holder = (place: "", isShared: false)
    for line in String(decoding: try read(), as: UTF8.self).split(separator: "\n") {
      let fields = line.split(separator: " ")
      guard fields.count > 6, case let place = unescaped(fields[4]), place.count >= holder.place.count,
        place == "/" || (real + "/").hasPrefix(place + "/")
      else { continue }
      holder = (place, fields[6].hasPrefix("shared:"))
    }
    if holder.isShared { return }
    if holder.place != real {
      let flags = CLINUX_MOUNT_BIND | CLINUX_MOUNT_RECURSIVE
      try SystemError.check(clinux_mount(real, real, nil, flags, nil), "mount", real)
    }
    // MS_SHARED of mount(2).
    let shared: UInt = 1 << 20
    try SystemError.check(clinux_mount(nil, real, nil, shared | CLINUX_MOUNT_RECURSIVE, nil), "share", real)
  }

  /// Shows a directory at a second place, without the mounts below it. No unmount there propagates to the source.
  ///
  /// The source may lead into another mount namespace, as `/proc/PID/root/PATH`.
  public static func bindPrivately(_ source: String, to target: String) throws(SystemError) {
    let names: [Substring] = source.split(separator: "/", maxSplits: 3)
    let result: Int32 =
      names.count == 4 && names[0] == "proc" && names[2] == "root"
      ? clinux_bind_from_namespace("/proc/\(names[1])/ns/mnt", "/\(names[3])", target)
      : clinux_mount(source, target, nil, CLINUX_MOUNT_BIND, nil)
    try SystemError.check(result, "mount", target)
    try SystemError.check(clinux_mount(nil, target, nil, CLINUX_MOUNT_PRIVATE, nil), "mount", target)
  }

  /// Takes away what containers have mounted below a directory: it couldn't be removed else.
  ///
  /// - Parameter isKept: asked with each path relative to the directory.
  public static func unmountAll(below directory: String, except isKept: (Substring) -> Bool = { _ in false }) {
    guard let real = Disk.realPath(directory) else { return }
    for place in places(below: real) where !isKept(place.dropFirst(real.count + 1)) {
      _ = clinux_unmount_lazily(place)
    }
  }

  /// Where something is mounted below a directory, the latest mounts first: they may lie in earlier ones.
  static func places(below directory: String, in table: String) -> [String] {
    table.split(atByte: "\n").compactMap { line in
      let fields: [String] = line.split(atByte: " ")
      guard fields.count > 4 else { return nil }
      let place: String = unescaped(fields[4][...])
      return place.utf8.starts(with: (directory + "/").utf8) ? place : nil
    }.reversed()
  }

  /// Blanks, tabs, line ends and backslashes stand there as three octal digits behind a backslash.
  private static func unescaped(_ text: Substring) -> String {
    var bytes: [UInt8] = []
    var rest = text.utf8[...]
    while let byte = rest.popFirst() {
      if byte == UInt8(ascii: "\\"), let escaped = UInt8(String(decoding: rest.prefix(3), as: UTF8.self), radix: 8) {
        bytes.append(escaped)
        rest = rest.dropFirst(3)
      } else {
        bytes.append(byte)
      }
    }
    return String(decoding: bytes, as: UTF8.self)
  }
}
