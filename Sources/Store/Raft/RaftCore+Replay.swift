public import Primitives

extension RaftCore {
  /// Leaves the committed entries through `index` to the caller, which must read them from disk and apply them before
  /// the first event. Raft doesn't hand these entries out, and fetches them for followers with
  /// ``LogRead``. So ``StartState/entries`` may omit their payloads, except for membership entries.
  public mutating func replayFromDisk(through index: LogIndex) {
    invariant(index <= commit && handedOut == applied, "entries that aren't committed were to be replayed")
    handedOut = max(handedOut, index)
    log.trimTail(toBytes: -1, through: index)
  }
}
