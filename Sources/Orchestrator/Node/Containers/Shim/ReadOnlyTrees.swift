import CLinux
import Glibc
import KubeAPI
import Linux

/// Enforces `recursiveReadOnly`, which a bundle spells `rro`.
///
/// crun ignores that option before 1.4, and fails on files before 1.14.4 and on sockets before 1.16. So the shim makes a
/// read-only copy of the volume's tree of mounts, and crun mounts the copy with a plain `ro`.
enum ReadOnlyTrees {
  /// The key in `shim.json` by which a shim declares that it does this.
  static let shimFeature: String = "readOnlyTrees"

  /// Stages the copies while crun creates the container.
  static func withBundle<Result>(_ bundle: String, _ document: Value, _ create: () throws -> Result) throws -> Result {
    var mounts: [Value] = document["mounts"].elements
    let wanted: [Int] = mounts.indices.filter { mounts[$0]["options"].strings.contains("rro") }
    if wanted.isEmpty { return try create() }
    let staging: String = bundle + "/read-only"
    return try StagedBundle.withStaging(at: staging) {
      for index in wanted {
        try bind(mounts[index]["source"].string ?? "", at: "\(staging)/\(index)")
        let options: [String] = mounts[index]["options"].strings.filter { $0 != "rro" && $0 != "ro" } + ["ro"]
        mounts[index]["source"] = Value("\(staging)/\(index)")
        mounts[index]["options"] = Value(options)
      }
      var staged: Value = document
      staged["mounts"] = .array(mounts)
      try StagedBundle.write(staged, to: bundle)
      return try create()
    }
  }

  private static func bind(_ source: String, at place: String) throws {
    try StagedBundle.makeMountPoint(place, for: source)
    // Private first: a mount that arrived from the node later would be writable.
    for flag in [CLINUX_MOUNT_BIND, CLINUX_MOUNT_PRIVATE] {
      try SystemError.check(clinux_mount(source, place, nil, flag | CLINUX_MOUNT_RECURSIVE, nil), "mount", source)
    }
    let outcome: Int32 = clinux_bind_mapped(place, place, -1, 2)
    if outcome == -ENOSYS {
      // Linux before 5.12 changes one mount at a time.
      for mount in try [place] + MountTable.list(below: place) { try CRIMounts.add(1, to: mount) }
    } else {
      try SystemError.check(outcome, "enforce recursiveReadOnly on", source)
    }
  }

  /// Adapts mounts to a shim of an earlier release, which passes `rro` on to crun.
  static func leave(
    _ mounts: inout [ContainerConfiguration.Mount], to crun: CrunFeatures,
    submounts: (String) throws -> [String] = { try MountTable.list(below: $0) }
  ) throws {
    for (index, mount) in mounts.enumerated() where mount.isReadOnly && mount.isReadOnlyBelow {
      if try submounts(mount.source + (mount.part.isEmpty ? "" : "/" + mount.part)).isEmpty {
        mounts[index].isReadOnlyBelow = false
      } else if !crun.knowsRecursiveReadOnly {
        throw RuntimeError(
          .invalidConfiguration,
          "Cannot enforce recursiveReadOnly at \(mount.target): an earlier release started this pod; delete the pod")
      }
    }
  }
}
