import Linux

/// Where the files of the node's pods lie, below its data directory.
///
/// ```
/// pods/UID/volumes/NAME/            the content of a volume
///          etc-hosts …              (the sandbox's own files lie with the runtime)
/// volumes/NAME/                     a volume that outlives pods (LocalVolumes)
/// logs/NAMESPACE_NAME_UID/CONTAINER/ATTEMPT.log
/// seccomp/                          profiles of system calls that containers may name
/// images/                           ImageStore
/// runtime/                          CrunRuntime
/// runtime/log-links/                KubeletLogs
/// runtime/mounts/                   VolumeManager
/// kubelet/                          KubeletDirectory, unless that is the machine's
/// ```
struct PodPaths: Sendable {
  let root: String
  var kubelet: KubeletDirectory?

  /// Where a hostPath is on this node.
  func host(_ path: String) -> String { kubelet?.resolve(path) ?? path }

  var mountRecords: String { root + "/runtime/mounts" }
  var pods: String { root + "/pods" }
  var logs: String { root + "/logs" }
  var systemCallProfiles: String { root + "/seccomp" }

  func pod(_ uid: String) -> String { "\(pods)/\(uid)" }
  func volumes(_ uid: String) -> String { "\(pod(uid))/volumes" }
  func volume(_ uid: String, _ name: String) -> String { "\(volumes(uid))/\(name)" }

  func logs(_ pod: PodManifest) -> String {
    "\(logs)/\(pod.namespace)_\(pod.name)_\(pod.uid)"
  }

  func log(_ pod: PodManifest, _ container: String, attempt: Int) -> String {
    "\(logs(pod))/\(container)/\(attempt).log"
  }

  /// Removes all that is kept for a pod of which only the uid may be known.
  func remove(uid: String) throws(SystemError) {
    try removeKubeletFolder(uid)
    // Containers may have mounted something in a volume that the node sees, too.
    MountTable.unmountAll(below: pod(uid))
    try Disk.removeTree(pod(uid))
    for name in Disk.names(in: logs) where name.hasSuffix("_\(uid)") {
      try Disk.removeTree("\(logs)/\(name)")
    }
    KubeletLogs(paths: self).removeDanglingLinks()
  }

  /// The uids of pods that have files here.
  func knownUIDs() -> Set<String> {
    // A pod's folder is NAMESPACE_NAME_UID. On a worker machine the logs of `martlet up` lie beside these.
    let logged = Disk.names(in: logs).compactMap { $0.split(separator: "_").dropFirst(2).last.map(String.init) }
    return Set((Disk.names(in: pods) + logged).filter(Self.isUID))
  }

  /// Whether a name is a UUID, or a static pod's digest. The agent deletes the files of pods that it doesn't know, and
  /// `pods` and `logs` may also hold the user's files, as with `--data-dir .`.
  private static func isUID(_ name: String) -> Bool {
    let digits: String = name.filter { $0 != "-" }
    return digits.utf8.count == 32 && digits.allSatisfy(\.isHexDigit)
  }
}
