import KubeAPI
import LocalVolumeRules

/// Whether a deleted claim can have its volume back. Pure.
enum VolumeFate: Equatable, Sendable {
  /// The claim is bound again. The text follows "… is bound to ", and says how certain the data is.
  case kept(String)
  /// The storage was erased. The text, like those below, is a clause that gives the reason.
  case erased(String, isCertain: Bool)
  /// Another claim has had the storage since.
  case reused(String)
  /// The data may be there, but the volume can't be bound as things are.
  case blocked(String)
  /// Changes are missing, so another claim may have had the storage.
  case unknown(String)

  /// - Parameters:
  ///   - claim: as `NAMESPACE/NAME`.
  ///   - isForced: whether the operator wants the volume whatever it holds.
  init(of claim: String, _ trace: VolumeTrace, nodes: [String: NodeView], isForced: Bool = false) {
    let (volume, exists): (VolumeView, Bool) = (trace.record.newest, trace.record.exists)
    let isAnothers: Bool = exists && volume.claimKey != nil && volume.claimKey != claim
    let isInUse: Bool = exists && volume.isClaimed && (isAnothers || trace.laterClaims.contains(claim))
    let later: String = trace.laterClaims.map { $0 == claim ? "a later claim of that name" : "the claim " + $0 }
      .joined(separator: " and ")
    if !isForced, let erasure = Self.erasure(of: trace, nodes: nodes) {
      self = erasure
    } else if !isForced, !later.isEmpty {
      self = .reused("its volume \(volume.name) has since been used by \(later)")
    } else if isInUse {
      self = .blocked("its volume \(volume.name) is bound to the claim \(volume.claimKey ?? "") now")
    } else if exists, volume.isBeingDeleted {
      self = .blocked("its PersistentVolume \(volume.name) is still being deleted")
    } else if isForced {
      self = .kept("\(volume.name) again, as --bind-volume asks, with whatever that holds now.")
    } else if isAnothers {
      self = .blocked("its volume \(volume.name) is reserved for the claim \(volume.claimKey ?? "") now")
    } else if trace.hasGap, exists || volume.trashNode == nil {
      // A volume that was on its way to the trash is exempt: it reaches another claim only if somebody rescues it.
      self = .unknown("the archive lacks a time in which another claim may have had its volume \(volume.name)")
    } else {
      self = .kept(Self.assurance(trace, nodes: nodes))
    }
  }

  /// Nil unless the storage is known, or very likely, to be erased.
  static func erasure(of trace: VolumeTrace, nodes: [String: NodeView]) -> VolumeFate? {
    let (record, volume): (VolumeHistory.Record, VolumeView) = (trace.record, trace.record.newest)
    if record.exists { return nil }
    if let node = volume.trashNode, volume.hasDirectory(among: nodes) == false {
      return .erased(
        "its volume \(volume.name) was deleted, and is not in the trash of the node \(node)", isCertain: true)
    }
    guard let eraser = volume.eraser, !record.wasDropped else { return nil }
    return .erased(
      "its volume \(volume.name) was deleted with the reclaim policy Delete, which has \(eraser) erase it",
      isCertain: record.awaitsErasure && !trace.hasGap)
  }

  private static func assurance(_ trace: VolumeTrace, nodes: [String: NodeView]) -> String {
    let (volume, exists): (VolumeView, Bool) = (trace.record.newest, trace.record.exists)
    let again: String = volume.name + " again"
    if let node = volume.localNode, case let listed = volume.hasDirectory(among: nodes) {
      if trace.hasGap {
        return "\(again), but whether another claim has had it since can't be known: the archive lacks that time. "
          + "Before you apply this, check with 'martlet trash' on the node \(node) that it was this claim's last."
      }
      if listed == false || listed == nil && (!exists || nodes[node] == nil) {
        return "\(again), but whether the data is there is unknown: the node \(node) hasn't reported that it has it. "
          + "If that node is lost, remove the volume and the claim's volumeName from the manifests."
      }
      let wasOffered: Bool = !trace.isUntouched && (exists || volume.claim.isNull)
      if volume.trashNode != nil, trace.sharers.isEmpty, !wasOffered {
        return "\(again), with its data on the node \(node)"
          + (nodes[node]?.isReady == true ? "." : ", as that node last reported. It isn't ready now.")
      }
    }
    if let eraser = volume.eraser, exists {
      return "\(again), but whether the data is there is unknown: the reclaim policy Delete has \(eraser) erase it, "
        + "which may have begun. Apply this at once."
    }
    if !trace.sharers.isEmpty {
      return "\(again). It has shared that storage with \(trace.sharers.joined(separator: " and ")), "
        + "so the files may have changed."
    }
    guard exists, trace.isUntouched else {
      return "\(again). That PersistentVolume was \(exists ? "freed or made again" : "deleted"), but no other claim "
        + "has had it: the data is there unless somebody has removed it."
    }
    return volume.reclaimPolicy == "Retain"
      ? "its retained volume \(again), with its data."
      : "\(again), with its data: nothing carries out its reclaim policy \(volume.reclaimPolicy)."
  }
}

extension VolumeView {
  /// Whether the node of a local volume has its directory; nil if the Nodes don't show that.
  func hasDirectory(among nodes: [String: NodeView]) -> Bool? {
    // A node without an inventory may have yet to report, or be as a restore has brought it back.
    guard let node = localNode.flatMap({ nodes[$0] }), VolumeInventory(of: node) != nil else { return nil }
    // Times count seconds, so an inventory from the volume's own second may be older than the volume.
    var aged: Value = object
    if let creationTime { aged["metadata"]["creationTimestamp"] = Value(creationTime.adding(.seconds(1))) }
    let answer: Bool? = VolumeInventory.hasDirectory(of: VolumeView(aged), on: node)
    // A machine that has another node name now still has the directory.
    return answer == false && nodes.values.contains { VolumeInventory.hasDirectory(of: self, on: $0) == true }
      ? nil : answer
  }
}
