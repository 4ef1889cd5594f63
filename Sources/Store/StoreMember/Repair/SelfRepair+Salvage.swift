import Logging
import PeerTransport
import Persistence
import Primitives
import Replica

// A member goes on from its own files if their damage cost no data, or if they are a copy of a running member.

extension SelfRepair {
  /// Rebuilds the log, if that takes no decision of an operator. The caller holds the lock.
  ///
  /// - Returns: whether the member can start now.
  func salvage(_ remains: LogRemains, of origin: LogFingerprint.Origin, after damage: PersistenceError) async throws
    -> Bool
  {
    let hasPeers: Bool = !remains.isAlone && !configuration.forcesNewCluster
    // Each warning precedes the change, so that a crash can't suppress it.
    switch remains.verdict {
    case .incomplete: return false
    case .complete:
      guard hasPeers ? refusal == nil : configuration.replica.repairsItself else { return false }
      log.warning(
        "rebuilding the damaged log from this member's own files, which loses {loss}; check the disk: {error}",
        metadata: ["loss": "\(remains.loss)", "error": "\(damage)"])
    case .copied:
      // The original may have voted and acknowledged more than these files show, which only a barrier makes up for. To
      // vote without one is a risk that an operator has taken by putting a copy in place, so that must be certain.
      guard !hasPeers || origin == .copy else { return false }
      // The peers are asked only once, because they may all be such copies.
      if hasPeers, refusal == nil, await runningOriginal() == nil,
        let barrier = try? await barrier(from: peerURLs, isRepeated: false)
      {
        log.warning("the files look like a copy of a running member, so the running majority replaces them")
        try putAside(nil, as: .damaged, until: barrier)
        return true
      }
      log.warning(
        """
        the files look like a copy of a running member, and are used through entry {index}. Writes that were \
        acknowledged after that are lost, unless another member has them: the original had reached entry {written}
        """, metadata: ["index": "\(remains.lastIndex)", "written": "\(remains.writtenIndex)"])
    }
    let kept: String = try files.salvage(remains, isInDoubt: hasPeers && remains.verdict == .copied)
    if remains.verdict == .complete { try? history.record(damage) }
    log.info("rebuilt the log; its old segments are in {kept}", metadata: ["kept": "\(kept)"])
    return true
  }

  /// The other URL at which the files' member runs, if any. The copy then keeps its data, for `--force-new-cluster`.
  func runningOriginal() async -> String? {
    guard let standing = savedStanding,
      let url = ownMember(among: files.lastPosition?.members ?? [])?.formerURL(beside: configuration.ownPeerURLs)
    else { return nil }
    return await runsOriginal(of: standing, at: url) ? url : nil
  }

  /// This process isn't listening yet, so whoever answers in its name is another.
  func runsOriginal(of standing: MemberStanding, at url: String) async -> Bool {
    // A member of an earlier release shows no standing, but says where its log ends.
    async let end: LogReport? = PeerInquiry.logEnd(at: url, security: security)
    guard let other = await PeerInquiry.standing(at: url, showing: standing, security: security, timeout: .seconds(1))
    else { return await end?.identity == standing.identity }
    return other.identity == standing.identity && other.sharesHistory(with: standing)
  }
}
