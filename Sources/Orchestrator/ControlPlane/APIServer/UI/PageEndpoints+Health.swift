import APICensus
import ClusterHealth
import KubeAPI
import KubeClient
import KubeSchema
import RequestHandlers

/// Gathers what `ClusterHealth` judges, as far as the user may read it.
extension PageEndpoints {
  func verdict(in namespace: String, for user: UserInfo) async throws(StatusError) -> Value {
    var verdict: Verdict = Verdict()
    let pods: ArraySlice<StoredObject> = try await list("pods", in: namespace, by: user).objects
    if await refusal(of: RequestInfo(path: "/metrics", verb: "get"), by: user) == nil {
      verdict.add(store: await store.members()["members"].elements)
      verdict.add(backups: backups())
      verdict.note("upgrade", upgrade())
    } else {
      verdict.skip("store")
      verdict.skip("backups")
    }
    if (try? await list("nodes", by: user)) == nil {
      verdict.skip("nodes")
    } else {
      verdict.add(nodes: await census.nodeStates())
      verdict.note("trash", await census.trash())
      verdict.add(faults: [await census.podNetworkFault()].compactMap(\.self))
      let (reasons, hasHolder): ([String], Bool) = await census.virtualIPProblems()
      if hasHolder {
        verdict.add(warnings: reasons)
      } else {
        verdict.add(faults: reasons.map(ClusterFault.ofVirtualIP))
      }
    }
    verdict.add(faults: await faults(in: namespace, for: user))
    let sites: (troubles: [Trouble], warnings: [String]) = await ingressTroubles(in: namespace, for: user)
    verdict.add(warnings: sites.warnings + (await ignoredObjects(for: user)))
    var resources: [String] = []
    for name in Workload.resources {
      if (try? await list(name, in: namespace, by: user)) == nil { verdict.skip(name) } else { resources.append(name) }
    }
    var troubles: [Trouble] = await census.troubles(in: namespace, of: resources, at: .now)
    let shown: ArraySlice<Trouble> = troubles.prefix(Verdict.listed)
    let uids: Set<String> = Set(shown.map { ($0.pod ?? $0.subject).uid })
    let objects: [StoredObject] = uids.isEmpty ? [] : pods.filter { uids.contains($0.uid) }
    let events: [String: [Value]] = await events(about: uids, in: namespace, by: user)
    for (index, trouble) in shown.enumerated() {
      let uid: String = (trouble.pod ?? trouble.subject).uid
      let pod: Value? = objects.first { $0.uid == uid }?.valueWithoutManagers
      troubles[index].explain(pod: pod, events: events[uid] ?? [], refusal: await claimRefusal(of: pod, by: user))
    }
    verdict.add(applications: troubles + sites.troubles)
    return verdict.value
  }

  /// Why a pod that waits for a node gets no volume for one of its claims.
  private func claimRefusal(of object: Value?, by user: UserInfo) async -> String? {
    guard let pod = object.map(PodView.init), pod.nodeName.isEmpty, !pod.claims.isEmpty,
      let claims = try? await list("persistentvolumeclaims", in: pod.namespace, by: user).objects
    else { return nil }
    for claim in claims
    where pod.claims.contains(where: { $0.claim == claim.name }) && !VolumeClaimView(claim.valueWithoutManagers).isBound
    {
      let events: [Value] = await events(about: [claim.uid], in: pod.namespace, by: user)[claim.uid] ?? []
      if let refusal = Events.refusal(ofClaim: claim.name, in: events) { return refusal }
    }
    return nil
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
