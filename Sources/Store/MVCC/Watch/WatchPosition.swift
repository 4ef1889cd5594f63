import Primitives

/// How far a watcher has come, whichever way its events take: every event before `next` was sent, or is unwanted.
///
/// A watcher may start in the future, or at a member that has yet to apply what its client knows already. It stands at
/// the writer then like any other, and its position keeps from it what happens before its start. (etcd#15271)
@frozen public struct WatchPosition: Hashable, Sendable {
  @usableFromInline var reached: Revision
  /// The first revision that is to come.
  @inlinable public var next: Revision { reached }

  @inlinable public init(next: Revision) { reached = next }

  /// Everything before a revision was sent, or is unwanted. Positions never go back.
  @inlinable public mutating func advance(to revision: Revision) { reached = max(reached, revision) }

  /// Where the first events of a run stand that the watcher is to get; the number of parts if none are. O(parts).
  public func firstPart(in run: EventRun) -> Int {
    run.parts.firstIndex { $0.revision >= next } ?? run.parts.count
  }

  /// Whether the watcher may be told that it has seen everything up to a revision.
  ///
  /// Not before it has come to its start: a client that went on from there would be told what it didn't ask for.
  /// (etcd#20221)
  public func hasReached(_ revision: Revision) -> Bool {
    next <= revision.next
  }
}
