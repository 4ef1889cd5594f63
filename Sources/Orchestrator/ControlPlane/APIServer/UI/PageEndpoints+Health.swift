import APICensus
import ClusterHealth
import HealthEvidence
import HostEnvironment
import KubeAPI
import KubeClient
import KubeSchema
import Primitives
import RequestHandlers

/// Gathers what `ClusterHealth` judges, as far as the user may read it.
extension PageEndpoints {
  private static let administrator: UserInfo = UserInfo(name: "system:apiserver", groups: ["system:masters"])

  /// The answer to `martlet status`. A node may read few objects, so it gets only the headlines and its faults.
  func status(in namespace: String, for user: UserInfo) async throws(StatusError) -> Value {
    while evidence.isYoung, lacksEvidence(), (try? await Task.pause(for: .milliseconds(200))) != nil {}
    guard let node = user.ownNode else { return try await verdict(in: namespace, for: user) }
    let whole: Value = await sharedVerdict()
    guard !whole.isNull else { throw .serviceUnavailable("the verdict was not ready in time") }
    let own: [Value] = whole["faults"].elements.filter { $0["machine"].string == node }
    return ["verdict": whole["verdict"], "headlines": whole["headlines"], "faults": .array(own)]
  }

  /// The verdict as an administrator gets it, at most seconds old; null if it can't be had in time.
  @discardableResult
  func sharedVerdict() async -> Value {
    guard reader.cache.isReady else { return .null }
    return await evidence.sharedVerdict { (try? await verdict(in: "", for: Self.administrator)) ?? .null }
  }

  private func lacksEvidence() -> Bool {
    let clocks: ClusterClocks = evidence.clocks()
    let leases: ArraySlice<StoredObject> = reader.cache.list(
      prefix: ClusterClocks.leasePrefix, namespace: "kube-system"
    ).objects
    return !evidence.board.silent(among: debts(by: clocks).owing, at: evidence.uptime).isEmpty
      || !leaderFaults(among: leases, by: clocks).isEmpty
  }

  private func verdict(in namespace: String, for user: UserInfo) async throws(StatusError) -> Value {
    var verdict: Verdict = Verdict()
    let pods: ArraySlice<StoredObject> = try await list("pods", in: namespace, by: user).objects
    let maySeeMachines: Bool = await refusal(of: RequestInfo(path: "/metrics", verb: "get"), by: user) == nil
    if maySeeMachines {
      if store.hasEndpoints { verdict.add(store: await store.members()["members"].elements) }
      addBackups(to: &verdict)
      verdict.note("upgrade", upgrade())
    } else {
      verdict.skip("store")
      verdict.skip("backups")
    }
    let clocks: ClusterClocks = evidence.clocks()
    if (try? await list("nodes", by: user)) == nil {
      verdict.skip("nodes")
    } else {
      verdict.add(nodes: await census.nodeStates(), causes: await census.unreadyCauses())
      verdict.note("trash", await census.trash())
      verdict.add(faults: [await census.podNetworkFault()].compactMap(\.self))
      verdict.add(warnings: await census.podNetworkWarnings())
      let (reasons, hasHolder): ([String], Bool) = await census.virtualIPProblems()
      if hasHolder {
        verdict.add(warnings: reasons)
      } else {
        verdict.add(faults: reasons.map(ClusterFault.ofVirtualIP))
      }
    }
    if maySeeMachines {
      addMachines(to: &verdict, by: clocks)
      verdict.add(warnings: evidence.admissionWarnings)
    } else {
      verdict.skip(["machines"], why: "no permission")
    }
    verdict.add(faults: await faults(in: namespace, for: user, by: clocks))
    let (sites, outages): ([Trouble], [ServiceView]) = await siteTroubles(
      in: namespace, for: user, by: clocks, &verdict)
    verdict.add(warnings: await ignoredObjects(for: user))
    var resources: [String] = []
    for name in Workload.resources {
      if (try? await list(name, in: namespace, by: user)) == nil { verdict.skip(name) } else { resources.append(name) }
    }
    var troubles: [Trouble] = await census.troubles(in: namespace, of: resources, by: clocks, outages: outages)
    let shown: ArraySlice<Trouble> = troubles.prefix(Verdict.listed)
    let uids: Set<String> = Set(shown.map { ($0.pod ?? $0.subject).uid })
    let objects: [StoredObject] = uids.isEmpty ? [] : pods.filter { uids.contains($0.uid) }
    let events: [String: [Value]] = await events(about: uids, in: namespace, by: user)
    for (index, trouble) in shown.enumerated() {
      let uid: String = (trouble.pod ?? trouble.subject).uid
      let pod: Value? = objects.first { $0.uid == uid }?.valueWithoutManagers
      troubles[index].explain(pod: pod, events: events[uid] ?? [], refusal: await claimRefusal(of: pod, by: user))
    }
    troubles += sites + (await lostClaims(in: namespace, for: user))
    let refused: [Trouble] = await refusals(in: namespace, for: user, by: clocks, beside: troubles, &verdict)
    verdict.add(applications: troubles + refused)
    return verdict.value
  }

  private func addBackups(to verdict: inout Verdict) {
    let report: Value = backups()
    guard evidence.ownMachine != nil, !report.isNull else { return verdict.add(backups: report) }
    // The machine's record says what is overdue, after a second look: a clock that was set makes it seem so.
    var errors: Value = report
    errors["overdue"] = false
    errors["archives"] = .array(report["archives"].elements.filter { $0["overdue"] != true })
    verdict.add(backups: errors)
    verdict.note("backups", report)
  }

  /// Why a pod that waits for a node gets no volume for one of its claims.
  private func claimRefusal(of object: Value?, by user: UserInfo) async -> String? {
    guard let pod = object.map(PodView.init), pod.nodeName.isEmpty, !pod.claims.isEmpty,
      let claims = try? await list("persistentvolumeclaims", in: pod.namespace, by: user).objects
    else { return nil }
    for claim in claims
    where pod.claims.contains(where: { $0.claim == claim.name }) && !VolumeClaimView(claim.valueWithoutManagers).isBound
    {
      if Self.isLost(claim.valueWithoutManagers) { return "The claim \(claim.name) has lost its volume." }
      let events: [Value] = await events(about: [claim.uid], in: pod.namespace, by: user)[claim.uid] ?? []
      if let refusal = Events.refusal(ofClaim: claim.name, in: events) { return refusal }
    }
    return nil
  }

  private static func isLost(_ claim: Value) -> Bool { claim["status"]["phase"] == "Lost" }

  private func lostClaims(in namespace: String, for user: UserInfo) async -> [Trouble] {
    let claims: ArraySlice<StoredObject> =
      (try? await list("persistentvolumeclaims", in: namespace, by: user).objects) ?? []
    return claims.lazy.map(\.valueWithoutManagers).filter(Self.isLost).map { claim in
      let volume: String = claim["spec"]["volumeName"].string ?? ""
      return Trouble(
        Subject(AnyObjectView(claim), apiVersion: "v1", kind: "PersistentVolumeClaim"), summary: "Lost",
        cause: "Its volume \(volume) is gone, or belongs to another claim. "
          + "If the volume was deleted, 'martlet undelete pv/\(volume)' prints its manifest.")
    }
  }

  func cause(of name: String, in namespace: String, for user: UserInfo) async throws(StatusError) -> Value {
    let resource: GroupResource = GroupResource(qualified: "pods")
    let attributes: Value = ["verb": "get", "resource": "pods", "namespace": Value(namespace), "name": Value(name)]
    if let why = await refusal(of: RequestInfo(attributes: attributes), by: user) {
      throw .forbidden(resource, name: name, why: why)
    }
    guard let pod = try await reader.find("", "pods", namespace, name).map(PodView.init) else {
      throw .notFound(resource, name: name)
    }
    return PodCause(pod, events: await events(about: [pod.uid], in: namespace, by: user)[pod.uid] ?? []).value
  }

  /// By the UID of their object; none for a user who may not list events.
  private func events(about uids: Set<String>, in namespace: String, by user: UserInfo) async -> [String: [Value]] {
    guard !uids.isEmpty, let all = try? await list("events", in: namespace, by: user) else { return [:] }
    var found: [String: [Value]] = [:]
    for event in all.objects {
      guard let uid = event.fields["involvedObject.uid"], uids.contains(uid) else { continue }
      found[uid, default: []].append(event.valueWithoutManagers)
    }
    return found
  }
}
