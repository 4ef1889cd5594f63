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
    let (wanted, shown): (Set<String>, Set<String>) = Self.links(of: files, in: volume)
    for path in shown.subtracting(wanted) { unlink("\(volume)/\(path)") }
    for path in wanted.subtracting(shown).subtracting(files.nested.covered) {
      if let folder: String = path.parentPath { try Disk.makeDirectories("\(volume)/\(folder)", mode: 0o755) }
      guard symlink(Self.linkTarget(path), "\(volume)/\(path)") == 0 || errno == EEXIST else {
        throw SystemError("link", path)
      }
    }
  }

  private static func linkTarget(_ path: String) -> String {
    String(repeating: "../", count: path.pathSegments.count - 1) + "..data/" + path
  }

  /// The paths that are to be links through `..data`, and those that are.
  ///
  /// The volume's other entries are mount points, and directories made for a `subPath`. They stay, even if they hide a
  /// key: removing one would unmount a container's file.
  private static func links(of files: Files, in volume: String) -> (wanted: Set<String>, shown: Set<String>) {
    // A link from an earlier release stays, because a running container's mount may lie behind it.
    let folders: Set<String> = files.nested.folders.filter { Disk.kind("\(volume)/\($0)") != .link }
    let wanted: [String] = files.byPath.keys.compactMap { path -> String? in
      let names: [String] = path.pathSegments
      return names.indices.map { names[...$0].joined(separator: "/") }.first { !folders.contains($0) }
    }
    let entries: [String] =
      Disk.names(in: volume)
      + folders.flatMap { folder in Disk.names(in: "\(volume)/\(folder)").map { "\(folder)/\($0)" } }
    return (Set(wanted), Set(entries.filter { Disk.target(ofLink: "\(volume)/\($0)") == linkTarget($0) }))
  }

  /// Whether a volume already has exactly this content.
  private func isShown(_ files: Files, by volume: String) -> Bool {
    guard Disk.kind(volume + "/..data") != nil else { return false }
    let (wanted, shown): (Set<String>, Set<String>) = Self.links(of: files, in: volume)
    guard shown.isSubset(of: wanted),
      wanted.subtracting(files.nested.covered).allSatisfy({ Disk.kind("\(volume)/\($0)") != nil })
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
