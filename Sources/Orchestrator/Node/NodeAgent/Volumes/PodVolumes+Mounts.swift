import Containers
import Glibc
import Images
import KubeAPI
import Linux
import VolumeMounts

/// Volumes that are mounted outside the pod's directory. That directory has only a symlink to each, so removing it
/// can't delete their data.
extension PodVolumes {
  /// A volume isn't mounted yet. The volume manager reports the reason, and calls back.
  struct MountPending: Error {}

  /// The node affinity of a PersistentVolume excludes this node.
  struct WrongNode: Error, CustomStringConvertible {
    let volume: String
    var description: String {
      "MountVolume.NodeAffinity check failed for volume \"\(volume)\" : no matching NodeSelectorTerms"
    }
  }

  /// A claim leads to no volume that the pod can use. The first words are kubelet's, which clients match.
  struct UnusableClaim: Error, CustomStringConvertible {
    let volume: String
    let reason: String
    var description: String { "Unable to attach or mount volumes: volume \"\(volume)\": \(reason)" }
  }

  static func isLinked(_ volume: Value) -> Bool {
    ["persistentVolumeClaim", "ephemeral", "csi", "nfs"].contains { volume.has($0) }
  }

  /// Returns false for other types than `csi`, `nfs` and local devices.
  func mount(
    _ name: String, of pod: PodManifest, persistentVolume: Value, isDevice: Bool = false,
    changed: @escaping @Sendable () -> Void
  ) async throws -> Bool {
    let volume = pod.object["spec"]["volumes"].elements.first { $0["name"].string == name } ?? .null
    guard let mounts,
      let request = MountRequest(
        pod: pod.object, volume: volume, persistentVolume: persistentVolume, isDevice: isDevice)
    else { return false }
    guard let target = try await mounts.setUp(request, changed: changed) else { throw MountPending() }
    try link(name, of: pod, to: target, options: request.mountOptions + (request.isReadOnly ? ["ro"] : []))
    return true
  }

  func link(_ name: String, of pod: PodManifest, to path: String, options: [String]) throws {
    let (link, options) = (paths.volume(pod.uid, name), Self.restrictions(among: options))
    // An unreadable file is written again.
    if options != (try? Self.mountOptions(of: link)) { try Disk.write(Value(options), to: link + Self.optionsSuffix) }
    if Disk.target(ofLink: link) == path { return }
    unlink(link)
    guard symlink(path, link) == 0 else { throw SystemError("symlink", link) }
  }

  /// A container's `volumeDevices`.
  static func devices(_ pod: PodManifest, _ container: Value, paths: PodPaths) throws -> [ContainerConfiguration.Device]
  {
    try container["volumeDevices"].elements.map { device in
      let name = device["name"].string ?? ""
      let link = paths.volume(pod.uid, name)
      guard let path = Disk.target(ofLink: link), Disk.type(path) == S_IFBLK else {
        throw PreparationError("volume \"\(name)\" is not a block device")
      }
      let target = device["devicePath"].string ?? ""
      guard target.hasPrefix("/") else { throw PreparationError("devicePath \"\(target)\" must be absolute") }
      return .init(
        hostPath: path, containerPath: target, permissions: try mountOptions(of: link).contains("ro") ? "r" : "rwm")
    }
  }
}
