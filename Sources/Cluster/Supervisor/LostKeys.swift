import ClusterPlan
import Diagnostics
import Linux
import Logging
import Machines
import PKI
import Primitives
import RequestHandlers

/// Keeps a control-plane machine that has lost one of the cluster's keys from starting with another.
package enum LostKeys {
  /// Throws if a key that a control-plane machine has used is missing, or is one that a rotation has replaced.
  ///
  /// - Parameters:
  ///   - isExternal: whether the machine uses an external store.
  ///   - hadAllKeys: true for a machine that serves, or that was restored.
  package static func checkFiles(
    in directory: String, state: MachineState, isExternal: Bool, hadAllKeys: Bool = false, signsTokens: Bool = true
  ) throws {
    // An API server writes these once it has all keys, and they outlast the loss of the whole `pki`.
    let hasServed: Bool = ["kubeconfig", "scheduler.kubeconfig"].allSatisfy { Disk.exists("\(directory)/\($0)") }
    let hasStore: Bool = isExternal || MemberData(machine: directory).storeCluster != nil
    var used: [String] = hasStore && (hasServed || hadAllKeys) ? ClusterKeys.required : []
    if hasStore, state.store?.peers.isEmpty == false { used += ["etcd/ca.crt", "etcd/ca.key"] }
    try ClusterPKI.checkNoKeyIsLost(in: directory, used: used, signsTokens: signsTokens)
    // The machine's report makes this check every few seconds, and most clusters have never rotated.
    guard Disk.exists("\(directory)/pki/\(CABundle.formerFile)"),
      let name: String = (try? ClusterKeys(dataDirectory: directory))?.retiredFile
    else { return }
    throw StartFailure(
      "\(directory)/pki/\(name) is from before a rotation, and would let revoked credentials in. Copy it from "
        + "another control-plane machine, or from a snapshot that was saved after the rotation. If there is none, "
        + "delete the file, and the next start says what to do")
  }

  static func check(_ options: UpOptions, state: MachineState, history: HistoryRecord) throws {
    let directory: String = options.directory
    do {
      try checkFiles(
        in: directory, state: state, isExternal: options.foreignStore != nil, hadAllKeys: history.isFresh,
        signsTokens: options.signsTokens)
    } catch { throw StartFailure(cause: error) }
    // An operator may have chosen the token, so this doesn't stop the start.
    if let token = try? Disk.read(directory + "/pki/admin.token", limit: 4096), (1..<32).contains(token.count),
      token.last != UInt8(ascii: "\n")
    {
      say(
        "pki/admin.token looks truncated: it is short, and has no line end. If clients with that token are refused, "
          + "copy the file from another control-plane machine or a snapshot, and start again")
    }
  }
}

extension UpOptions {
  /// False where a flag names another key than `sa.key`.
  var signsTokens: Bool { !overrides("--service-account-signing-key-file", of: "apiserver") }
}
