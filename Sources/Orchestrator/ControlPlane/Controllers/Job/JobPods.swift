import KubeAPI

/// The pods of a Job's template.
enum JobPods {
  private static let failureCountKey = "batch.kubernetes.io/job-index-failure-count"
  private static let ignoredCountKey: String = "batch.kubernetes.io/job-index-ignored-failure-count"
  /// The API server cuts a longer `generateName` at its end, where the index is.
  private static let longestNamePrefix: Int = 58

  /// How often an index had failed before this pod was made for it.
  static func failures(ofIndexIn pod: PodView) -> Int64 { count(failureCountKey, in: pod) }

  /// Which attempt at its index a pod is, from 1. Failures that the policy ignores count here.
  static func attempt(_ pod: PodView) -> Int64 { failures(ofIndexIn: pod) + count(ignoredCountKey, in: pod) + 1 }

  private static func count(_ key: String, in pod: PodView) -> Int64 {
    // Users can write the annotation, and callers add to the number.
    Int64(max(0, pod.annotations[key].string.flatMap { Int32($0) } ?? 0))
  }

  static func sidecarStatuses(_ pod: PodView) -> [Value] {
    let sidecars: [Value] = pod.object["spec"]["initContainers"].elements.filter { $0["restartPolicy"] == "Always" }
    return pod.object["status"]["initContainerStatuses"].elements.filter { status in
      sidecars.contains { $0["name"] == status["name"] }
    }
  }

  /// When a pod's last container ended, as far as that is known. Source: Kubernetes, `getFinishedTime`.
  static func endTime(_ pod: PodView) -> Timestamp {
    let statuses: [Value] = pod.object["status"]["containerStatuses"].elements + sidecarStatuses(pod)
    let ends: [Timestamp] = statuses.compactMap { $0["state"]["terminated"]["finishedAt"].timestamp }
    if ends.count == statuses.count, let end = ends.max() { return end }
    if let ready = pod.condition("Ready"), ready["status"] == "False", let time = ready["lastTransitionTime"].timestamp
    {
      return time
    }
    // Its deletion was asked for as long before as it got to end.
    let grace = pod.object["metadata"]["deletionGracePeriodSeconds"].integer ?? 0
    return pod.deletionTime?.adding(.seconds(-max(0, grace))) ?? pod.creationTime ?? .distantPast
  }

  /// A pod for `index`, or for a Job without indexes.
  static func pod(of job: JobView, index: Int64?, pods: [PodView]) -> Value {
    let template = job.object["spec"]["template"]
    var metadata: Value = ["namespace": Value(job.namespace)]
    for part in ["labels", "annotations"] where !template["metadata"][part].isEmpty {
      metadata[part] = template["metadata"][part]
    }
    metadata["finalizers"] = Value(
      template["metadata"]["finalizers"].strings.filter { $0 != JobPlan.finalizer }
        + [JobPlan.finalizer])
    metadata["ownerReferences"] = [OwnerReference(controller: job.object).value]
    var spec = template["spec"]
    if let index {
      let suffix: String = "-\(index)-"
      metadata["generateName"] = Value("\(job.name.prefix(longestNamePrefix - suffix.count))\(suffix)")
      metadata["annotations"][JobPlan.indexKey] = Value("\(index)")
      metadata["labels"][JobPlan.indexKey] = Value("\(index)")
      if job.backoffLimitPerIndex != nil {
        let earlier = pods.filter { JobDecision.index(of: $0) == index && job.counts(asFailed: $0) }
        var counts: [String: Int64] = [failureCountKey: 0]
        for pod in earlier {
          // A pod that the Job itself had no use for hands on the counts that it was made with.
          let isSpared: Bool = pod.isBeingDeleted && !pod.finalizers.contains(JobPlan.finalizer)
          let raised: String = JobFailurePolicy.verdict(job, pod) == .ignore ? ignoredCountKey : failureCountKey
          for key in [failureCountKey, ignoredCountKey] {
            let number: Int64 = count(key, in: pod) + (key == raised && !isSpared ? 1 : 0)
            if number > counts[key] ?? 0 { counts[key] = number }
          }
        }
        for (key, number) in counts.sorted(by: <) { metadata["annotations"][key] = Value("\(number)") }
      }
      spec["hostname"] = Value("\(job.name)-\(index)")
      let variable: Value = [
        "name": "JOB_COMPLETION_INDEX",
        "valueFrom": ["fieldRef": ["fieldPath": Value("metadata.labels['\(JobPlan.indexKey)']")]],
      ]
      for list in ["containers", "initContainers"] {
        for number in spec[list].elements.indices
        where !spec[list][number]["env"].elements.contains(where: {
          $0["name"] == "JOB_COMPLETION_INDEX"
        }) {
          spec[list][number]["env"].append(variable)
        }
      }
    } else {
      metadata["generateName"] = Value("\(job.name)-")
    }
    return ["apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec]
  }
}
