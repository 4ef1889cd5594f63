import HostEnvironment
import KubeAPI
import KubeClient
import Logging
import Primitives
import Synchronization

/// Carries a decision out: first the pod's volumes, then its devices, then the binding.
extension SchedulingLoop {
  func bind(_ key: ObjectKey) async throws {
    guard let pod = pods.get(key).map(PodView.init), pod.nodeName.isEmpty,
      let node = state.withLock({ state in
        state.awaitingVolumes.remove(pod.uid)
        return state.core.snapshot.place(of: pod.uid)
      })
    else { return }
    do {
      let progress = try await volumes.bind(for: pod, on: node, nodes.get(name: node))
      if progress == .underWay, nodes.get(name: node) != nil {
        await announce(pod, on: node)
        state.withLock {
          if $0.core.snapshot.places[pod.uid]?.view.nodeName == "" { $0.awaitingVolumes.insert(pod.uid) }
        }
        return bindings.add(key, after: Limits.volumeInterval)
      }
      if case .failed(let cause) = progress { await report(pod, .volumeBinding, "binding volumes: \(cause)") }
      if progress != .ready { return decideAgain(pod) }
    } catch let error as StatusError where !error.leavesOutcomeUnknown && ![401, 409, 429].contains(error.code) {
      await report(pod, .volumeBinding, error.message)
      return decideAgain(pod)
    } catch {
      log.debug("a claim couldn't be written", metadata: ["pod": "\(pod.key)", "error": "\(error)"])
      return bindings.add(key, after: .seconds(1))
    }
    guard try await bindClaims(of: pod, on: node) else { return }
    do {
      try await client.bind(pod, to: node)
      events.record(
        pod.object, .normal, reason: "Scheduled",
        message: "Successfully assigned \(pod.namespace)/\(pod.name) to \(node)")
    } catch {
      // The pod may be bound, by this attempt or the one before: it keeps its room until that is known.
      let mayBeBound: Bool = error.leavesOutcomeUnknown || (error as? StatusError)?.code == 409
      if mayBeBound, !pod.isBeingDeleted, nodes.get(name: node) != nil { throw error }
      if (error as? StatusError)?.code == 404 { return unassume(pod) }
      log.warning("binding failed", metadata: ["pod": "\(pod.key)", "error": "\(error)"])
      if !mayBeBound, let refusal = error as? StatusError {
        await report(pod, "running Bind plugin \"DefaultBinder\": \(refusal.message)")
      }
      decideAgain(pod)
    }
  }

  /// Takes a decision back, and queues the pod after a pause that doubles with each failed binding.
  private func decideAgain(_ pod: PodView) {
    let key: ObjectKey = ObjectKey(pod.object)
    let earlier: Int = state.withLock { state in
      let earlier: Int = state.failedBindings[key] ?? 0
      if state.core.snapshot.places[pod.uid] != nil { state.failedBindings[key] = earlier + 1 }
      return earlier
    }
    unassume(pod)
    queue.add(
      key,
      after: backoffDelay(first: UnschedulablePods.firstPause, doublings: earlier, last: UnschedulablePods.longestPause)
    )
  }

  /// - Returns: false if the pod is to be decided again.
  private func bindClaims(of pod: PodView, on node: String) async throws -> Bool {
    var pause: Duration = Limits.claimInterval
    do {
      if try await claims.bind(pod, on: nodes.get(name: node)) { return true }
    } catch let error as StatusError where error.code != 409 {
      await report(pod, .dynamicResources, error.message)
      if error.leavesOutcomeUnknown { throw error }
      pause = Limits.refusalPause
    }
    unassume(pod)
    queue.add(ObjectKey(pod.object), after: pause)
    return false
  }

  /// Frees the room and the devices of a pod, unless it is bound after all.
  private func unassume(_ pod: PodView) {
    claims.forget(pod)
    update { state in
      let isBound: Bool? = pods.get(ObjectKey(pod.object)).map(PodView.init).map {
        $0.uid == pod.uid && !$0.nodeName.isEmpty
      }
      if isBound != true { state.core.remove(pod, isGone: false, now: .now) }
    }
  }

  /// Shows node autoscalers and the next leader where a pod will go once its volumes are there. Source: KEP-5278.
  private func announce(_ pod: PodView, on node: String) async {
    guard client.servedVersion.has(.nominatedNodeNameForExpectation),
      pod.object["status"]["nominatedNodeName"].string != node,
      state.withLock({ $0.announced.insert(ObjectKey(pod.object)).inserted })
    else { return }
    // The resourceVersion keeps a late patch from changing a pod that is already bound. Errors are ignored, because the
    // binding doesn't depend on this hint.
    let patch: Value = [
      "metadata": ["resourceVersion": Value(pod.resourceVersion)], "status": ["nominatedNodeName": Value(node)],
    ]
    _ = try? await client.patch(.pods, namespace: pod.namespace, name: pod.name, .merge, patch, subresource: "status")
  }

  /// Reports a failed PreBind step in an event and in the pod's condition, with Kubernetes' message.
  private func report(_ pod: PodView, _ plugin: FilterPlugin, _ cause: String) async {
    await report(pod, "running PreBind plugin \"\(plugin.rawValue)\": \(cause)")
  }

  private func report(_ pod: PodView, _ text: String) async {
    events.record(pod.object, .warning, reason: "FailedScheduling", message: text)
    try? await client.markUnschedulable(pod, text, reason: "SchedulerError", nominated: nil)
  }
}
