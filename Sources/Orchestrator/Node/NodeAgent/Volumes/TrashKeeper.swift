import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import LocalVolumeRules
import Logging

/// Keeps a node's `VolumeTrash` within its bounds of time and space, and publishes the node's `VolumeInventory`.
actor TrashKeeper {
  enum Limits {
    /// How often the disk is measured while the trash holds anything.
    static let interval: Duration = .seconds(2)
    /// Nothing expires this soon after the agent's start. A machine that was off for days, or that boots with a wrong
    /// clock, leaves its operator that time.
    static let startGrace: Duration = .seconds(3_600)
  }

  private let trash: VolumeTrash
  private let nodeName: String
  /// Nil if the disk isn't measured.
  private let policy: EvictionPolicy?
  private let client: APIClient
  private let events: EventRecorder
  private let log: Logger
  /// Whether a PersistentVolume needs its directory.
  private let isWanted: @Sendable (Value) -> Bool
  /// Asks for a call of `takeInventory`, and doesn't wait for it.
  private let requestInventory: @Sendable () -> Void
  private let volumes: Informer
  private let start: MonotonicTime = .now

  private var sizes: [VolumeTrash.Entry: Disk.Size] = [:]
  /// The entries that `tend` saw last, each with its former claim; nil before its first look.
  private var claims: [VolumeTrash.Entry: String]?
  /// The newest inventory, and the one that was last written to the Node.
  private var inventory: (current: VolumeInventory?, published: VolumeInventory?) = (nil, nil)
  /// The erasure that was begun last. Each waits for the one before.
  private var erasure: Task<Void, any Error>?

  init(
    _ trash: VolumeTrash, nodeName: String, policy: EvictionPolicy?, volumes: Informer, client: APIClient,
    events: EventRecorder, log: Logger, requestInventory: @escaping @Sendable () -> Void,
    isWanted: @escaping @Sendable (Value) -> Bool
  ) {
    self.requestInventory = requestInventory
    (self.trash, self.nodeName, self.policy, self.volumes) = (trash, nodeName, policy, volumes)
    (self.client, self.events, self.log, self.isWanted) = (client, events, log, isWanted)
  }

  private func entries() async throws -> [VolumeTrash.Entry] {
    try await Disk.onThread { [trash] in try trash.entries() }
  }

  /// Takes the directory of a PersistentVolume that has come back out of the trash.
  ///
  /// - Returns: whether the directory was in the trash.
  func restore(_ volume: Value) async throws -> Bool {
    let name: String = VolumeView(volume).name
    guard isWanted(volume), let entry = try await entries().last(where: { $0.volume == name }),
      try await Disk.onThread({ [trash] in try trash.restore(entry) })
    else { return false }
    log.info("took volume {volume} out of the trash", metadata: ["volume": "\(name)"])
    events.record(volume, .normal, reason: "VolumeRestored", message: "Took the volume out of \(nodeName)'s trash")
    return true
  }

  // MARK: Erasing

  /// Erases what has expired, and what the disk has no room for.
  ///
  /// - Returns: whether the trash still holds anything.
  func tend() async throws -> Bool {
    var entries: [VolumeTrash.Entry] = try await entries()
    if try await !surplus(among: entries).isEmpty {
      try await makeRoom()
      entries = try await self.entries()
    }
    claims = try await Disk.onThread { [trash, entries, claims] in
      Dictionary(entries.map { ($0, claims?[$0] ?? trash.claim(of: $0)) }) { first, _ in first }
    }
    sizes = sizes.filter { [kept = Set(entries)] in kept.contains($0.key) }
    for entry in entries where sizes[entry] == nil {
      sizes[entry] = try await Disk.onThread { [trash] in Disk.size(of: trash.path(of: entry)) }
    }
    let (now, age): (Int64, Duration) = (Timestamp.wallClock().secondsSinceEpoch, .now - start)
    let expired: [VolumeTrash.Entry] = entries.filter {
      $0.expires <= now && age >= min(Limits.startGrace, .seconds($0.expires - $0.deleted))
    }
    if !expired.isEmpty {
      // A restore of the cluster may have brought back volumes that the cache doesn't show yet.
      let selector: String = "\(LocalVolumes.hostKey)=\(nodeName)"
      let present: [Value] = try await client.list(.volumes, labelSelector: selector)["items"].elements.filter(isWanted)
      for entry in expired where !present.contains(where: { VolumeView($0).name == entry.volume }) {
        try await Disk.onThread { [trash] in try trash.discard(entry) }
        log.info("erasing volume {volume}, whose time in the trash is over", metadata: ["volume": "\(entry.volume)"])
      }
    }
    try await eraseDiscarded()
    return !entries.isEmpty
  }

  /// Erases the oldest volumes if the disk is short of space. It needs no API server, whose store may be on that disk.
  ///
  /// - Returns: how many were erased.
  @discardableResult
  func makeRoom() async throws -> Int {
    guard try await !surplus(among: entries()).isEmpty else { return 0 }
    // Files that are still being erased may be all that is in the way.
    try? await eraseDiscarded()
    let surplus: [VolumeTrash.Entry] = try await surplus(among: entries())
    for entry in surplus {
      let claim: String = try await Disk.onThread { [trash] in
        let claim: String = trash.claim(of: entry)
        try trash.discard(entry)
        return claim
      }
      let message: String =
        "Erased the deleted volume \(entry.volume) (claim \(claim)) before its time: the disk or the trash is nearly full"
      log.warning("{details}", metadata: ["msg": "erased a deleted volume early", "details": "\(message)"])
      events.record(NodeView.eventSubject(nodeName), .warning, reason: "VolumeErasedEarly", message: message)
    }
    try await eraseDiscarded()
    return surplus.count
  }

  private func surplus(among all: [VolumeTrash.Entry]) async throws -> [VolumeTrash.Entry] {
    let entries: [VolumeTrash.Entry] = all.filter { !(volumes.get(name: $0.volume).map(isWanted) ?? false) }
    if entries.isEmpty { return [] }
    var missing: Disk.Size = Disk.Size()
    if let policy, let disk = try await Disk.onThread({ [trash] in Disk.capacity(of: trash.directory) }) {
      missing = TrashPlan.shortfall(of: disk, under: policy)
    }
    return TrashPlan.surplus(among: entries, sizes: sizes, missing: missing)
  }

  /// Returns once the files of all discarded volumes are gone.
  func eraseDiscarded() async throws {
    // Erasing a large volume takes minutes, in which `martlet undelete` must not promise its data.
    requestInventory()
    let task: Task<Void, any Error> = Task { [trash, erasure] in
      _ = await erasure?.result
      try await Disk.onThread { try trash.eraseDiscarded() }
    }
    erasure = task
    try await task.value
  }

  // MARK: The inventory

  /// The document of `/stats/trash`, which has no `items` before the first look at the trash. It reads no file.
  func listing() -> Value {
    guard let claims else { return [:] }
    let items: [Value] = claims.sorted { $0.key.name < $1.key.name }.map { entry, claim in
      [
        "name": Value(entry.volume), "claim": Value(claim), "bytes": sizes[entry].map { Value($0.bytes) } ?? .null,
        "deleted": Value(Timestamp(secondsSinceEpoch: entry.deleted)),
        "expires": Value(Timestamp(secondsSinceEpoch: entry.expires)),
      ]
    }
    return ["items": .array(items)]
  }

  /// Lists the directories, and writes the result to the Node if it has changed.
  func takeInventory() async throws {
    // The second listing finds a directory that was taken out of the trash meanwhile.
    let (live, entries): (Set<String>, [VolumeTrash.Entry]) = try await Disk.onThread { [trash] in
      let (before, entries): ([String], [VolumeTrash.Entry]) = (try trash.liveVolumes(), try trash.entries())
      return (Set(before + (try trash.liveVolumes())), entries)
    }
    let current: VolumeInventory = VolumeInventory(
      volumes: Array(live.union(entries.map(\.volume))), trashCount: entries.count,
      trashBytes: entries.reduce(0) { $0 + (sizes[$1]?.bytes ?? 0) })
    inventory.current = current
    try await publish(over: inventory.published)
  }

  /// Corrects the inventory in a Node that a restore or a registration has replaced.
  func correct(_ node: NodeView) async throws {
    inventory.published = VolumeInventory(of: node)
    try await publish(over: inventory.published)
  }

  private func publish(over known: VolumeInventory?) async throws {
    guard let current = inventory.current, current != known, known != nil || !current.isEmpty else { return }
    let annotations: Value = [VolumeInventory.key: Value(current.annotation(at: .wallClock()))]
    do { try await client.patch(.nodes, name: nodeName, .merge, ["metadata": ["annotations": annotations]]) } catch let
      error as StatusError where error.code == 404
    {
      // `correct` follows the node's registration.
    }
    inventory.published = current
  }
}
