import KubeAPI

/// Decides the next step for the StorageVersionMigrations of one resource, and what their statuses say.
///
/// A resource has one running migration at a time, the oldest first. Each step is stored before the next begins, so
/// any process can resume:
///
/// | step | the migration gets | a custom resource's definition gets |
/// |---|---|---|
/// | `start` | `Running` | `StorageMigrating`, with the current generation |
/// | `takeCheckpoint` | the store's resourceVersion | |
/// | `rewrite` | its progress, then `Succeeded` or `Failed` | on success, shorter `storedVersions` |
/// | `close` | `Running` false | `StorageMigrating` false |
///
/// The checkpoint comes after the definition's condition. So if the generation is the same at the end, every write
/// after the checkpoint was in the storage version, and `rewrite` has covered all earlier ones.
enum MigrationPlan {
  enum Step: Equatable {
    case start, takeCheckpoint, rewrite, close
  }

  /// How far a migration has come.
  struct Progress {
    var done: Int = 0
    /// Nil until the first page has arrived.
    var total: Int?

    var remaining: Int { max(0, (total ?? 0) - done) }
  }

  /// A condition's message has a limit, and an error may quote a whole object.
  private static let errorScalars: Int = 2_000

  static func next(among migrations: [MigrationView]) -> (migration: MigrationView, step: Step)? {
    let ordered: [MigrationView] = migrations.sorted {
      ($0.creationTime?.secondsSinceEpoch ?? 0, $0.name) < ($1.creationTime?.secondsSinceEpoch ?? 0, $1.name)
    }
    if let ended: MigrationView = ordered.first(where: { $0.isRunning && $0.hasEnded }) { return (ended, .close) }
    if let running: MigrationView = ordered.first(where: \.isRunning) {
      return (running, running.checkpoint.isEmpty ? .takeCheckpoint : .rewrite)
    }
    return ordered.first { !$0.hasEnded }.map { ($0, .start) }
  }

  /// Whether a request that failed with this error may succeed later. Any other error ends the migration.
  static func isTransient(_ error: any Error) -> Bool {
    guard let status = error as? StatusError else { return true }
    return status.code >= 500 || [401, 404, 408, 409, 410, 412, 429].contains(status.code)
  }

  // MARK: The migration's status

  static func running(_ migration: Value, _ progress: Progress, error: (any Error)? = nil, now: Timestamp) -> Value {
    var message: String = "The migration is running"
    if let total: Int = progress.total {
      message +=
        progress.remaining > 0
        ? ", \(progress.remaining)/\(total) objects not yet migrated" : ", \(total) objects verified migrated"
    }
    if let error { message += "; transient error: \(text(of: error))" }
    return setting("Running", of: migration, reason: "MigrationRunning", message, now)
  }

  static func waiting(_ migration: Value, now: Timestamp) -> Value {
    let message: String =
      "The migration waits for the resource \(MigrationView(migration).resource), which doesn't exist"
    return setting("Running", of: migration, reason: "MigrationRunning", message, now)
  }

  static func succeeded(_ migration: Value, _ progress: Progress, now: Timestamp) -> Value {
    let reported: Value = running(migration, progress, now: now)
    return setting("Succeeded", of: reported, reason: "StorageVersionMigrationSucceeded", "Migration completed", now)
  }

  static func failed(_ migration: Value, _ message: String, now: Timestamp) -> Value {
    setting("Failed", of: migration, reason: "StorageVersionMigrationFailed", message, now)
  }

  static func failed(_ migration: Value, _ progress: Progress, error: any Error, now: Timestamp) -> Value {
    let count: String = progress.total.map { "\(progress.remaining)/\($0) not yet migrated. " } ?? ""
    let message: String = "\(count)migration encountered unhandled error: \(text(of: error))"
    return failed(running(migration, progress, now: now), message, now: now)
  }

  static func closed(_ migration: Value, now: Timestamp) -> Value {
    var object: Value = migration
    _ = object.setCondition(
      "Running", status: "False", reason: "MigrationCompleted", message: "Migration completed", now: now)
    return object
  }

  private static func setting(_ type: String, of migration: Value, reason: String, _ message: String, _ now: Timestamp)
    -> Value
  {
    var object: Value = migration
    _ = object.setCondition(type, status: "True", reason: reason, message: message, now: now)
    return object
  }

  private static func text(of error: any Error) -> String {
    String(String.UnicodeScalarView("\(error)".unicodeScalars.prefix(errorScalars)))
  }

  // MARK: The definition's status

  static func isMarked(_ definition: Value) -> Bool { mark(of: definition)?["status"] == "True" }

  static func isMarked(_ definition: Value, by name: String) -> Bool {
    isMarked(definition) && mark(of: definition)?["message"].string == markMessage(name)
  }

  static func marked(_ definition: Value, by name: String, now: Timestamp) -> Value {
    marking(definition, "True", reason: "MigrationRunning", markMessage(name), now)
  }

  /// The definition after a migration's success. Earlier versions leave `storedVersions` only if this migration has
  /// marked this generation: after a change of the storage version, objects may be in either version.
  static func finished(_ definition: Value, by name: String, now: Timestamp) -> Value {
    guard isMarked(definition) else { return definition }
    let view: CustomResourceDefinitionView = CustomResourceDefinitionView(definition)
    var result: Value = definition
    var outcome: String = "but the stored versions have not been updated due to a generation mismatch"
    if isMarked(definition, by: name), mark(of: definition)?["observedGeneration"].integer == view.generation {
      result["status"]["storedVersions"] = [Value(view.storageVersion)]
      outcome = "and the stored versions have been updated"
    }
    return marking(result, "False", reason: "MigrationSucceeded", "The migration has succeeded \(outcome)", now)
  }

  /// The definition after a migration has failed or was deleted. Its `storedVersions` stay.
  static func abandoned(_ definition: Value, isDeleted: Bool, now: Timestamp) -> Value {
    guard isMarked(definition) else { return definition }
    let message: String = isDeleted ? "The migration was deleted" : "The migration has failed"
    return marking(definition, "False", reason: "MigrationFailed", message, now)
  }

  private static func mark(of definition: Value) -> Value? {
    AnyObjectView(definition).condition(MigrationView.definitionCondition)
  }

  private static func markMessage(_ name: String) -> String { "Migration \(name) is running" }

  private static func marking(
    _ definition: Value, _ status: String, reason: String, _ message: String, _ now: Timestamp
  )
    -> Value
  {
    var object: Value = definition
    _ = object.setCondition(
      MigrationView.definitionCondition, status: status, reason: reason, message: message, now: now,
      extra: ["observedGeneration": definition["metadata"]["generation"]])
    return object
  }
}
