import KubeAPI

// What a Job says of its failures and of its success, beyond counts.

/// The rules for a Job's indexes and policies.
///
/// Source: Kubernetes, "Jobs": "Backoff limit per index", "Pod failure policy", "Success policy", "Delegation of
/// managing a Job object".
enum JobPolicies {
  private enum Limits {
    /// Of the status' lists of indexes, and so of what may run or fail at a time.
    static let indexes: Int64 = 100_000
    /// The same for Jobs with more completions than that.
    static let indexesOfLargeJobs: Int64 = 10_000
    static let rules = 20
    static let exitCodes = 255
    static let conditions = 20
    /// Of the name of another controller, in bytes.
    static let manager = 63
    /// Of a list of indexes, in bytes.
    static let indexList = 64 * 1024
  }

  static func validate(_ spec: Value, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    if !spec["maxFailedIndexes"].isNull, spec["backoffLimitPerIndex"].isNull {
      errors.append(.required(path.child("backoffLimitPerIndex"), "when maxFailedIndexes is specified"))
    }
    errors += managerProblems(spec["managedBy"], path.child("managedBy"))
    errors += indexProblems(spec, path)
    if !spec["podFailurePolicy"].isNull {
      errors += failurePolicyProblems(spec, path.child("podFailurePolicy", "rules"))
    }
    if !spec["successPolicy"].isNull { errors += successPolicyProblems(spec, path.child("successPolicy")) }
    let replacement = spec["podReplacementPolicy"]
    let supported = spec["podFailurePolicy"].isNull ? ["Failed", "TerminatingOrFailed"] : ["Failed"]
    if let policy = replacement.string, !supported.contains(policy) {
      errors.append(.notSupported(path.child("podReplacementPolicy"), replacement, supported))
    }
    return errors
  }

  /// A controller's name is a path below a domain: `example.com/jobs`.
  private static func managerProblems(_ manager: Value, _ path: FieldPath) -> [FieldError] {
    guard let name = manager.string else { return [] }
    if name.isEmpty { return [.required(path)] }
    let parts = name.split(separator: "/", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
    var errors: [FieldError] = []
    if parts.count == 2, !parts[0].isEmpty, !parts[1].isEmpty {
      errors = Names.subdomainProblems(parts[0]).map { .invalid(path, .string(parts[0]), $0) }
      if !parts[1].allSatisfy({ $0.isASCII && ($0.isLetter || $0.isNumber || "/-._~%!$&'()*+,;=:".contains($0)) }) {
        errors.append(
          .invalid(
            path, .string(parts[1]),
            "Invalid path (regex used for validation is '[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+')"))
      }
    } else {
      errors.append(.invalid(path, manager, "must be a domain-prefixed path (such as \"acme.io/foo\")"))
    }
    if name.utf8.count > Limits.manager { errors.append(.tooLong(path, limit: Limits.manager)) }
    return errors
  }

  // MARK: Indexes

  private static func indexProblems(_ spec: Value, _ path: FieldPath) -> [FieldError] {
    guard spec["completionMode"] == "Indexed" else {
      return ["backoffLimitPerIndex", "maxFailedIndexes"].filter { !spec[$0].isNull }
        .map { .invalid(path.child($0), spec[$0], "requires indexed completion mode") }
    }
    var errors: [FieldError] = []
    func bound(_ key: String, _ limit: Int64, _ when: String = "") {
      guard let number = spec[key].integer, number > limit else { return }
      errors.append(.invalid(path.child(key), spec[key], "must be less than or equal to \(limit)\(when)"))
    }
    bound("parallelism", Limits.indexes, " when completion mode is Indexed")
    guard let completions = spec["completions"].integer else { return errors }
    let mostFailed = spec["maxFailedIndexes"].integer
    if let mostFailed, mostFailed > completions {
      errors.append(
        .invalid(
          path.child("maxFailedIndexes"), spec["maxFailedIndexes"], "must be less than or equal to completions"))
    }
    bound("maxFailedIndexes", Limits.indexes)
    guard completions > Limits.indexes, !spec["backoffLimitPerIndex"].isNull else { return errors }
    if mostFailed == nil {
      errors.append(
        .required(
          path.child("maxFailedIndexes"), "must be specified when completions is above \(Limits.indexes)"))
    }
    let when = " when completions are above \(Limits.indexes) and used with backoff limit per index"
    bound("parallelism", Limits.indexesOfLargeJobs, when)
    bound("maxFailedIndexes", Limits.indexesOfLargeJobs, when)
    return errors
  }

  // MARK: Failures

  private static func failurePolicyProblems(_ spec: Value, _ path: FieldPath) -> [FieldError] {
    let rules = spec["podFailurePolicy"]["rules"].elements
    var errors = FieldErrors()
    if rules.count > Limits.rules { errors.append(.tooMany(path, count: rules.count, limit: Limits.rules)) }
    let pod = spec["template"]["spec"]
    let containers = (pod["containers"].elements + pod["initContainers"].elements).compactMap { $0["name"].string }
    for (number, rule) in rules.enumerated() {
      let path = path.index(number)
      errors += choiceProblems(
        rule["action"], ["Count", "FailIndex", "FailJob", "Ignore"], path.child("action"))
      if rule["action"] == "FailIndex", spec["backoffLimitPerIndex"].isNull {
        errors.append(
          .invalid(path.child("action"), rule["action"], "requires the backoffLimitPerIndex to be set"))
      }
      let (codes, conditions) = (rule["onExitCodes"], rule["onPodConditions"].elements)
      if !codes.isNull { errors += exitCodeProblems(codes, containers, path.child("onExitCodes")) }
      errors += conditionProblems(conditions, path.child("onPodConditions"))
      if codes.isNull == conditions.isEmpty {
        errors.append(
          .invalid(
            path,
            codes.isNull
              ? "specifying one of OnExitCodes and OnPodConditions is required"
              : "specifying both OnExitCodes and OnPodConditions is not supported"))
      }
    }
    return errors.all
  }

  private static func conditionProblems(_ patterns: [Value], _ path: FieldPath) -> [FieldError] {
    var errors = FieldErrors()
    if patterns.count > Limits.conditions {
      errors.append(.tooMany(path, count: patterns.count, limit: Limits.conditions))
    }
    for (number, pattern) in patterns.enumerated() {
      let path = path.index(number)
      errors += Names.qualifiedNameProblems(pattern["type"].string ?? "").map {
        .invalid(path.child("type"), .string(pattern["type"].string ?? ""), $0)
      }
      errors += choiceProblems(pattern["status"], ["False", "True", "Unknown"], path.child("status"))
    }
    return errors.all
  }

  private static func exitCodeProblems(
    _ requirement: Value, _ containers: [String], _ path: FieldPath
  ) -> [FieldError] {
    var errors = FieldErrors(choiceProblems(requirement["operator"], ["In", "NotIn"], path.child("operator")))
    if let name = requirement["containerName"].string, !containers.contains(name) {
      errors.append(
        .invalid(
          path.child("containerName"), requirement["containerName"],
          "must be one of the container or initContainer names in the pod template"))
    }
    let path = path.child("values")
    let codes = requirement["values"].elements.map { $0.integer ?? 0 }
    if codes.isEmpty {
      errors.append(.invalid(path, requirement["values"], "at least one value is required"))
    } else if codes.count > Limits.exitCodes {
      errors.append(.tooMany(path, count: codes.count, limit: Limits.exitCodes))
    }
    var seen: Set<Int64> = []
    for (number, code) in codes.enumerated() {
      if code == 0, requirement["operator"] == "In" {
        errors.append(.invalid(path.index(number), .integer(code), "must not be 0 for the In operator"))
      }
      if !seen.insert(code).inserted { errors.append(.duplicate(path.index(number), .integer(code))) }
    }
    if codes != codes.sorted() { errors.append(.invalid(path, requirement["values"], "must be ordered")) }
    return errors.all
  }

  /// - Parameter choices: in order, as the message names them.
  private static func choiceProblems(_ value: Value, _ choices: [String], _ path: FieldPath) -> [FieldError] {
    guard let text = value.string, !text.isEmpty else {
      return [.required(path, "valid values: [\(choices.map { "\"\($0)\"" }.joined(separator: " "))]")]
    }
    return choices.contains(text) ? [] : [.notSupported(path, value, choices)]
  }

  // MARK: Success

  private static func successPolicyProblems(_ spec: Value, _ path: FieldPath) -> [FieldError] {
    guard spec["completionMode"] == "Indexed" else {
      return [.invalid(path, spec["successPolicy"], "requires indexed completion mode")]
    }
    // Without completions there is an error already, and nothing to compare with.
    guard let completions = spec["completions"].integer else { return [] }
    let path = path.child("rules")
    let rules = spec["successPolicy"]["rules"].elements
    if rules.isEmpty {
      return [.required(path, "at least one rules must be specified when the successPolicy is specified")]
    }
    var errors = FieldErrors()
    if rules.count > Limits.rules { errors.append(.tooMany(path, count: rules.count, limit: Limits.rules)) }
    for (number, rule) in rules.enumerated() {
      errors += successProblems(rule, completions, path.index(number))
    }
    return errors.all
  }

  private static func successProblems(_ rule: Value, _ completions: Int64, _ path: FieldPath) -> [FieldError] {
    var errors: [FieldError] = []
    if rule["succeededCount"].isNull, rule["succeededIndexes"].isNull {
      errors.append(.required(path, "at least one of succeededCount or succeededIndexes must be specified"))
    }
    var listed: Int64 = 0
    if let text = rule["succeededIndexes"].string {
      let path = path.child("succeededIndexes")
      if text.utf8.count > Limits.indexList { errors.append(.tooLong(path, limit: Limits.indexList)) }
      do throws(IndexListError) { listed = try count(ofIndexesIn: text, below: completions) } catch {
        errors.append(.invalid(path, .string(text), "error parsing succeededIndexes: \(error.reason)"))
      }
    }
    if let count = rule["succeededCount"].integer {
      let path = path.child("succeededCount")
      if count < 0 { errors.append(.invalid(path, .integer(count), "must be greater than or equal to 0")) }
      if count > completions {
        errors.append(
          .invalid(
            path, .integer(count),
            "must be less than or equal to \(completions) (the number of specified completions)"))
      }
      if !rule["succeededIndexes"].isNull, count > listed {
        errors.append(
          .invalid(
            path, .integer(count),
            "must be less than or equal to \(listed) (the number of indexes in the specified succeededIndexes "
              + "field)"))
      }
    }
    return errors
  }

  struct IndexListError: Error { var reason: String }

  /// How many indexes a list like `0-2,5` names.
  ///
  /// - Throws: where they aren't in order, or not all below the number of completions.
  static func count(ofIndexesIn list: String, below completions: Int64) throws(IndexListError) -> Int64 {
    if list.isEmpty { return 0 }
    var total: Int64 = 0
    var last: Int64?
    func index(_ text: Substring) throws(IndexListError) -> Int64 {
      guard let number = Int64(text) else {
        throw IndexListError(reason: "cannot convert string to integer for index: \"\(text)\"")
      }
      guard number < completions else { throw IndexListError(reason: "too large index: \"\(text)\"") }
      return number
    }
    for part in list.split(separator: ",", omittingEmptySubsequences: false) {
      let ends = part.split(separator: "-", omittingEmptySubsequences: false)
      guard ends.count <= 2 else {
        throw IndexListError(
          reason: "the fragment \"\(part)\" violates the requirement that an index interval can have at most two "
            + "parts separated by '-'")
      }
      let first = try index(ends[0])
      let end = try ends.count == 2 ? index(ends[1]) : first
      if ends.count == 2, first >= end {
        throw IndexListError(reason: "non-increasing order, previous: \(first), current: \(end)")
      }
      if let last, last >= first {
        throw IndexListError(reason: "non-increasing order, previous: \(last), current: \(first)")
      }
      total += end - first + 1
      last = end
    }
    return total
  }
}
