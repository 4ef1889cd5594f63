import KubeAPI

/// Decides with which volume each deleted claim comes back, and says why. Pure.
struct ClaimReturns: Sendable {
  /// The controllers give no volume to a claim that has this annotation and names none.
  private static let holdKey: String = "pv.kubernetes.io/bind-completed"

  /// Up to the present.
  var history: VolumeHistory = VolumeHistory()
  var nodes: [String: NodeView] = [:]
  /// The volumes that `--bind-volume` names.
  var forced: Set<String> = []

  /// Whether an existing claim is one that an earlier run has brought back without a volume.
  static func isHeld(_ claim: Value) -> Bool {
    claim.isClaim && claim["spec"]["volumeName"].isEmpty && AnyObjectView(claim).annotations.has(holdKey)
  }

  private func trace(of claim: VolumeClaimView) -> VolumeTrace? {
    history.trace(ofClaim: claim.uid, volume: claim.volumeName)
  }

  private func fate(of claim: VolumeClaimView, _ trace: VolumeTrace) -> VolumeFate {
    let isForced: Bool = !forced.isDisjoint(with: [claim.volumeName, trace.record.newest.name])
    return VolumeFate(of: claim.key, trace, nodes: nodes, isForced: isForced)
  }

  /// Whether a claim's volume may still hold its data.
  func mayHaveData(_ object: Value) -> Bool {
    let claim: VolumeClaimView = VolumeClaimView(object)
    switch trace(of: claim).map({ fate(of: claim, $0) }) {
    case .kept?, .blocked?, .unknown?: return true
    case .erased?, .reused?, nil: return false
    }
  }

  /// Whether a deleted claim's volume is about to go, which would cross the manifests.
  func isLeaving(_ claim: Value) -> Bool {
    guard let trace = trace(of: VolumeClaimView(claim)), trace.record.exists, trace.laterClaims.isEmpty else {
      return false
    }
    let volume: VolumeView = trace.record.newest
    return volume.isBeingDeleted || volume.claimUID != nil && volume.trashNode.flatMap { nodes[$0] }?.isReady == true
  }

  /// The manifests of some claims and of their volumes.
  ///
  /// - Parameters:
  ///   - held: the keys of the claims that exist, and for which `isHeld` is true.
  ///   - volumes: the deleted PersistentVolumes that the user has selected.
  func plan(for claims: [Value], held: Set<String>, volumes: [Value]) -> (manifests: [Value], notes: [String]) {
    var (manifests, notes): ([Value], [String]) = ([], [])
    var unbound: [(claim: VolumeClaimView, trace: VolumeTrace?, fate: VolumeFate?)] = []
    var decided: Set<String> = []
    for claim in claims.map(VolumeClaimView.init) {
      guard let trace = trace(of: claim) else {
        if claim.volumeName.isEmpty {
          unbound.append((claim, nil, nil))
        } else if let fate = objection(toNamedVolumeOf: claim) {
          unbound.append((claim, nil, fate))
        } else {
          manifests.append(claim.object.manifestWithManagers)
          notes.append(
            "\(claim.object.title) names the volume \(claim.volumeName) again. "
              + (claim.annotations.has(Self.holdKey) ? "What became of its data is unknown." : "It was never bound."))
        }
        continue
      }
      let (name, fate): (String, VolumeFate) = (trace.record.newest.name, self.fate(of: claim, trace))
      guard case .kept(let text) = fate else {
        unbound.append((claim, trace, fate))
        continue
      }
      guard decided.insert(name).inserted else {
        unbound.append((claim, trace, .blocked("its volume \(name) goes to another of these claims")))
        continue
      }
      let volume: Value = reservation(of: trace.record, for: claim)
      var manifest: Value = claim.object.manifestWithManagers
      manifest["spec"]["volumeName"] = volume["metadata"]["name"]
      manifests += [volume, manifest]
      notes.append("\(claim.object.title) is bound to \(text)")
      if case let new = VolumeView(volume).name, new != name {
        notes.append("The PersistentVolume \(name) comes back as \(new), since another one has its name now.")
      }
    }
    var offered: [VolumeView] = unbound.flatMap { $0.trace?.offered ?? [] }
    for volume in volumes.map(VolumeView.init) where !decided.contains(volume.name) {
      let others: [String] =
        volume.claimUID.flatMap { history.trace(ofClaim: $0, volume: volume.name) }?.laterClaims
        ?? history.claims(of: volume, after: Int64(volume.resourceVersion) ?? 0)
      if unbound.contains(where: { $0.trace?.record.newest.name == volume.name }) {
        notes.append("\(volume.object.title) is left out, since its claim comes back without it.")
      } else if !others.isEmpty, !forced.contains(volume.name) {
        notes.append(
          "\(volume.object.title) is left out: its storage has since been used by "
            + "\(others.joined(separator: " and ")). With --bind-volume \(volume.name) it comes back all the same.")
      } else {
        manifests.append(volume.object.manifestWithManagers)
      }
    }
    offered += unbound.filter { $0.trace == nil }.compactMap { history.volume(named: $0.claim.volumeName) }
    for (claim, trace, fate) in unbound {
      let outcome: (manifest: Value, note: String?) = withoutVolume(
        claim, former: trace?.record.newest, fate: fate, offered: offered, isHeld: held.contains(claim.key))
      manifests.append(outcome.manifest)
      notes += [outcome.note].compactMap(\.self)
    }
    return (manifests, notes)
  }

  /// Why a claim must not name a volume that the history has never seen it bound to.
  private func objection(toNamedVolumeOf claim: VolumeClaimView) -> VolumeFate? {
    guard !forced.contains(claim.volumeName), let volume = history.volume(named: claim.volumeName) else { return nil }
    let others: [String] = history.claims(of: volume, after: 0)
    if !others.isEmpty {
      return .reused("the volume \(volume.name) that it names has been used by \(others.joined(separator: " and "))")
    }
    return claim.annotations.has(Self.holdKey)
      ? .unknown("the archive doesn't reach back to when it had the volume \(volume.name)") : nil
  }

  /// The manifest of a volume that waits for a claim.
  private func reservation(of record: VolumeHistory.Record, for claim: VolumeClaimView) -> Value {
    let volume: VolumeView = record.newest
    var manifest: Value = record.exists ? volume.object.manifest : volume.object.manifestWithManagers
    manifest["metadata"]["annotations"][VolumeHistory.returnKey] = Value(volume.resourceVersion)
    manifest["spec"]["claimRef"] = claim.reference
    manifest["spec"]["claimRef"].remove("uid")
    if record.exists {
      // `kubectl apply` keeps the fields that a manifest lacks, and the former claim's UID would keep the volume
      // released.
      for key in ["uid", "resourceVersion"] { manifest["spec"]["claimRef"][key] = "" }
    } else if history.volume(named: volume.name) != nil {
      manifest["metadata"]["name"] = Value("\(volume.name.prefix(230))-\(volume.resourceVersion)")
    }
    return manifest
  }

  /// The manifest of a claim that gets another volume, or waits for the operator's decision.
  ///
  /// - Parameter offered: free volumes that may hold the files of others. A claim without `volumeName` would take one.
  private func withoutVolume(
    _ claim: VolumeClaimView, former: VolumeView?, fate: VolumeFate?, offered: [VolumeView], isHeld: Bool
  ) -> (manifest: Value, note: String?) {
    let title: String = claim.object.title
    let force: String = "run this command again with --bind-volume \(former?.name ?? claim.volumeName)"
    var manifest: Value = claim.object.manifestWithManagers
    manifest["spec"].remove("volumeName")
    var (sentences, waits): ([String], Bool) = ([], isHeld)
    switch fate {
    case .erased(let reason, let isCertain)?:
      sentences = ["THE DATA OF \(title) IS \(isCertain ? "" : "PROBABLY ")GONE: \(reason)."]
      if !isCertain { sentences.append("If the storage is still there, don't apply this, but \(force).") }
    case .reused(let reason)?:
      sentences = [
        "\(title) DOESN'T GET ITS VOLUME BACK: \(reason), whose files it may hold.",
        "Restore the claim's files from a backup. If you know that the volume still holds them, and nobody else's, "
          + "don't apply this, but \(force).",
      ]
    case .blocked(let reason)?:
      (sentences, waits) = (
        ["\(title) CAN'T BE BOUND YET: \(reason).", "Once that has changed, run this again."], true
      )
    case .unknown(let reason)?:
      sentences = [
        "WHOSE FILES \(title) WOULD GET CAN'T BE KNOWN: \(reason).", "Look at them; if they are its own, \(force).",
      ]
      waits = true
    case .kept?, nil: break
    }
    let risk: VolumeView? = offered.first { $0.fits(claim) }
    if risk != nil, !waits, let node = former?.localNode, nodes[node]?.isReady == true {
      // The scheduler looks at no free volume for a claim whose node is chosen.
      manifest["metadata"]["annotations"][VolumeClaimView.selectedNodeKey] = Value(node)
    } else if risk != nil {
      waits = true
    }
    if waits {
      manifest["metadata"]["annotations"][Self.holdKey] = "yes"
      let first: String =
        risk.map { "first erase or reserve \($0.name), which is free and would be chosen, then " } ?? ""
      sentences.append(
        "\(fate == nil ? title : "The claim") comes back without a volume, and its pods wait. To give it another one, "
          + "\(first)run 'kubectl annotate pvc \(claim.name) -n \(claim.namespace) \(Self.holdKey)-'.")
    } else if fate != nil {
      sentences.insert("The claim gets another volume.", at: 1)
    }
    return (manifest, sentences.isEmpty ? nil : sentences.joined(separator: " "))
  }
}
