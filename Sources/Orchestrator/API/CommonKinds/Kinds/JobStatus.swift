import KubeAPI

/// The rules for a Job's status, which any controller named in `managedBy` may write: counts only grow, and an outcome
/// is announced first and then final.
struct JobStatus {
  private static let path: FieldPath = FieldPath("status")
  /// Each final condition, with the condition that announces it.
  private static let outcomes: [(final: String, interim: String)] = [
    ("Complete", "SuccessCriteriaMet"), ("Failed", "FailureTarget"),
  ]

  private let spec: Value
  private let status: Value
  /// The types of the conditions that are true.
  private let conditions: Set<String>

  init(_ job: Value) {
    spec = job["spec"]
    status = job["status"]
    conditions = Set(
      job["status"]["conditions"].elements.filter { $0["status"] == "True" }.compactMap { $0["type"].string })
  }

  func problems(after old: JobStatus) -> [FieldError] {
    countProblems(after: old) + uncountedProblems + indexProblems + timeProblems(after: old)
      + conditionProblems(after: old).map { .invalid(Self.path.child("conditions"), $0) }
  }

  private var isFinished: Bool { Self.outcomes.contains { conditions.contains($0.final) } }
  private var isIndexed: Bool { spec["completionMode"] == "Indexed" }
  private func count(_ field: String) -> Int64 { status[field].integer ?? 0 }

  private func invalid(_ field: String, _ detail: String) -> FieldError {
    .invalid(Self.path.child(field), status[field], detail)
  }

  private func countProblems(after old: JobStatus) -> [FieldError] {
    var errors: [FieldError] = StatusCounts.validate(status, ["active", "succeeded", "failed", "ready", "terminating"])
    if count("ready") > count("active") { errors.append(invalid("ready", "cannot set more ready pods than active")) }
    for field in ["active", "terminating"] where isFinished && count(field) > 0 {
      errors.append(invalid(field, "\(field)>0 is invalid for finished job"))
    }
    for field in ["failed", "succeeded"] where count(field) < old.count(field) {
      // An elastic Job that shrinks loses the successes of its last indexes.
      if field == "succeeded", isIndexed, spec["completions"] == spec["parallelism"] || !old.indexProblems.isEmpty {
        continue
      }
      errors.append(invalid(field, "cannot decrease the \(field) counter"))
    }
    return errors
  }

  private var uncountedProblems: [FieldError] {
    let field: String = "uncountedTerminatedPods"
    var errors: FieldErrors = FieldErrors()
    var seen: Set<String> = []
    for list in ["succeeded", "failed"] {
      for (index, uid) in status[field][list].strings.enumerated() where uid.isEmpty || !seen.insert(uid).inserted {
        let path: FieldPath = Self.path.child(field, list).index(index)
        errors.append(uid.isEmpty ? .invalid(path, "", "must not be empty") : .duplicate(path, Value(uid)))
      }
    }
    if isFinished, !seen.isEmpty { errors.append(invalid(field, "must be empty for finished job")) }
    return errors.all
  }

  /// Unlike in Kubernetes, the two lists may overlap: earlier controllers list an index in both if its pod succeeded
  /// while it was being deleted.
  private var indexProblems: [FieldError] {
    var errors: [FieldError] = []
    for field in ["completedIndexes", "failedIndexes"] {
      guard let list: String = status[field].string, let completions: Int64 = spec["completions"].integer else {
        continue
      }
      do { _ = try JobPolicies.count(ofIndexesIn: list, below: completions) } catch {
        errors.append(invalid(field, "error parsing \(field): \(error.reason)"))
      }
    }
    if !isIndexed, !status["completedIndexes"].isEmpty {
      errors.append(
        invalid("completedIndexes", "cannot set non-empty completedIndexes when non-indexed completion mode"))
    }
    if !spec.has("backoffLimitPerIndex"), status.has("failedIndexes") {
      errors.append(invalid("failedIndexes", "cannot set non-null failedIndexes when backoffLimitPerIndex is null"))
    }
    return errors
  }

  private func timeProblems(after old: JobStatus) -> [FieldError] {
    var errors: [FieldError] = []
    let (start, end): (Timestamp?, Timestamp?) = (status["startTime"].timestamp, status["completionTime"].timestamp)
    // Kubernetes wants a start time in every finished Job. Earlier controllers finish a suspended Job without one.
    if spec["suspend"] != true {
      if isFinished, start == nil {
        errors.append(.required(Self.path.child("startTime"), "startTime is required for finished job"))
      }
      let isResuming: Bool = old.conditions.contains("Suspended") && !conditions.contains("Suspended")
      if let known: Timestamp = old.status["startTime"].timestamp, start != known, !isResuming {
        errors.append(invalid("startTime", "field is immutable for unsuspended job once set"))
      }
    }
    guard let end else {
      if conditions.contains("Complete") {
        errors.append(.required(Self.path.child("completionTime"), "completionTime is required for Complete jobs"))
      }
      return errors
    }
    if !conditions.contains("Complete") {
      errors.append(invalid("completionTime", "cannot set completionTime when there is no Complete=True condition"))
    }
    if end < start ?? end { errors.append(invalid("completionTime", "must be equal to or after `startTime`")) }
    if end != old.status["completionTime"].timestamp ?? end {
      errors.append(invalid("completionTime", "field is immutable"))
    }
    return errors
  }

  private func conditionProblems(after old: JobStatus) -> [String] {
    var problems: [String] = []
    var reached: [String] = []
    for (final, interim) in Self.outcomes {
      if conditions.contains(final), !conditions.contains(interim) {
        problems.append("cannot set \(final)=True condition without the \(interim)=true condition")
      }
      for type in [final, interim] where old.conditions.contains(type) && !conditions.contains(type) {
        problems.append("cannot disable the terminal \(type)=True condition")
      }
      reached += [final, interim].filter(conditions.contains).prefix(1)
    }
    if reached.count > 1 { problems.append("cannot set \(reached[0])=True and \(reached[1])=true conditions") }
    return problems
  }
}
