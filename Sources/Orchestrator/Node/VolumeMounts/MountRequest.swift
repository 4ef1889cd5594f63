import KubeAPI
import Primitives

struct MountError: MessageError, CustomStringConvertible {
  let description: String
  var cause: (any Error)?
  init(_ message: String) { description = message }
}

/// A pod's request for a `csi` or `nfs` volume or a local device, and the settings derived from the API objects. Pure.
public struct MountRequest: Sendable {
  let pod: Value
  /// An element of the pod's `spec.volumes`.
  let volume: Value
  /// The PersistentVolume; null for an inline volume.
  var persistentVolume: Value

  /// Nil for other types of volumes. `isDevice` says that the path of a `local` volume is a block device.
  public init?(pod: Value, volume: Value, persistentVolume: Value = .null, isDevice: Bool = false) {
    self.pod = pod
    self.volume = volume
    self.persistentVolume = persistentVolume
    guard spec.has("csi") || spec.has("nfs") || isDevice else { return nil }
  }

  var isInline: Bool { persistentVolume.isNull }
  var spec: Value { isInline ? volume : persistentVolume["spec"] }
  var source: Value { spec.find("csi") ?? spec.find("nfs") ?? spec["local"] }
  /// The volume's name in paths and events.
  var name: String { (isInline ? volume : persistentVolume["metadata"])["name"].string ?? "" }
  var podUID: String { pod["metadata"]["uid"].string ?? "" }
  var namespace: String { pod["metadata"]["namespace"].string ?? "" }
  var account: String { pod["spec"]["serviceAccountName"].string ?? "default" }
  var accessModes: [String] { spec["accessModes"].strings }
  var isBlock: Bool { spec["volumeMode"] == "Block" }
  var fsGroup: UInt32? { pod["spec"]["securityContext"]["fsGroup"].integer.flatMap { UInt32(exactly: $0) } }

  var trustsRootOwner: Bool { pod["spec"]["securityContext"]["fsGroupChangePolicy"] == "OnRootMismatch" }
  public var isReadOnly: Bool { source["readOnly"] == true || volume["persistentVolumeClaim"]["readOnly"] == true }

  public var mountOptions: [String] {
    let older = persistentVolume["metadata"]["annotations"]["volume.beta.kubernetes.io/mount-options"].string
    guard let older, spec.has("nfs") else { return spec["mountOptions"].strings }
    return older.split(atByte: ",")
  }

  /// - Parameter policy: the CSIDriver's spec; null where there is no such object.
  func checkLifecycle(_ policy: Value) throws {
    let (mode, given) = (isInline ? "Ephemeral" : "Persistent", policy["volumeLifecycleModes"].strings)
    if (given.isEmpty ? ["Persistent"] : given).contains(mode) { return }
    let reason = policy.isNull ? "no CSIDriver object" : "only supports \(given)"
    throw MountError("volume mode \"\(mode)\" not supported by driver \(source["driver"].string ?? "") (\(reason))")
  }

  /// Whether the node changes the files' group to `fsGroup`, provided that the driver doesn't do so itself.
  func changesOwner(_ policy: Value) -> Bool {
    guard fsGroup != nil, !isBlock, !isReadOnly, policy["fsGroupPolicy"] != "None" else { return false }
    if policy["fsGroupPolicy"] == "File" { return true }
    return source["fsType"].string ?? "" != "" && (isInline || accessModes.contains { $0.hasPrefix("ReadWriteOnce") })
  }

  func volumeContext(_ policy: Value) -> [String: String] {
    var context = source["volumeAttributes"].texts
    guard policy["podInfoOnMount"] == true else { return context }
    let facts: [String: String] = [
      "pod.name": pod["metadata"]["name"].string ?? "", "pod.namespace": namespace, "pod.uid": podUID,
      "serviceAccount.name": account, "ephemeral": "\(isInline)",
    ]
    for (key, fact) in facts { context["csi.storage.k8s.io/" + key] = fact }
    return context
  }

  func capability(_ features: Set<CSIDriver.Feature>) -> Csi_VolumeCapability {
    let countsWriters = features.contains(.singleNodeMultiWriter)
    let mode: CSIDriver.AccessMode =
      switch accessModes.first {
      case "ReadOnlyMany": .multiNodeReaderOnly
      case "ReadWriteMany": .multiNodeMultiWriter
      case "ReadWriteOncePod": countsWriters ? .singleNodeSingleWriter : .singleNodeWriter
      default: countsWriters ? .singleNodeMultiWriter : .singleNodeWriter
      }
    var capability = Csi_VolumeCapability()
    capability.accessMode.value = mode.rawValue
    if isBlock {
      capability.block = Csi_Empty()
    } else {
      capability.mount.fsType = source["fsType"].string ?? ""
      capability.mount.flags = mountOptions
      if let fsGroup, features.contains(.mountGroup) { capability.mount.group = "\(fsGroup)" }
    }
    return capability
  }
}

extension Value {
  var texts: [String: String] { Dictionary(members.map { ($0.key, $0.value.string ?? "") }) { $1 } }
}
