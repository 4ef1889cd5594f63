import Crypto
import Glibc
import KubeAPI
import Linux
import Primitives

/// The state needed to undo one pod's mount of one volume, even after the API has forgotten the pod and the volume.
///
/// The paths are kubelet's, because drivers mount and parse them: see `Docs/Internals/Formats/Node.md`.
struct MountRecord: Sendable, Equatable {
  /// The kubelet directory.
  let root: String
  let podUID: String
  /// Of the PersistentVolume, or of an inline volume.
  let name: String
  /// Empty for `nfs` and `local`.
  let driver: String
  let handle: String
  let isBlock: Bool
  /// See ``DeviceMount``.
  let isLocal: Bool
  /// Whether the Node lists it in `volumesInUse`.
  var isInUse: Bool = false
  /// `mayBeStaged` and `mayBePublished` are saved to disk before the driver is called, because a call may take effect
  /// even if its response is lost.
  var mayBeStaged: Bool = false
  var mayBePublished: Bool = false
  /// Whether containers may use it.
  var isReady: Bool = false

  init(_ request: MountRequest, root: String) {
    (self.root, podUID, name, isBlock) = (root, request.podUID, request.name, request.isBlock)
    driver = request.source["driver"].string ?? ""
    isLocal = request.spec.has("local")
    let own = request.isInline ? "csi-" + Self.hash(request.podUID + request.name) : request.name
    handle = request.source["volumeHandle"].string ?? own
  }

  var hasDriver: Bool { !driver.isEmpty }
  var uniqueName: String { "kubernetes.io/csi/\(driver)^\(handle)" }
  func attachmentName(node: String) -> String { "csi-" + Self.hash(handle + driver + node) }

  private static func hash(_ text: String) -> String {
    SHA256.hash(data: Array(text.utf8)).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
  }

  // MARK: Paths

  private var pod: String { "\(root)/pods/\(podUID)" }
  private var plugin: String { root + "/plugins/kubernetes.io/csi" }
  private var deviceLink: String { "\(pod)/volumeDevices/kubernetes.io~csi/\(name)" }

  var target: String {
    if !hasDriver { return "\(pod)/volumes/kubernetes.io~\(isLocal ? "local-volume" : "nfs")/\(name)" }
    return isBlock
      ? "\(plugin)/volumeDevices/publish/\(name)/\(podUID)" : "\(pod)/volumes/kubernetes.io~csi/\(name)/mount"
  }

  var staging: String {
    isBlock ? "\(plugin)/volumeDevices/staging/\(name)" : "\(plugin)/\(driver)/\(Self.hash(handle))/globalmount"
  }

  private var targetNote: String { isBlock ? deviceLink : Self.parent(target) + "/vol_data.json" }
  private var stagingNote: String {
    (isBlock ? "\(plugin)/volumeDevices/\(name)/data" : Self.parent(staging)) + "/vol_data.json"
  }

  private static func parent(_ path: String) -> String { String(path[..<(path.lastIndex(of: "/") ?? path.startIndex)]) }

  func makeStaging() throws {
    for path in [staging, Self.parent(stagingNote)] { try Disk.makeDirectories(path, mode: 0o750) }
    let note: Value = ["driverName": Value(driver), "volumeHandle": Value(handle)]
    try Disk.write(note.json, to: stagingNote, mode: 0o644, isDurable: false)
  }

  /// Creates the target's parent directory and metadata. The driver creates the target itself.
  func prepareTarget(node: String, isInline: Bool) throws {
    for path in [target, targetNote] { try Disk.makeDirectories(Self.parent(path), mode: 0o750) }
    if isBlock {
      guard symlink(target, deviceLink) == 0 || errno == EEXIST else { throw SystemError("symlink", deviceLink) }
      return
    }
    let note: Value = [
      "attachmentID": Value(attachmentName(node: node)), "driverName": Value(driver), "nodeName": Value(node),
      "specVolID": Value(name), "volumeHandle": Value(handle),
      "volumeLifecycleMode": isInline ? "Ephemeral" : "Persistent",
    ]
    try Disk.write(note.json, to: targetNote, mode: 0o644, isDurable: false)
  }

  /// Throws if the staged file system is mounted elsewhere: the detach would pull the disk from under that mount.
  ///
  /// - Parameter records: all mount records of the node. Two volumes may be the same network share, and must not wait
  ///   for each other to be unmounted.
  func checkUnused(aliases: [String], beside records: [MountRecord]) throws {
    let others = records.filter { $0.uniqueName != uniqueName }
    // Compare paths without the root, because the kubelet directory may be mounted at several places, each with copies
    // of its mounts.
    let known = ([staging] + others.flatMap { [$0.staging, $0.target] }).map { $0.dropFirst(root.count) }
    let foreign = aliases.filter { alias in !known.contains { alias.hasSuffix($0) } }
    if foreign.isEmpty { return }
    throw MountError("the device mount path \"\(staging)\" is still mounted by other references \(foreign)")
  }

  func removeTarget() throws { try remove(target, note: targetNote) }
  func removeStaging() throws { try remove(staging, note: stagingNote) }

  /// Never removes what a directory contains: that may be the volume's data.
  private func remove(_ path: String, note: String) throws {
    if let mount = Self.mounts(at: path).first { throw MountError("\(mount) is still mounted") }
    for var path in [path, note] {
      unlink(path)
      rmdir(path)
      // Remove empty parents, but not the pods and plug-in directories, which drivers have mounted.
      repeat { path = Self.parent(path) } while path != root + "/pods" && path != plugin && rmdir(path) == 0
    }
  }

  /// The mounts at and below a path, the latest first. The mounted file systems aren't accessed.
  static func mounts(at path: String) -> [String] {
    guard let above = Disk.realPath(parent(path)) else { return [] }
    let prefix = above + path.dropFirst(parent(path).count) + "/"
    return MountTable.places(below: above).filter { ($0 + "/").hasPrefix(prefix) }
  }

  // MARK: On disk

  var fileName: String { Self.hash(target) + ".json" }

  var json: Value {
    [
      "root": Value(root), "pod": Value(podUID), "name": Value(name), "driver": Value(driver), "handle": Value(handle),
      "block": Value(isBlock), "inUse": Value(isInUse), "staged": Value(mayBeStaged),
      "published": Value(mayBePublished), "ready": Value(isReady), "local": Value(isLocal),
    ]
  }

  init(file: String) throws {
    let value = try Value(json: Disk.read(file))
    guard let root = value["root"].string, let pod = value["pod"].string, let name = value["name"].string,
      let driver = value["driver"].string, let handle = value["handle"].string
    else { throw MountError("a field is missing") }
    (self.root, podUID, self.name, self.driver, self.handle) = (root, pod, name, driver, handle)
    isBlock = value["block"] == true
    isLocal = value["local"] == true
    isInUse = value["inUse"] == true
    mayBeStaged = value["staged"] == true
    mayBePublished = value["published"] == true
    isReady = value["ready"] == true
  }

  static func files(in directory: String) throws -> [String] {
    try Disk.list(directory).filter { $0.hasSuffix(".json") }.map { "\(directory)/\($0)" }
  }
}
