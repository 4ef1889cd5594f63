import KubeAPI
import KubeSchema

// Jobs and CronJobs.

struct JobStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let hasStatus = true

  private static let controllerLabel = "batch.kubernetes.io/controller-uid"

  func applyDefaults(_ job: inout Value) {
    if job["spec"]["completions"].isNull, job["spec"]["parallelism"].isNull {
      job["spec"]["completions"] = 1
    }
    job["spec"].setDefault("parallelism", to: 1)
    let perIndex = !job["spec"]["backoffLimitPerIndex"].isNull
    job["spec"].setDefault("backoffLimit", to: perIndex ? Value(Int64(Int32.max)) : 6)
    let hasPolicy = !job["spec"]["podFailurePolicy"].isNull
    job["spec"].setDefault("completionMode", to: "NonIndexed")
    job["spec"].setDefault("suspend", to: false)
    job["spec"].setDefault("manualSelector", to: false)
    job["spec"].setDefault(
      "podReplacementPolicy", to: hasPolicy ? "Failed" : "TerminatingOrFailed")
    if job["metadata"]["labels"].isEmpty {
      job["metadata"]["labels"] = job["spec"]["template"]["metadata"]["labels"]
    }
  }

  /// The pods are found by the job's own identity, unless the user wants to choose.
  func prepareForCreate(_ job: inout Value) {
    standardPrepareForCreate(&job)
    guard job["spec"]["manualSelector"] != true else { return }
    let uid = job["metadata"]["uid"]
    let name = job["metadata"]["name"]
    for (key, value) in [
      ("controller-uid", uid), (JobStrategy.controllerLabel, uid), ("job-name", name),
      ("batch.kubernetes.io/job-name", name),
    ] { job["spec"]["template"]["metadata"]["labels"][key] = value }
    if job["metadata"]["labels"].isEmpty { job["metadata"]["labels"] = job["spec"]["template"]["metadata"]["labels"] }
    if job["spec"]["selector"].isNull { job["spec"]["selector"] = [:] }
    job["spec"]["selector"]["matchLabels"][JobStrategy.controllerLabel] = uid
  }

  func validate(_ job: Value) -> [FieldError] {
    selectorProblems(job) + validateSpec(job)
  }

  /// Who leaves the choice of pods to the Job can't narrow it.
  private func selectorProblems(_ job: Value) -> [FieldError] {
    let selector = job["spec"]["selector"]
    guard job["spec"]["manualSelector"] != true, !selector.isNull else { return [] }
    let (uid, name) = (job["metadata"]["uid"], job["metadata"]["name"])
    let own: Value = [
      "controller-uid": uid, JobStrategy.controllerLabel: uid, "job-name": name, "batch.kubernetes.io/job-name": name,
    ]
    var validation: PodValidation = PodValidation()
    for label in own.members {
      let path: FieldPath = FieldPath("spec.template.metadata.labels").key(label.key)
      let rule: String = "must be '\(label.value.string ?? "")'"
      validation.required(job["spec"]["template"]["metadata"]["labels"][label.key], path, rule) {
        $0 == label.value.string ? [] : [rule]
      }
    }
    if (try? LabelSelector(object: selector))?.matches(own) == false {
      validation.errors.append(.invalid(FieldPath("spec.selector"), selector, "`selector` not auto-generated"))
    }
    return validation.errors.all
  }

  private func validateSpec(_ job: Value) -> [FieldError] {
    var validation = PodValidation(version: version)
    JobStrategy.validate(job["spec"], FieldPath("spec"), &validation)
    validation.errors += SelectorValidation.validate(
      job["spec"], FieldPath("spec"), kind: "job")
    if job["spec"]["completionMode"] == "Indexed", let count: Int64 = job["spec"]["completions"].integer, count > 0 {
      validation.check(job["metadata"]["name"], FieldPath("metadata.name")) { name in
        let hostname: String = "\(name)-\(count - 1)"
        return TextRule.label(hostname).isEmpty
          ? [] : ["will not able to create pod with invalid DNS label: \(hostname)"]
      }
    }
    return validation.errors.all
  }

  static func validate(_ spec: Value, _ path: FieldPath, _ validation: inout PodValidation) {
    for key in [
      "parallelism", "completions", "activeDeadlineSeconds", "backoffLimit",
      "ttlSecondsAfterFinished", "backoffLimitPerIndex", "maxFailedIndexes",
    ] { validation.notNegative(spec[key], path.child(key)) }
    if !spec["completionMode"].isNull {
      validation.supported(
        spec["completionMode"], ["NonIndexed", "Indexed"], path.child("completionMode"))
    }
    if spec["completionMode"] == "Indexed", spec["completions"].isNull {
      validation.errors.append(
        .required(path.child("completions"), "when completion mode is Indexed"))
    }
    validation.errors += JobPolicies.validate(spec, path)
    validation.validate(template: spec["template"], path.child("template"))
    let policy = spec["template"]["spec"]["restartPolicy"]
    if policy == "Always" {
      validation.errors.append(
        .required(
          path.child("template", "spec", "restartPolicy"),
          "valid values: \"OnFailure\", \"Never\""))
    } else if !spec["podFailurePolicy"].isNull, policy == "OnFailure" {
      validation.errors.append(
        .invalid(
          path.child("template", "spec", "restartPolicy"), policy,
          "only \"Never\" is supported when podFailurePolicy is specified"))
    }
  }

  func validateUpdate(_ job: Value, from old: Value) -> [FieldError] {
    var errors = validate(job)
    let path = FieldPath("spec")
    errors += SelectorValidation.validateImmutable(
      job["spec"]["selector"], old["spec"]["selector"], path.child("selector"))
    for key in [
      "completions", "template", "completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy",
      "successPolicy",
    ] where job["spec"][key] != old["spec"][key] {
      if key == "template", fixedPart(of: job["spec"][key], in: old) == fixedPart(of: old["spec"][key], in: old) {
        continue
      }
      // An Indexed Job whose pods all run at once may grow and shrink.
      let isElastic = key == "completions" && job["spec"]["completionMode"] == "Indexed"
      if isElastic, job["spec"][key] == job["spec"]["parallelism"] { continue }
      errors.append(
        .invalid(
          path.child(key), job["spec"][key],
          isElastic
            ? "can only be modified in tandem with spec.parallelism" : "field is immutable"))
    }
    return errors
  }

  func validateStatusUpdate(_ job: Value, from old: Value) -> [FieldError] {
    JobStatus(job).problems(after: JobStatus(old))
  }

  /// Where pods go and what they ask for can change while a Job is suspended and none of them run.
  private func fixedPart(of template: Value, in job: Value) -> Value {
    guard job["spec"]["suspend"] == true else { return template }
    let isNew: Bool = job["status"]["startTime"].isNull
    let isIdle: Bool =
      job["status"]["active"].integer ?? 0 == 0
      && (isNew || AnyObjectView(job).condition("Suspended")?["status"] == "True")
    let isMovable: Bool = version.has(.mutableSchedulingDirectivesForSuspendedJobs) ? isIdle : isNew
    var rest: Value = isMovable ? Self.withoutPlacement(template) : template
    for list in ["containers", "initContainers"] where isIdle && version.has(.mutablePodResourcesForSuspendedJobs) {
      for index in rest["spec"][list].elements.indices { rest["spec"][list][index].remove("resources") }
    }
    return rest
  }

  /// A template without what says where its pods go. Source: Kubernetes, "Mutable Scheduling Directives".
  private static func withoutPlacement(_ template: Value) -> Value {
    var template = template
    for key in ["labels", "annotations"] { template["metadata"].remove(key) }
    if template["metadata"].isEmpty { template.remove("metadata") }
    for key in ["nodeSelector", "tolerations", "schedulingGates"] { template["spec"].remove(key) }
    template["spec"]["affinity"].remove("nodeAffinity")
    if template["spec"]["affinity"].isEmpty { template["spec"].remove("affinity") }
    return template
  }
}

struct CronJobStrategy: VersionedStrategy {
  var version: KubernetesVersion = .oldest
  let hasGeneration = true
  let hasStatus = true

  /// Jobs add eleven characters to the name.
  private static let nameLength = 52

  func validate(_ object: Value) -> [FieldError] {
    var validation = PodValidation(version: version)
    let spec = object["spec"]
    let path = FieldPath("spec")
    if (object["metadata"]["name"].string ?? "").utf8.count > CronJobStrategy.nameLength {
      validation.errors.append(
        .invalid(
          FieldPath("metadata").child("name"), object["metadata"]["name"],
          "must be no more than 52 characters"))
    }
    let schedule = spec["schedule"].string ?? ""
    if schedule.isEmpty {
      validation.errors.append(.required(path.child("schedule")))
    } else if schedule.contains("TZ") {
      validation.errors.append(
        .invalid(
          path.child("schedule"), spec["schedule"],
          "cannot use TZ or CRON_TZ in schedule, use timeZone field instead"))
    } else {
      do throws(CronSchedule.Failure) { _ = try CronSchedule(schedule) } catch {
        validation.errors.append(
          .invalid(path.child("schedule"), spec["schedule"], error.description))
      }
    }
    if let zone = spec["timeZone"].string {
      validation.errors += CronJobStrategy.timeZoneProblems(zone).map {
        .invalid(path.child("timeZone"), spec["timeZone"], $0)
      }
    }
    validation.supported(
      spec["concurrencyPolicy"], ["Allow", "Forbid", "Replace"], path.child("concurrencyPolicy"),
      isRequired: true)
    for key in [
      "startingDeadlineSeconds", "successfulJobsHistoryLimit", "failedJobsHistoryLimit",
    ] { validation.notNegative(spec[key], path.child(key)) }
    let (template, templatePath) = (spec["jobTemplate"]["spec"], path.child("jobTemplate", "spec"))
    JobStrategy.validate(template, templatePath, &validation)
    if !template["selector"].isNull {
      validation.errors.append(
        .invalid(
          templatePath.child("selector"), template["selector"],
          "`selector` will be auto-generated"))
    }
    if template["manualSelector"] == true {
      validation.errors.append(
        .notSupported(templatePath.child("manualSelector"), true, ["nil", "false"]))
    }
    return validation.errors.all
  }

  /// What is wrong with the form of a time zone's name. Whether there is one of that name, the server finds out.
  /// Source: the tz database, "Theory and pragmatics", names.
  private static func timeZoneProblems(_ zone: String) -> [String] {
    if zone.isEmpty { return ["timeZone must be nil or non-empty string"] }
    let parts = zone.split(separator: "/", omittingEmptySubsequences: false)
    let isName = parts.allSatisfy { part in
      (1...14).contains(part.utf8.count) && part != "." && part != ".." && !part.hasPrefix("-")
        && part.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_+.".contains($0)) }
    }
    if !isName { return ["unknown time zone \(zone)"] }
    return zone.lowercased() == "local"
      ? ["timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones"] : []
  }
}
