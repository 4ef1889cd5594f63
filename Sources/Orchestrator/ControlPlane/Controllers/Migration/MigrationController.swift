import HostEnvironment
import KubeAPI
import KubeClient
import Primitives
import Synchronization

/// Carries out StorageVersionMigrations by the steps of `MigrationPlan`. The caches only wake this controller: each
/// step reads the migrations and the definition from the API server.
struct MigrationController: Sendable {
  private let migrations: Informer
  private let context: ControllerContext
  private let reconciler: Reconciler<GroupResource>

  /// - Parameter migrations: not a shared informer. All controllers wait for those, and older servers lack this kind.
  init(_ context: ControllerContext, migrations: Informer) {
    let queue: WorkQueue<GroupResource> = WorkQueue(firstRetry: .milliseconds(100), lastRetry: .seconds(15))
    migrations.addHandler { change in
      let new: MigrationView = MigrationView(change.object)
      // A report of an error must not cut short the pause before the next attempt.
      if case .updated(let old, _) = change, case let former = MigrationView(old), former.uid == new.uid,
        (former.isRunning, former.hasEnded, former.checkpoint) == (new.isRunning, new.hasEnded, new.checkpoint)
      {
        return
      }
      for migration in change.versions.map(MigrationView.init) where migration.isRunning || !migration.hasEnded {
        queue.add(migration.resource)
      }
    }
    // A migration may have been deleted while no controller ran, which leaves only the definition's condition.
    context.informer(.customResourceDefinitions).addHandler { change in
      guard MigrationPlan.isMarked(change.object) else { return }
      let definition: CustomResourceDefinitionView = CustomResourceDefinitionView(change.object)
      queue.add(GroupResource(group: definition.group, resource: definition.plural))
    }
    let steps: MigrationSteps = MigrationSteps(context: context, queue: queue)
    self.migrations = migrations
    self.context = context
    reconciler = Reconciler(name: "storage-version-migrator", queue: queue, log: context.log) {
      try await steps.advance($0)
    }
  }

  /// The controller gets its service account only once the API server has the kind.
  func run(as accounts: ControllerAccounts?) async {
    await migrations.waitUntilSynced()
    guard let accounts else { return await reconciler.run() }
    await accounts.run(as: .account(MigrationView.manager), context, reconciler.run)
  }
}

private final class MigrationSteps: Sendable {
  private enum Limits {
    /// How long after a migration's creation its resource may appear.
    static let discovery: Duration = .seconds(60)
    static let discoveryInterval: Duration = .seconds(2)
    /// After this time a migration reports its progress, notices its own deletion, and lets other resources go first.
    static let turn: Duration = .seconds(5)
  }

  private let context: ControllerContext
  private let queue: WorkQueue<GroupResource>
  /// The running migrations' places in their lists. After a restart a list begins again, and skips what was rewritten.
  private let passes: Mutex<[GroupResource: RewritePass]> = Mutex([:])

  init(context: ControllerContext, queue: WorkQueue<GroupResource>) {
    self.context = context
    self.queue = queue
  }

  func advance(_ resource: GroupResource) async throws {
    let definition: Value? = try await definition(of: resource)
    let all: [MigrationView] = try await context.client.list(.storageVersionMigrations)["items"].elements
      .map(MigrationView.init)
    let next: (migration: MigrationView, step: MigrationPlan.Step)? =
      MigrationPlan.next(among: all.filter { $0.resource == resource })
    if next?.step != .rewrite { passes.withLock { $0[resource] = nil } }
    guard let (migration, step) = next else {
      return try await change(definition) { MigrationPlan.abandoned($0, isDeleted: true, now: .now) }
    }
    switch step {
    case .start:
      try await change(definition) { MigrationPlan.marked($0, by: migration.name, now: .now) }
      try await report(MigrationPlan.running(migration.object, MigrationPlan.Progress(), now: .now), of: migration)
    case .takeCheckpoint, .rewrite: try await work(on: migration, definition)
    case .close:
      try await change(definition) {
        migration.hasSucceeded
          ? MigrationPlan.finished($0, by: migration.name, now: .now)
          : MigrationPlan.abandoned($0, isDeleted: false, now: .now)
      }
      try await report(MigrationPlan.closed(migration.object, now: .now), of: migration)
    }
  }

  /// Takes the checkpoint or rewrites objects, and reports an error in the migration's status.
  private func work(on migration: MigrationView, _ definition: Value?) async throws {
    let known: RewritePass? = passes.withLock { $0[migration.resource] }
    var pass: RewritePass = known.flatMap { $0.uid == migration.uid ? $0 : nil } ?? RewritePass(uid: migration.uid)
    defer { passes.withLock { $0[migration.resource] = pass } }
    var updated: Value = migration.object
    do {
      switch try await MigrationTarget.find(migration.resource, definition, context.client) {
      case .missing:
        let age: Duration = Timestamp.now.since(migration.creationTime ?? .now)
        if age < Limits.discovery {
          queue.add(migration.resource, after: Limits.discoveryInterval)
          return try await report(MigrationPlan.waiting(updated, now: .now), of: migration)
        }
        let message: String =
          migration.checkpoint.isEmpty
          ? "resource does not exist in discovery"
          : "migration encountered unhandled error: unable to obtain GVR from discovery"
        updated = MigrationPlan.failed(updated, message, now: .now)
      case .unfit(let message): updated = MigrationPlan.failed(updated, message, now: .now)
      case .found(let type) where migration.checkpoint.isEmpty:
        // The definition may be newer than the migration's start.
        try await change(definition) {
          MigrationPlan.isMarked($0, by: migration.name) ? $0 : MigrationPlan.marked($0, by: migration.name, now: .now)
        }
        let list: Value = try await context.client.metadataPage(type, limit: 1)
        updated["status"]["resourceVersion"] = list["metadata"]["resourceVersion"]
        if list["metadata"]["resourceVersion"].string.flatMap({ Int64($0) }) ?? 0 <= 0 {
          let message: String = "latest resourceVersion for \(migration.resource) is not valid"
          updated = MigrationPlan.failed(migration.object, message, now: .now)
        }
      case .found(let type):
        let end: MonotonicTime = .now + Limits.turn
        while !pass.isComplete, .now < end {
          try await pass.rewritePage(of: type, upTo: migration.checkpoint, context.client)
        }
        guard pass.isComplete else {
          updated = MigrationPlan.running(updated, pass.progress, now: .now)
          queue.add(migration.resource)
          break
        }
        // The definition comes first, so that a client that waits for `Succeeded` finds the new `storedVersions`.
        try await change(self.definition(of: migration.resource)) {
          MigrationPlan.finished($0, by: migration.name, now: .now)
        }
        updated = MigrationPlan.succeeded(updated, pass.progress, now: .now)
      }
    } catch {
      try Task.checkCancellation()
      if MigrationPlan.isTransient(error) {
        try? await report(MigrationPlan.running(updated, pass.progress, error: error, now: .now), of: migration)
        throw error
      }
      updated = MigrationPlan.failed(updated, pass.progress, error: error, now: .now)
    }
    try await report(updated, of: migration)
  }

  private func definition(of resource: GroupResource) async throws -> Value? {
    guard resource.group.contains(".") else { return .none }
    return try await context.client.find(.customResourceDefinitions, name: resource.description)
  }

  /// Writes a definition's status, unless the definition has changed since it was read.
  private func change(_ definition: Value?, _ transform: (Value) -> Value) async throws {
    guard let definition, case let status = transform(definition)["status"], status != definition["status"] else {
      return
    }
    let patch: Value = [
      "metadata": ["resourceVersion": definition["metadata"]["resourceVersion"]],
      "status": status,
    ]
    try await context.client.patch(
      .customResourceDefinitions, name: AnyObjectView(definition).name, .merge, patch, subresource: "status")
  }

  /// Writes a migration's status. The informer's event for a new state queues the next step.
  private func report(_ updated: Value, of migration: MigrationView) async throws {
    if updated == migration.object { return }
    try await context.client.update(.storageVersionMigrations, updated, subresource: "status")
  }
}
