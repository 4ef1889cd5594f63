public import Primitives

extension RaftCore {
  /// Leaves the committed entries through `index` to the caller, who reads them from disk and applies them before the first
  /// event. They are not handed out, and followers get them by ``LogRead``: ``StartState/entries`` need not have their
  /// payloads, but for those of memberships.
  public mutating func replayFromDisk(through index: LogIndex) {
    invariant(index <= commit && handedOut == applied, "entries that aren't committed were to be replayed")
    handedOut = max(handedOut, index)
    log.trimTail(toBytes: -1, through: index)
  }
}
