import HostEnvironment
import KubeAPI
import KubeClient
import Linux
import Logging
import Primitives

/// Applies a folder of manifests and keeps it applied, as k3s does with its auto-deploying manifests.
///
/// Every tick it lists the folder, and compares what it applied with its informers, which see only objects of
/// manifests. A file that needs work gets a `ManifestSync`. While nothing differs it sends no request, and the next
/// tick waits for a change of the folder or of those objects.
///
/// Each control-plane machine runs one for its own folder, without an election: an operator's file must take effect on
/// whichever machine it is put. `ManifestRecord` and `ManifestInventory` keep the controllers from undoing each other's
/// work.
public actor ManifestController {
  public enum Limits {
    /// The scan interval. A changed file is read only when it is the same at two consecutive ticks, because an editor
    /// may be halfway through saving it.
    public static let tick: Duration = .seconds(1)
    /// A deleted file is pruned after this many ticks: editors and deployment tools delete a file to replace it.
    static let deletionTicks: Int = 5
    /// A file that a program has open for writing is reported after this many ticks.
    static let writerTicks: Int = 30
    /// A file that failed is tried again after one tick, then two, four, up to this many.
    static let longestPauseTicks = 16
    /// The interval at which a persistent problem is reported again. Events expire after an hour.
    static let reminder: Duration = .seconds(1_800)
    /// The maximum number of problems reported per file, and the maximum length of each.
    static let problems = 5
    static let problemCharacters = 1_000
  }

  private struct File {
    var version: ManifestFolder.Version
    /// Nil while the file can't be read or parsed.
    var manifest: Manifest?
    /// The last content that could be read, which says what the file is responsible for.
    var lastManifest: Manifest?
    /// Set once the file is gone. Its manifest is the empty one then.
    var deletion: Deletion?
    /// Why the file can't be read or parsed.
    var failure: String?
    /// Whether the file changed while this process ran, and its `ManifestRecord` doesn't reflect that yet.
    var isEdited: Bool
    var applied: [ManifestReference: ManifestSync.Applied] = [:]
    /// The tick of the next attempt; nil where none is needed until something changes.
    var dueTick: Int? = 0
    /// Whether the file is applied, but its pruning waits for other files that are still being written.
    var awaitsPruning: Bool = false
    /// The number of consecutive failures.
    var failedAttempts = 0
    var told: [String] = []
    var toldAt = ContinuousClock.now
  }

  private struct Deletion {
    var tick: Int
    /// The last listing that had the file.
    var listing: ManifestFolder.Listing
  }

  private let folder: ManifestFolder
  private let writers: WriterWatch = WriterWatch()
  /// Raised by the informers.
  private let objectChanged: WakeSignal = WakeSignal()
  private let client: APIClient
  private let inventory: ManifestInventory
  /// The files for which the inventory was last cleared of all others; nil until that has been done once.
  private var inventoried: Set<String>?
  private let tick: Duration
  private let log: Logger
  private let events: EventRecorder
  private var ticks = 0
  private var listing: ManifestFolder.Listing
  /// The files as they were at the start.
  private let initial: [String: ManifestFolder.Version]
  private var files: [String: File] = [:]
  /// The files whose failure an event has reported.
  private var failing: Set<String> = []
  /// The files that are changing or open for writing, each with the tick at which that was first seen.
  private var unfinished: [String: Int] = [:]
  private var informers: [ResourceType: (informer: Informer, task: Task<Void, Never>)] = [:]

  /// - Parameter node: the name of this machine's Node, if it has one.
  public init(directory: String, node: String? = nil, client: APIClient, tick: Duration = Limits.tick, log: Logger) {
    inventory = ManifestInventory(
      machine: node ?? "\(Machine.hostname):\(directory)", isNode: node != nil, client: client)
    let folder = ManifestFolder(path: directory)
    var first = folder.list()
    // Clear the problems so that the first tick sees them as new and logs them.
    first.problems = []
    self.folder = folder
    self.client = client
    self.tick = tick
    self.log = log
    events = EventRecorder(client: client, component: "manifests", log: log)
    listing = first
    initial = first.files
  }

  /// Runs until the task is cancelled.
  public func run() async {
    log.info("applying a folder of manifests", metadata: ["folder": "\(folder.path)"])
    defer { for entry in informers.values { entry.task.cancel() } }
    watchWriters()
    var isServed = false
    let watch: FileWatch = FileWatch(interval: tick, signal: objectChanged)
    var isIdle: Bool = false
    while true {
      do { if isIdle { try await watch.wait(for: folders) } else { try await Task.pause(for: tick) } } catch { return }
      // Wait until the API server serves kube-system. Before that, Events about broken files would be lost.
      if !isServed { isServed = (try? await client.get(.namespaces, name: ManifestRecord.namespace)) != nil }
      guard isServed else { continue }
      ticks += 1
      readFolder()
      await withdrawMissingFiles()
      let due: [String] = files.keys.sorted().filter { isDue($0) }
      await sync(due)
      keepInformers()
      isIdle = due.isEmpty && !countsTicks
    }
  }

  /// Whether something may come due without an event.
  private var countsTicks: Bool {
    !unfinished.isEmpty || hasStaleInventory || informers.values.contains { !$0.informer.isSynced }
      || files.values.contains { $0.manifest != nil && ($0.dueTick != nil || $0.deletion != nil || $0.awaitsPruning) }
  }

  private var folders: [String] { Set(listing.identities.keys).union([""]).map { "\(folder.path)/\($0)" } }

  // MARK: Noticing

  private func readFolder() {
    let (previous, current) = (listing, folder.list())
    listing = current
    for problem in current.problems.subtracting(previous.problems) {
      log.error("{error}", metadata: ["msg": "cannot read a manifest", "error": "\(problem)"])
    }
    watchWriters()
    for name in files.keys where current.files[name] == nil { noteMissing(name, previous: previous) }
    let since = unfinished
    unfinished = [:]
    for (name, version) in current.files where version != files[name]?.version || files[name]?.deletion != nil {
      if version == previous.files[name], read(name, at: version) { continue }
      unfinished[name] = since[name] ?? ticks
      guard unfinished[name] == ticks - Limits.writerTicks else { continue }
      let message = "\(name) is still being written: it is not applied, and nothing is pruned, until it is closed"
      log.warning("{details}", metadata: ["msg": "a manifest needs attention", "details": "\(message)"])
      events.record(ManifestRecord(file: name).configMap, .warning, reason: "ManifestBeingWritten", message: message)
    }
    for name in failing where files[name] == nil { noteRecovery(of: name) }
    for (name, file) in files {
      if let failure = file.failure { tell([failure], of: name, reason: "ApplyManifestFailed", record: .null) }
    }
  }

  private func watchWriters() { writers.watch(listing.identities.keys.map { "\(folder.path)/\($0)" }) }

  /// - Returns: false where somebody is still writing the file.
  private func read(_ name: String, at version: ManifestFolder.Version) -> Bool {
    let old = files[name]
    var file = File(version: version, isEdited: version != initial[name] || old?.deletion != nil)
    switch folder.read(name, at: version, writers: writers) {
    case .unfinished: return false
    case .manifest(let manifest):
      file.manifest = manifest
      if let old, old.manifest?.checksum == manifest.checksum { file.applied = old.applied }
    case .broken(let failure):
      file.failure = failure.description
    }
    file.lastManifest = file.manifest ?? old?.lastManifest
    files[name] = file
    return true
  }

  /// A deleted file becomes an empty one. The objects of a file that is missing for another reason stay.
  private func noteMissing(_ name: String, previous: ManifestFolder.Listing) {
    guard let old = files[name] else { return }
    let deletion = old.deletion ?? Deletion(tick: ticks, listing: previous)
    guard old.lastManifest != nil, folder.isDeleted(name, since: deletion.listing.identities) else {
      files[name] = nil
      return
    }
    guard old.deletion == nil else { return }
    log.notice(
      "the manifest {name} was deleted: its objects will be pruned unless it comes back", metadata: ["name": "\(name)"])
    var file = File(
      version: old.version, manifest: .empty, lastManifest: old.lastManifest, deletion: deletion, isEdited: true)
    let now = Timestamp.now
    file.version.written = now.secondsSinceEpoch * 1_000_000 + Int64(now.nanoseconds) / 1_000
    files[name] = file
  }

  private func isDue(_ name: String) -> Bool {
    // Don't reapply a file's old content while the file is being rewritten.
    guard let file = files[name], file.manifest != nil, unfinished[name] == nil else { return false }
    if let deletion = file.deletion {
      // The deleted file's objects may have moved into a file that was written since and can't be read.
      let mayHaveMoved = files.contains { other, file in
        file.failure != nil && deletion.listing.files[other] != file.version
      }
      guard ticks >= deletion.tick + Limits.deletionTicks, !mayHaveMoved else { return false }
    }
    if file.awaitsPruning, unfinished.isEmpty { return true }
    if let dueTick = file.dueTick, dueTick <= ticks { return true }
    return file.applied.contains { (reference, applied) in
      guard let informer = informers[applied.type]?.informer, informer.isSynced else { return false }
      let live = informer.get(namespace: applied.type.isNamespaced ? reference.namespace : "", name: reference.name)
      return live.map { !applied.isCurrent($0) } ?? true
    }
  }

  /// Runs an informer for each kind that the files have applied, and stops the other informers.
  private func keepInformers() {
    let types = Set(files.values.flatMap { file in file.applied.values.map(\.type) })
    for (type, entry) in informers where !types.contains(type) {
      entry.task.cancel()
      informers[type] = nil
    }
    for type in types where informers[type] == nil {
      let informer = Informer(type, client: client, labelSelector: ManifestRecord.label, log: log)
      informer.addHandler { [objectChanged] _ in objectChanged.raise() }
      informers[type] = (informer, Task { await informer.run() })
    }
  }

  // MARK: Acting

  /// The files that this machine has. A deleted one counts until its pruning begins, because it may come back.
  private var presentFiles: [String: ManifestFolder.Version] {
    listing.files.merging(files.mapValues(\.version)) { listed, _ in listed }
  }

  /// A folder that can't be read may still have its files.
  private var hasStaleInventory: Bool {
    listing.problems.isEmpty && listing.identities[""] != nil && inventoried != Set(presentFiles.keys)
  }

  private func withdrawMissingFiles() async {
    guard hasStaleInventory else { return }
    let present: [String: ManifestFolder.Version] = presentFiles
    if (try? await inventory.withdraw(allBut: present)) != nil { inventoried = Set(present.keys) }
  }

  /// Syncs the files together, phase by phase: the Namespaces and CustomResourceDefinitions of all files, then all
  /// other objects, then pruning.
  private func sync(_ names: [String]) async {
    if names.isEmpty { return }
    var attempts: [String: ManifestSync] = [:]
    for name in names { attempts[name] = await begin(name) }
    let wanted = files.values.flatMap { file in (file.manifest ?? file.lastManifest)?.objects.map(\.reference) ?? [] }
    for prerequisites in [true, false] {
      for name in names {
        do { try await attempts[name]?.apply(prerequisites: prerequisites) } catch {
          attempts[name] = nil
          fail(name, error)
        }
      }
    }
    for name in names {
      guard var attempt = attempts[name] else { continue }
      do {
        // An object may be on its way into a file that is being written.
        if unfinished.isEmpty {
          try await attempt.prune(except: wanted, inventory: inventory, isDeleted: files[name]?.deletion != nil)
        }
        conclude(name, attempt)
      } catch {
        fail(name, error)
      }
    }
  }

  /// - Returns: nil if another machine's file takes precedence, or the record can't be read or written.
  private func begin(_ name: String) async -> ManifestSync? {
    guard let file = files[name], let manifest = file.manifest else { return nil }
    files[name]?.awaitsPruning = false
    do {
      if file.deletion == nil {
        try await inventory.publish(manifest, file: name, version: file.version)
      } else {
        try await inventory.withdraw(file: name)
      }
      var attempt = try await ManifestSync(
        manifest, file: name, written: file.version.written, applied: file.applied, client: client)
      // Deleting a superseded file must not prune the objects of the file that is in effect.
      if file.deletion != nil, ![file.lastManifest?.checksum, manifest.checksum].contains(attempt.recordedChecksum) {
        files[name] = nil
        return nil
      }
      let isClaimed = try await attempt.claim(isEdited: file.isEdited)
      files[name]?.isEdited = false
      if isClaimed { return attempt }
      files[name]?.applied = [:]
      files[name]?.dueTick = ticks + Limits.longestPauseTicks
      let problem =
        """
        \(name) is not applied from \(folder.path): a file of this name was written later, possibly on \
        another machine. Make the files identical, or touch the one that should apply
        """
      noteRecovery(of: name)
      tell([problem], of: name, reason: "ManifestSuperseded", record: attempt.stored)
    } catch {
      fail(name, error)
    }
    return nil
  }

  private func conclude(_ name: String, _ attempt: ManifestSync) {
    files[name]?.applied = attempt.applied
    if attempt.changed + attempt.pruned > 0 {
      let message = "\(name): \(attempt.changed) created or changed, \(attempt.pruned) pruned"
      log.info("applied the manifest {details}", metadata: ["details": "\(message)"])
      events.record(attempt.stored, .normal, reason: "AppliedManifest", message: message)
    }
    let isDeleted: Bool = files[name]?.deletion != nil
    // A deleted file's objects are the other machine's to prune from now on, so they need no attention.
    for message in (attempt.kept + (isDeleted ? attempt.held : [])).prefix(Limits.problems) {
      log.notice("{details}", metadata: ["msg": "kept an object of a manifest", "details": "\(message)"])
      events.record(attempt.stored, .normal, reason: "ManifestObjectKept", message: message)
    }
    guard attempt.failures.isEmpty else { return retry(name, attempt.failures, record: attempt.stored) }
    noteRecovery(of: name)
    files[name]?.failedAttempts = 0
    let conflicts: [String] = attempt.conflicts + (isDeleted ? [] : attempt.held)
    let awaitsPruning: Bool = attempt.hasLeftovers && !unfinished.isEmpty
    files[name]?.dueTick = conflicts.isEmpty ? nil : ticks + Limits.longestPauseTicks
    files[name]?.awaitsPruning = awaitsPruning
    tell(conflicts, of: name, reason: "ManifestSuperseded", record: attempt.stored)
    if isDeleted, !awaitsPruning { files[name] = nil }
  }

  private func fail(_ name: String, _ error: any Error) {
    // Forget the applied objects, so that a change to one of them doesn't bypass the retry backoff.
    files[name]?.applied = [:]
    if error is ManifestSync.Superseded {
      files[name]?.dueTick = 0
    } else if !Task.isCancelled {
      retry(name, ["\(name): \(error)"], record: .null)
    }
  }

  private func retry(_ name: String, _ problems: [String], record: Value) {
    let before = files[name]?.failedAttempts ?? 0
    files[name]?.failedAttempts = before + 1
    files[name]?.dueTick = ticks + backoffDelay(first: 1, doublings: before, last: Limits.longestPauseTicks)
    // Don't report a first failure, which is often transient: a new namespace has no service account yet.
    if before > 0 { tell(problems, of: name, reason: "ApplyManifestFailed", record: record) }
  }

  /// The cluster's verdict reads the events, so the end of a failure needs one too.
  private func noteRecovery(of name: String) {
    guard failing.remove(name) != nil else { return }
    events.record(
      ManifestRecord(file: name).configMap, .normal, reason: "ManifestRecovered", message: "\(name) no longer fails")
  }

  /// Reports a file's problems in the log and as Events, unless the same problems were reported recently.
  ///
  /// - Parameter record: the record's ConfigMap, or null if the caller doesn't have it.
  private func tell(_ problems: [String], of name: String, reason: String, record: Value) {
    guard let file = files[name], problems != file.told || .now - file.toldAt > Limits.reminder else { return }
    files[name]?.told = problems
    if reason == "ApplyManifestFailed" { failing.insert(name) }
    files[name]?.toldAt = .now
    for problem in problems.prefix(Limits.problems) {
      let message = problem.keepingEnds(within: Limits.problemCharacters)
      log.warning(
        "{details}", metadata: ["msg": "cannot apply a manifest", "details": "\(message)", "reason": "\(reason)"])
      events.record(
        record.isNull ? ManifestRecord(file: name).configMap : record, .warning, reason: reason, message: message)
    }
  }
}
