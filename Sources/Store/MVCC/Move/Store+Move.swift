import EtcdWire
import Primitives

// Applies the commands of a move. Like all commands, they handle any input: whatever the log contains, the resulting
// state can be written to a snapshot.

extension Store {
  /// Gives a restored store the move that its snapshot had.
  public func restoreMove(_ state: MoveState) { move = state }

  /// Applies a `move` command, and refuses every other one.
  func performMove(_ command: Command, _ term: Term) throws(ApplyError) -> CommandResult.Body {
    guard command.kind == .move else { throw .unsupportedCommand }
    var extra = ByteReader(command.extra)
    guard let onlyTerm = try? extra.read(UInt64.self), let step = try? MoveCommand(command.body) else {
      throw .malformedRequest
    }
    // Reject a command from an earlier term: that leader's reads from etcd may be older than the data that the current
    // leader has copied.
    guard onlyTerm == 0 || onlyTerm == term.rawValue, accept(step) else { throw .unsupportedCommand }
    // Mix the command into the state hash as a single `.put`, since its bytes determine all its effects.
    mix(.put, UInt64(CRC32C.checksum(command.body)))
    return .empty
  }

  /// - Returns: false, with nothing changed, if the state is not the one that the command expects.
  private func accept(_ command: MoveCommand) -> Bool {
    guard let state = move else {
      guard case .begin(let source, let id) = command, root.isPristine(auth) else { return false }
      move = MoveState(source: source, id: id)
      return true
    }
    switch (command, state.phase) {
    case (.changes(let changes), .following), (.changes(let changes), .confirming):
      guard changes.after == root.revision, changes.through > changes.after else { return false }
      if let problem = copy(changes) { move?.endAttempt(entering: .failed, because: problem) }
    case (.changes(let changes), .committed) where changes.through > root.revision:
      move?.endAttempt(entering: .failed, because: "etcd took writes after the cut-over: its alarm was disarmed")
    case (.compact(let revision), .following), (.compact(let revision), .confirming):
      return (try? compact(revision)) != nil
    case (.leases(let leases, let dropped), .following), (.leases(let leases, let dropped), .confirming):
      for lease in leases where lease.id != 0 { set(lease) }
      for id in dropped where root.lease(id)?.keys.isEmpty == true { try? revoke(id) }
    case (.auth(let state), .following), (.auth(let state), .confirming):
      auth = state
    case (.acknowledge(state.phase, state.attempt, let member), _) where isMoving:
      if !state.acknowledged.contains(member) { move?.acknowledged.append(member) }
    case (.confirm(state.attempt), .following):
      move?.enter(.confirming)
    case (.commit(state.attempt, root.revision), .confirming):
      move?.enter(.committed)
    case (.finish, .committed):
      move?.enter(.done)
      move?.parts = []
    case (.abort(state.attempt, let reason), .following), (.abort(state.attempt, let reason), .confirming):
      move?.endAttempt(entering: .following, because: reason)
    case (.part(let id, let number, let isLast, let bytes), _) where isMoving:
      return acceptPart(id: id, number: Int(number), isLast: isLast, bytes, state)
    default:
      return false
    }
    return true
  }

  private func acceptPart(id: UInt64, number: Int, isLast: Bool, _ bytes: [UInt8], _ state: MoveState) -> Bool {
    guard number == 0 || (id == state.partsID && number == state.parts.count), number < MoveCommand.mostParts,
      bytes.count <= MoveCommand.partBytes
    else { return false }
    let parts = (number == 0 ? [] : state.parts) + [bytes]
    if isLast {
      guard let whole = Array(parts.joined()).withUnsafeBytes({ try? MoveCommand($0) }) else { return false }
      // Parts don't nest: that bounds the recursion.
      if case .part = whole { return false }
      guard accept(whole) else { return false }
    }
    move?.parts = isLast ? [] : parts
    move?.partsID = id
    return true
  }

  // MARK: Keys

  /// Writes etcd's records as they are.
  ///
  /// - Returns: why a record can't follow from the store's state; the records before it stay.
  private func copy(_ changes: MoveCommand.Changes) -> String? {
    var problem: String?
    changes.records.withUnsafeBytes { records in
      var reader = ByteReader(records)
      while problem == nil, !reader.isAtEnd {
        guard let revision = try? reader.read(Int64.self), let isDeletion = try? reader.read(UInt8.self) != 0,
          let record = try? KeyValue(reader.readLengthPrefixed()), !record.key.isEmpty
        else {
          problem = "a record of etcd after revision \(root.revision) can't be read"
          return
        }
        let isInOrder =
          revision > changes.after && revision >= root.revision && revision <= changes.through
          && (changes.isCompacted || revision - 1 <= root.revision)
        if isInOrder, copy(record, at: revision, isDeletion: isDeletion, isCompacted: changes.isCompacted) {
          root.revision = revision
        } else {
          problem = "etcd's revision \(revision) doesn't follow from this store's revision \(root.revision)"
        }
      }
    }
    if changes.isCompacted {
      root.revision = changes.through
      try? compact(changes.through)
    }
    return problem ?? (root.revision == changes.through ? nil : "etcd's revision \(changes.through) has no records")
  }

  /// - Returns: whether the record matches the one that the same write would have produced in this store.
  private func copy(_ record: KeyValue, at revision: Int64, isDeletion: Bool, isCompacted: Bool) -> Bool {
    let previous = root.liveRecord(record.key)
    if isDeletion {
      if previous != nil { restoreTombstone(record.key, modRevision: revision) }
      return previous != nil || isCompacted
    }
    guard record.modRevision == revision, record.version > 0, (1...revision).contains(record.createRevision) else {
      return false
    }
    // In compacted history the versions in between are gone, except within one revision.
    if !isCompacted || previous?.modRevision == revision {
      let numbers = previous?.numbers ?? Record.Numbers(createRevision: revision)
      guard record.createRevision == numbers.createRevision, record.version - 1 == numbers.version else { return false }
    }
    // Watch events carry only a lease's ID, so create a placeholder. A later `leases` command sets the TTL.
    if record.lease != 0, root.lease(record.lease) == nil { restoreLease(id: record.lease, granted: 1, remaining: 1) }
    restoreRecord(record, isEvent: true)
    return true
  }

  // MARK: Leases

  private func set(_ lease: MoveCommand.Lease) {
    let granted = min(max(lease.grantedSeconds, 1), Limits.maximumLeaseSeconds)
    let remaining = min(max(lease.remainingSeconds, 0), granted)
    var (cursor, exists) = root.leases.descend(to: TreeKey(word: LeaseEntry.word(of: lease.id)))
    guard exists, let element = cursor.element else {
      return restoreLease(id: lease.id, granted: granted, remaining: remaining)
    }
    let old = LeaseEntry(address: element)
    let new = arena.makeLease(id: lease.id, granted: granted, remaining: remaining)
    new.keys = old.keys
    root.leases.replace(at: &cursor, with: new.address, arena)
    arena.retire(old)
  }
}
