import Glibc
import KubeAPI
import KubeClient
import Linux
import Primitives

/// How content appears in a volume: all of it at once.
extension PodVolumes {
  /// Writes the files into a fresh directory and switches the volume to it in one step.
  func publish(_ files: Files, to volume: String, group: UInt32?) throws {
    try Disk.makeDirectories(volume, mode: 0o755)
    if isShown(files, by: volume) || files.isIncomplete && Disk.kind(volume + "/..data") != nil { return }
    let before = Disk.target(ofLink: volume + "/..data")
    let version = "..\(Timestamp.wallClock().nanosecondText)"
    let directory = "\(volume)/\(version)"
    var isPublished = false
    // On a full disk each try would leave some of it.
    defer { if !isPublished { try? Disk.removeTree(directory) } }
    for (path, file) in files.byPath {
      let target = "\(directory)/\(path)"
      try Disk.makeDirectories(target.parentPath ?? directory, mode: 0o755)
      // After a reboot the content is compared with the API's before a container starts.
      // `Disk.write` won't do: its temporary name may be another key, or too long.
      let output: Descriptor = try Descriptor(opening: target, O_WRONLY | O_CREAT | O_TRUNC | O_NOFOLLOW, mode: 0o600)
      guard fchmod(output.number, file.mode) == 0 else { throw SystemError("chmod", target) }
      try output.writeAll(file.content)
      if group != nil || file.owner != nil { try Disk.checkChown(chown(target, file.owner ?? 0, group ?? 0), target) }
      // Nobody writes here. Source: Kubernetes, `fsGroup` of volumes that are only read.
      if group != nil, chmod(target, file.mode | 0o440) != 0 { throw SystemError("chmod", target) }
    }
    try Disk.makeDirectories(directory, mode: 0o755)
    let link = volume + "/..data_tmp"
    unlink(link)
    guard symlink(version, link) == 0, rename(link, volume + "/..data") == 0 else {
      throw SystemError("switch", volume)
    }
    isPublished = true
    defer {
      if let before, before.hasPrefix(".."), before.parentPath == nil { try? Disk.removeTree("\(volume)/\(before)") }
    }
    // The names come after the switch, so that no reader finds a link that leads nowhere.
    let (names, shown): (Set<String>, Set<String>) = (files.topNames, Self.publishedNames(in: volume))
    for name in shown.subtracting(names) { unlink("\(volume)/\(name)") }
    for name in names.subtracting(shown).subtracting(files.coveredNames) {
      guard symlink("..data/\(name)", "\(volume)/\(name)") == 0 || errno == EEXIST else {
        throw SystemError("link", name)
      }
    }
  }

  /// The names at the top of a volume that no container sees, because each has another mount there.
  ///
  /// They must not be links. The runtime would follow a link and mount into the current version's directory, so the
  /// next update would remove that mount; and it can't mount a directory on a file.
  static func coveredNames(in volume: String, _ pod: PodManifest) -> Set<String> {
    func names(_ path: Value) -> [String] { (path.string ?? "").pathSegments.filter { $0 != "." } }
    var covered: Set<String>?
    var needed: Set<String> = []
    for mounts in pod.volumeMounts {
      let targets: [[String]] = mounts.map { names($0["mountPath"]) }
      for (mount, target) in zip(mounts, targets) where mount["name"].string == volume {
        // Any name may come of the expression.
        if mount.has("subPathExpr") { return [] }
        if let first: String = names(mount["subPath"]).first {
          needed.insert(first)
          continue
        }
        let inner: [String] = targets.filter { Array($0.dropLast()) == target }.compactMap(\.last)
        covered = covered?.intersection(inner) ?? Set(inner)
      }
    }
    return (covered ?? []).subtracting(needed)
  }

  /// The volume's other entries are mount points, and directories made for a `subPath`. They stay, even if they hide a
  /// key: removing one would unmount a container's file.
  private static func publishedNames(in volume: String) -> Set<String> {
    Set(Disk.names(in: volume).filter { Disk.target(ofLink: "\(volume)/\($0)") == "..data/\($0)" })
  }

  /// Whether a volume already has exactly this content.
  private func isShown(_ files: Files, by volume: String) -> Bool {
    guard Disk.kind(volume + "/..data") != nil else { return false }
    let shown = Self.publishedNames(in: volume)
    guard shown.isSubset(of: files.topNames),
      files.topNames.subtracting(files.coveredNames).isSubset(of: Disk.names(in: volume))
    else { return false }
    return Self.count(volume + "/..data/") == files.byPath.count
      && files.byPath.allSatisfy { path, file in
        (try? Disk.read("\(volume)/..data/\(path)")) == file.content
      }
  }

  /// How many files lie below a directory.
  private static func count(_ directory: String) -> Int {
    Disk.names(in: directory).reduce(0) { sum, name in
      let path = "\(directory)/\(name)"
      return sum + (Disk.kind(path) == .directory ? count(path) : 1)
    }
  }
}
