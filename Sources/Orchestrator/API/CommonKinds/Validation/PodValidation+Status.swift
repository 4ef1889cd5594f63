import KubeAPI
import Primitives

/// The rules for a pod's status. This is a cluster's most frequent write, so field paths are built only for errors.
extension PodValidation {
  private static let status: FieldPath = FieldPath("status")
  private static let statusLists: [(statuses: String, containers: String)] = [
    ("containerStatuses", "containers"), ("initContainerStatuses", "initContainers"),
    ("ephemeralContainerStatuses", "ephemeralContainers"),
  ]
  /// Kubernetes stops at 2³¹ - 1. Kubelets of earlier releases start and report any id that an image names, and a
  /// kubelet whose status is refused never finishes deleting the pod.
  private static let reportedIDs: ClosedRange<Int64> = 0...Int64(UInt32.max)

  mutating func validateStatus(ofPod pod: Value, from old: Value) {
    let (status, before, path): (Value, Value, FieldPath) = (pod["status"], old["status"], Self.status)
    validateGeneration(in: status, path)
    for (index, condition) in status["conditions"].elements.enumerated() {
      validateGeneration(in: condition, path.child("conditions").index(index))
      for problem in Names.qualifiedNameProblems(condition["type"].string ?? "") {
        errors.append(.invalid(path.child("conditions").index(index).child("Type"), condition["type"].asText, problem))
      }
    }
    if let node: Value = status.find("nominatedNodeName"), !node.isEmpty, node != before["nominatedNodeName"] {
      let path: FieldPath = path.child("nominatedNodeName")
      check(node, path, rule: TextRule.subdomain)
      if !old["spec"]["nodeName"].isEmpty, version.has(.clearingNominatedNodeNameAfterBinding) {
        errors.append(.forbidden(path, "may not be set on pods that are already bound to a node"))
      }
    }
    if let known: Value = before.find("qosClass"), status["qosClass"] != known {
      errors.append(.invalid(path.child("qosClass"), status["qosClass"], "field is immutable"))
    }
    validateAddresses("podIPs", in: status, from: before)
    validateAddresses("hostIPs", in: status, from: before)
    if let first: Value = status["hostIPs"].elements.first, first["ip"] != status["hostIP"] {
      errors.append(.invalid(FieldPath("status.hostIPs[0].ip"), first["ip"].asText, "must be equal to `hostIP`"))
    }
    for (list, containers) in Self.statusLists {
      for (index, container) in status[list].elements.enumerated() {
        guard let user: Value = container["user"].find("linux") else { continue }
        validate(user: user, of: old, path.child(list).index(index).child("user", "linux"))
      }
      if before[list].elements.contains(where: { $0["state"].has("terminated") }) {
        validateRestarts(status[list], list, of: containers, in: old)
      }
    }
    validate(devicesOfPod: pod, path)
  }

  private mutating func validateGeneration(in owner: Value, _ path: @autoclosure () -> FieldPath) {
    guard let observed: Int64 = owner["observedGeneration"].integer, observed < 0 else { return }
    errors.append(.invalid(path().child("observedGeneration"), .integer(observed), "must be a non-negative integer"))
  }

  private mutating func validateAddresses(_ list: String, in status: Value, from old: Value) {
    let entries: [Value] = status[list].elements
    if entries == old[list].elements { return }
    for (index, entry) in entries.enumerated() {
      for problem in TextRule.address(entry["ip"].string ?? "") {
        errors.append(.invalid(Self.status.child(list).index(index), entry["ip"].asText, problem))
      }
    }
    if entries.count > 1, Set(entries.map { IPAddress.plainNumber($0["ip"].string ?? "")?.isV6 }).count < entries.count
    {
      errors.append(
        .invalid(Self.status.child(list), status[list], "may specify no more than one IP for each IP family"))
    }
  }

  private mutating func validate(user: Value, of pod: Value, _ path: @autoclosure () -> FieldPath) {
    if pod["spec"]["os"]["name"] == "windows" { errors.append(.forbidden(path(), "cannot be set for a windows pod")) }
    for member in user.members {
      if !Self.reportedIDs.contains(member.value.integer ?? 0) { identifier(member.value, path().child(member.key)) }
      for (index, group) in member.value.elements.enumerated() where !Self.reportedIDs.contains(group.integer ?? 0) {
        identifier(group, path().child(member.key).index(index))
      }
    }
  }

  // MARK: Restarts

  /// A container that has terminated for good stays terminated: Jobs count on that.
  private mutating func validateRestarts(_ statuses: Value, _ list: String, of containers: String, in old: Value) {
    let live: [String: Value] = Self.byName(statuses.elements.filter { !$0["state"].has("terminated") })
    // A kubelet whose status is refused never finishes deleting the pod.
    if live.isEmpty || PodView(old).isBeingDeleted { return }
    let isEphemeral: Bool = containers == "ephemeralContainers"
    let rules: [Value] = (PodView(old).initContainers + PodView(old).containers).flatMap {
      $0["restartPolicyRules"].elements
    }
    if !isEphemeral, rules.contains(where: { $0["action"] == "RestartAllContainers" }) { return }
    // A static pod runs again when its node has lost its records, whatever the mirror says.
    if old["metadata"]["annotations"].has(PodAnnotation.mirror) { return }
    let specs: [String: Value] = Self.byName(old["spec"][containers].elements)
    for (index, ended) in old["status"][list].elements.enumerated() where ended["state"].has("terminated") {
      let name: String = ended["name"].string ?? ""
      guard let status: Value = live[name] else { continue }
      let isInit: Bool = containers == "initContainers"
      if isEphemeral || !Self.mayRestart(specs[name] ?? .null, isInit: isInit, from: ended, to: status, in: old) {
        errors.append(
          .forbidden(
            Self.status.child(list).index(index).child("state"), "may not be transitioned to non-terminated state"))
      }
    }
  }

  private static func mayRestart(_ container: Value, isInit: Bool, from ended: Value, to status: Value, in pod: Value)
    -> Bool
  {
    let code: Value = ended["state"]["terminated"].find("exitCode") ?? 0
    let policy: Value = container.find("restartPolicy") ?? pod["spec"]["restartPolicy"]
    if policy == "Always" || policy == "OnFailure" && code != 0 { return true }
    for rule in container["restartPolicyRules"].elements
    where rule["exitCodes"]["values"].elements.contains(code) == (rule["exitCodes"]["operator"] == "In") {
      return true
    }
    // Kubernetes refuses the rest. But kubelets do rerun init containers in a new sandbox, and containers that they
    // stopped for a failed probe, a new image or a resize.
    let isNewAttempt: Bool =
      status["lastState"].has("terminated") || status["restartCount"].integer ?? 0 > ended["restartCount"].integer ?? 0
    let isEdited: Bool = pod["metadata"]["generation"].integer ?? 0 > 1 || ended["image"] != container["image"]
    return isNewAttempt && (isInit || policy == "OnFailure" || isEdited)
  }

  static func byName(_ containers: [Value]) -> [String: Value] {
    Dictionary(containers.map { ($0["name"].string ?? "", $0) }, uniquingKeysWith: { first, _ in first })
  }
}
