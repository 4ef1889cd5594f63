import Glibc
import KubeAPI
import KubeClient
import Linux
import LocalVolumeRules
import Logging
import Primitives

/// The node's own storage: directories that outlive pods.
///
/// A claim of a class with the provisioner `martlet.io/local` gets a directory on the node that the scheduler has
/// chosen for its first pod, and pods that use the claim go to that node from then on. When the claim is gone, the
/// directory goes into the trash, unless the class says `Retain`. See ``LocalVolumeRemoval``.
public final class LocalVolumes: Sendable {
  private let nodeName: String
  private let directory: String
  private let client: APIClient
  private let events: EventRecorder
  private let log: Logger
  private let claims: Informer
  private let volumes: Informer
  private let removal: LocalVolumeRemoval
  let trash: TrashKeeper
  private let meter: VolumeMeter
  private let chores: WorkQueue<Chore> = WorkQueue()

  static let hostKey = "kubernetes.io/hostname"
  static let provisionedKey: String = "pv.kubernetes.io/provisioned-by"

  /// - Parameters:
  ///   - directory: holds a directory for each volume.
  ///   - policy: the thresholds that the trash stays clear of; nil if the disk isn't measured.
  init(
    nodeName: String, directory: String, policy: EvictionPolicy?, client: APIClient, events: EventRecorder, log: Logger
  ) {
    self.nodeName = nodeName
    self.directory = directory
    self.client = client
    self.events = events
    self.log = log
    meter = VolumeMeter(directory: directory)
    claims = Informer(.volumeClaims, client: client, log: log)
    volumes = Informer(
      .volumes, client: client, labelSelector: "\(Self.hostKey)=\(nodeName)", log: log)
    removal = LocalVolumeRemoval(
      directory: directory,
      fetchClaim: {
        try await client.get(.volumeClaims, namespace: $0["namespace"].string, name: $0["name"].string ?? "")
      },
      fetchClass: { try await client.get(.storageClasses, name: $0) },
      delete: { try await client.delete(.volumes, name: $0, uid: $1, resourceVersion: $2) })
    trash = TrashKeeper(
      VolumeTrash(in: directory), nodeName: nodeName, policy: policy, volumes: volumes, client: client, events: events,
      log: log, requestInventory: { [chores] in chores.add(.inventory) },
      isWanted: { [removal] in removal.isWanted(VolumeView($0)) })
  }

  private enum Chore { case trash, inventory }

  /// Runs until the task is cancelled.
  func run() async {
    let without = "this node does not run the provisioner \(StorageClassView.localProvisioner)"
    guard await client.waitUntilAllowed(toList: .volumeClaims, without: without, log: log),
      await client.waitUntilAllowed(toList: .volumes, without: without, log: log)
    else { return }
    let wanted = WorkQueue<ObjectKey>()
    let (changed, chores) = (WorkQueue<ObjectKey>(), self.chores)
    claims.addHandler { [nodeName] change in
      let claim = VolumeClaimView(change.object)
      if claim.selectedNode == nodeName, claim.volumeName.isEmpty { wanted.add(ObjectKey(claim.object)) }
    }
    volumes.addHandler { change in
      if case .deleted = change, change.object["status"]["phase"] != "Released" { return }
      changed.add(ObjectKey(change.object))
      if case .added = change { chores.add(.inventory) }
    }
    let maker = Reconciler(name: "local-volumes", queue: wanted, workers: 1, log: log) { [self] in
      try await provide($0)
    }
    // Apart from the remover: a large directory takes minutes.
    let sweeper = Reconciler(name: "deleted-local-volumes", queue: chores, workers: 2, log: log) { [trash] chore in
      guard chore == .trash else { return try await trash.takeInventory() }
      defer { chores.add(.inventory) }
      if try await trash.tend() { chores.add(.trash, after: TrashKeeper.Limits.interval) }
    }
    chores.add(.trash)
    let remover = Reconciler(name: "released-local-volumes", queue: changed, workers: 1, log: log) { [self] in
      guard try await removeOrRestore($0) else { return }
      for chore in [Chore.inventory, .trash] { chores.add(chore) }
    }
    await withTaskGroup(of: Void.self) { group in
      group.addTask { await self.claims.run() }
      group.addTask { await self.volumes.run() }
      group.addTask { await maker.run() }
      group.addTask { await remover.run() }
      group.addTask { await sweeper.run() }
    }
  }

  /// The document of `/stats/volumes`: the bytes of each volume that is outside the trash, by its name.
  func sizes() async -> Value {
    var document: Value = [:]
    for (name, bytes) in await meter.sizes().sorted(by: { $0.key < $1.key }) { document[name] = Value(bytes) }
    return document
  }

  private func path(of volume: String) -> String { "\(directory)/\(volume)" }

  // MARK: Making

  private func waitsForNode(_ claim: VolumeClaimView) -> Bool {
    !claim.isBeingDeleted && claim.volumeName.isEmpty && claim.selectedNode == nodeName
      && claim.annotations[VolumeClaimView.provisionerKey].string == StorageClassView.localProvisioner
  }

  private func provide(_ key: ObjectKey) async throws {
    guard let cached = claims.get(key), waitsForNode(VolumeClaimView(cached)) else { return }
    // For a claim that is gone, a new PersistentVolume would be released at once and take a retained directory along.
    let claim = VolumeClaimView(try await client.get(.volumeClaims, namespace: key.namespace, name: key.name))
    guard waitsForNode(claim) else { return }
    let kind = try await client.get(.storageClasses, name: claim.className)
    if let problem = Self.problem(with: claim) ?? Self.problem(with: StorageClassView(kind)) {
      return events.record(
        claim.object, .warning, reason: "ProvisioningFailed",
        message: "failed to provision volume with StorageClass \"\(claim.className)\": \(problem)")
    }
    let name = "pvc-\(claim.uid)"
    let path = path(of: name)
    try await Disk.onThread { [directory] in try Self.makeVolume(at: path, in: directory) }
    do {
      try await client.create(
        .volumes, Self.volume(name, at: path, on: nodeName, for: claim, StorageClassView(kind)))
    } catch let error as StatusError where error.reason == .alreadyExists {
      return
    }
    events.record(
      claim.object, .normal, reason: "ProvisioningSucceeded",
      message: "Successfully provisioned volume \(name)")
  }

  static func makeVolume(at path: String, in directory: String) throws(SystemError) {
    try makeParent(directory)
    try Disk.makeDirectories(path, mode: 0o777, isDurable: true)
    // Whoever a pod runs as may write, as with its empty directories.
    guard chmod(path, 0o777) == 0 else { throw SystemError("chmod", path) }
    try Disk.syncDirectory(path)
  }

  /// Volumes are open to all users of their pods, so it is their parent that keeps the machine's users out.
  private static func makeParent(_ directory: String) throws(SystemError) {
    try Disk.makeDirectories(directory, mode: 0o700, isDurable: true)
    try Disk.closeToOthers(directory)
    try VolumeHomes(directory: directory).note()
  }

  /// What can't be had of a directory on one node.
  static func problem(with claim: VolumeClaimView) -> String? {
    let spec = claim.object["spec"]
    if spec["volumeMode"] == "Block" { return "local volumes are directories: volumeMode Block is not supported" }
    if !spec["selector"].isNull { return "claim Selector is not supported" }
    for field in ["dataSource", "dataSourceRef"] where !spec[field].isEmpty {
      return "local volumes start empty: \(field) is not supported"
    }
    if !spec["volumeAttributesClassName"].isEmpty { return "volumeAttributesClassName is not supported" }
    let modes = spec["accessModes"].strings.filter { !["ReadWriteOnce", "ReadWriteOncePod"].contains($0) }
    return modes.isEmpty
      ? nil : "local volumes belong to one node: access mode \(modes[0]) is not supported"
  }

  static func problem(with kind: StorageClassView) -> String? {
    if let problem = TrashRetention.problem(with: kind) { return problem }
    if let parameter = kind.object["parameters"].members.first {
      return "local volumes have no parameters: \"\(parameter.key)\" is not supported"
    }
    let options = kind.object["mountOptions"].strings.flatMap { $0.split { $0 == "," || $0 == " " }.map(String.init) }
    // Defaults, and hints that only save writes.
    let harmless = ["defaults", "rw", "exec", "suid", "dev", "async", "noatime", "nodiratime", "relatime", "discard"]
    let known = harmless + PodVolumes.restrictions(among: options)
    return options.first { !known.contains($0) }.map {
      "local volumes are directories: mount option \"\($0)\" is not supported"
    }
  }

  static func volume(
    _ name: String, at path: String, on node: String, for claim: VolumeClaimView, _ kind: StorageClassView
  ) -> Value {
    var volume: Value = [
      "apiVersion": "v1", "kind": "PersistentVolume",
      "metadata": [
        "name": Value(name), "labels": [hostKey: Value(node)],
        "annotations": [provisionedKey: Value(StorageClassView.localProvisioner)],
      ],
      "spec": [
        "capacity": ["storage": claim.object["spec"]["resources"]["requests"]["storage"]],
        "accessModes": claim.object["spec"]["accessModes"], "volumeMode": "Filesystem",
        "persistentVolumeReclaimPolicy": kind.object["reclaimPolicy"],
        "storageClassName": Value(claim.className), "claimRef": claim.reference,
        "local": ["path": Value(path)],
        "nodeAffinity": affinity(to: node),
      ],
    ]
    // A pod's own claim is scratch space, which would only push other volumes out of the trash. The class's refusal of
    // a trash must outlast the class.
    if claim.controller?.kind == "Pod"
      || kind.annotations[TrashRetention.key].string.flatMap(GoDuration.parseWithDays) == .zero
    {
      volume["metadata"]["annotations"][TrashRetention.key] = "0"
    }
    if let options = kind.object.find("mountOptions") { volume["spec"]["mountOptions"] = options }
    return volume
  }

  private static func affinity(to node: String) -> Value {
    let term: Value = ["matchExpressions": [["key": Value(hostKey), "operator": "In", "values": [Value(node)]]]]
    return ["required": ["nodeSelectorTerms": [term]]]
  }

  // MARK: Moving

  /// Gives the volumes of a node that no longer runs to another node of the same machine. A call that was interrupted
  /// can be repeated: the directory moves first, and then its PersistentVolume.
  ///
  /// - Parameters:
  ///   - machine: the directory in which both nodes have their folders.
  ///   - folder: the data directory of the node `heir`.
  /// - Returns: the names of the volumes.
  public static func move(
    of node: String, below machine: String, to heir: String, in folder: String, client: APIClient
  ) async throws -> [String] {
    var moved: [String] = []
    for volume in try await client.list(.volumes, labelSelector: "\(hostKey)=\(node)")["items"].elements {
      guard volume["metadata"]["annotations"][provisionedKey].string == StorageClassView.localProvisioner,
        let name = volume["metadata"]["name"].string, let old = volume["spec"]["local"]["path"].string,
        // Only what a node has made here, whatever the object says now.
        case let parts = old.dropFirst(machine.count + 1).split(separator: "/"), parts.count == 3,
        parts[0].hasPrefix("node"), old.hasPrefix(machine + "/"), parts[1] == "volumes", parts[2] == name
      else { continue }
      let new = "\(folder)/volumes/\(name)"
      try makeParent(folder + "/volumes")
      guard rename(old, new) == 0 || errno == ENOENT && Disk.exists(new) else { throw SystemError("rename", old) }
      // The store must not name a path that a power loss takes back.
      try Disk.syncName(of: new)
      let patch: Value = [
        "metadata": ["uid": volume["metadata"]["uid"], "labels": [hostKey: Value(heir)]],
        "spec": ["local": ["path": Value(new)], "nodeAffinity": affinity(to: heir)],
      ]
      try await client.patch(.volumes, name: name, .merge, patch)
      moved.append(name)
    }
    return moved
  }

  // MARK: Removing

  /// Returns whether the trash has changed.
  private func removeOrRestore(_ key: ObjectKey) async throws -> Bool {
    guard let volume = volumes.get(key).map(VolumeView.init) else {
      if Disk.exists(path(of: key.name)) {
        log.warning(
          "keeping {path}: its PersistentVolume is gone, but its reclaim policy may have been Retain",
          metadata: ["path": "\(path(of: key.name))"])
      }
      return false
    }
    guard try await removal.discard(volume) else { return try await trash.restore(volume.object) }
    log.info("removed volume {volume}, whose claim is gone", metadata: ["volume": "\(key.name)"])
    return true
  }
}
