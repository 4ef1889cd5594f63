import ClusterPlan
import Glibc
import Linux
import Machines
import Primitives

extension UpOptions {
  /// Takes away the flags by which a rehearsal would share something with its original.
  mutating func rehearse() {
    (virtualIPSetting, snapshotFlags, archiveFlags) = (ClusterNetwork.noVirtualIP, nil, [])
    // The pods have the original's Secrets, and would call the systems that the original uses.
    if !flags.rehearsalPods { nodeCount = 0 }
  }

  /// For a rehearsal at an address that the original's workers and kubeconfigs name. Its API server gets a certificate
  /// without that address and without the original's names, so that those clients refuse it.
  mutating func hideFromOriginal(isV6: Bool) {
    externalAddresses = []
    let kept: [String] = (extra["apiserver"] ?? []).filter { !$0.hasPrefix("--certificate-host=") }
    extra["apiserver"] = kept
    // An operator still reaches it from elsewhere, with kubectl's --tls-server-name.
    if !overrides("--bind-address", of: "apiserver") {
      extra["apiserver"] = kept + ["--bind-address=\(isV6 ? "::" : "0.0.0.0")"]
    }
    // A new certificate would inherit this one's addresses.
    unlink(directory + "/pki/apiserver.crt")
  }
}

extension ClusterShape {
  /// A worker is nothing but a node, so it can't start without one as a rehearsal's server does.
  func checkRehearsalMayRunPods() throws {
    guard isWorker, history.claim.isRehearsal, !options.flags.rehearsalPods else { return }
    throw StartFailure(
      "this worker's cluster is a REHEARSAL of a restore, whose pods have production's Secrets. To run them here, "
        + "start again with --rehearsal-pods")
  }

  /// Points the PersistentVolumes of the machine's real nodes into the folders of the rehearsal's, as after a move of
  /// the data directory. A rehearsal's pods would otherwise write to the real volumes.
  func redirectVolumes() throws {
    for (index, node) in nodes.enumerated() where !Disk.exists(node.directory + "/volumes/.homes") {
      let folder: String = index == 0 ? state.firstNode?.folder ?? "" : "node-\(index + 1)"
      let real: String = directory + (folder.isEmpty ? "" : "/" + folder) + "/volumes"
      let earlier: [UInt8] = try Disk.ifPresent(Disk.read(real + "/.homes")).map { $0 + [0] } ?? []
      try Disk.makeDirectories(node.directory + "/volumes", mode: 0o700)
      try Disk.write(earlier + Array(real.utf8), to: node.directory + "/volumes/.homes")
    }
  }
}
