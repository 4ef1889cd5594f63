import EtcdWire
import Primitives

// Changes of keys. Each comes in two steps: what could fail is checked against the unchanged state,
// then the change is made with the revision that the transaction will take.

extension Store {
  // MARK: Commands

  /// A put as a transaction of its own.
  ///
  /// - Returns: the record that was superseded; it is valid until the next maintenance.
  func put(_ request: PutRequest) throws(ApplyError) -> Record? {
    if request.key.isEmpty { throw .emptyKey }
    if request.lease != 0, root.lease(request.lease) == nil { throw .leaseNotFound }
    if request.ignoresValue || request.ignoresLease, root.liveRecord(request.key) == nil {
      throw .keyNotFound
    }
    let previous = try put(request, at: root.revision &+ 1)
    root.revision &+= 1
    return previous
  }

  /// A transaction. Its response is appended to `output`, without header, if wanted.
  func transaction(
    _ request: TxnRequest, _ wantsResults: Bool, _ output: inout [UInt8]
  ) throws(ApplyError) {
    var path = BranchPath()
    try root.chooseBranches(request, into: &path, readsFiles: true)
    try root.check(request, &path)
    var changes = TransactionChanges(revision: root.revision &+ 1)
    let before = counts.puts &+ counts.deletions
    try run(request, &path, &changes, wantsResults, &output)
    if counts.puts &+ counts.deletions &- before > 1 { counts.transactions &+= 1 }
    if changes.any { root.revision = changes.revision }
  }

  // MARK: Transactions

  private struct TransactionChanges {
    /// The revision of everything that the transaction changes.
    var revision: Int64
    var any = false
    /// What a read within the transaction reports as the newest revision.
    var current: Int64 { any ? revision : revision &- 1 }
  }

  /// Runs the operations of the chosen branches. Nothing of this fails: `Root.check` saw to it.
  private func run(
    _ txn: TxnRequest, _ path: inout BranchPath, _ changes: inout TransactionChanges,
    _ wantsResults: Bool, _ output: inout [UInt8]
  ) throws(ApplyError) {
    let isSuccess = path.take()
    if wantsResults { TxnResponse.append(succeeded: isSuccess, to: &output) }
    for operation in txn.branch(isSuccess) {
      if wantsResults {
        try runAndRespond(operation, &path, &changes, &output)
      } else {
        try runSilently(operation, &path, &changes, &output)
      }
    }
  }

  /// Runs one operation and appends its response.
  @inline(__always)
  private func runAndRespond(
    _ operation: RequestOp, _ path: inout BranchPath, _ changes: inout TransactionChanges, _ output: inout [UInt8]
  ) throws(ApplyError) {
    let response = beginMessage(field: TxnResponse.responsesField, in: &output)
    switch operation.request {
    case .range(let request):
      let content = beginMessage(field: ResponseOp.Field.range, in: &output)
      output.appendRevisionHeader(changes.current)
      try appendRange(request, current: changes.current, to: &output)
      end(content, in: &output)
    case .put(let request):
      let previous = try put(request, at: changes.revision)
      changes.any = true
      let content = beginMessage(field: ResponseOp.Field.put, in: &output)
      output.appendRevisionHeader(changes.revision)
      if request.wantsPrevious, let previous { try appendPrevious(ofPut: previous, to: &output) }
      end(content, in: &output)
    case .deleteRange(let request):
      let deleted = deleteRange(request.range, at: changes.revision, wantsPrevious: request.wantsPrevious)
      if !deleted.isEmpty { changes.any = true }
      let content = beginMessage(field: ResponseOp.Field.deleteRange, in: &output)
      output.appendRevisionHeader(changes.current)
      try appendDeleteRange(deleted, to: &output)
      end(content, in: &output)
    case .txn(let nested):
      let content = beginMessage(field: ResponseOp.Field.txn, in: &output)
      // A nested transaction's header is there and empty, as in etcd.
      output.append(field: 1, encoded: .none)
      try run(nested, &path, &changes, true, &output)
      end(content, in: &output)
    case .none:
      break
    }
    end(response, in: &output)
  }

  /// Runs one operation on a member that has nobody to answer.
  private func runSilently(
    _ operation: RequestOp, _ path: inout BranchPath, _ changes: inout TransactionChanges,
    _ output: inout [UInt8]
  ) throws(ApplyError) {
    switch operation.request {
    case .put(let request):
      _ = try put(request, at: changes.revision)
      changes.any = true
    case .deleteRange(let request):
      if !deleteRange(request.range, at: changes.revision, wantsPrevious: false).isEmpty { changes.any = true }
    case .txn(let nested): try run(nested, &path, &changes, false, &output)
    case .range, .none: break
    }
  }

  // MARK: Changes

  /// Puts a key. Everything that could fail has been checked.
  ///
  /// - Returns: the record that was superseded.
  private func put(_ request: PutRequest, at revision: Int64) throws(ApplyError) -> Record? {
    guard request.ignoresValue, let previous = root.liveRecord(request.key) else {
      return put(request, value: request.ignoresValue ? .none : request.value, at: revision)
    }
    return try root.loadValue(of: previous).withUnsafeBytes { put(request, value: $0, at: revision) }
  }

  private func put(_ request: PutRequest, value: UnsafeRawBufferPointer, at revision: Int64) -> Record? {
    counts.puts &+= 1
    let key = TreeKey(request.key)
    var (cursor, exists) = root.live.descend(to: key)
    let previous = exists ? cursor.record : nil
    let numbers = previous?.numbers ?? Record.Numbers(createRevision: revision)
    // Wraps after 2^63 puts.
    let version = numbers.version &+ 1
    counts.putBytes &+= UInt64(request.key.count &+ value.count)
    let lease = request.ignoresLease ? numbers.lease : request.lease
    let whole = Record.make(
      key: request.key, createRevision: numbers.createRevision, modRevision: revision,
      version: version, lease: lease, value: value,
      links: previous.flatMap { supersede($0, at: revision, version: version) })
    mix(.put, whole)
    let record = arena.place(whole)
    makeLive(record, lease: lease, &cursor, previous, numbers)
    appendEvent(record)
    return previous
  }

  /// Makes a record its key's live one, in place of the one before.
  ///
  /// - Parameter cursor: where the key stands or is to stand.
  @inline(__always)
  func makeLive(
    _ record: Record, lease: Int64, _ cursor: inout TreeCursor, _ previous: Record?, _ numbers: Record.Numbers
  ) {
    if let previous {
      root.live.replace(at: &cursor, with: record.address, arena)
      if numbers.lease != 0 && numbers.lease != lease { detach(previous, from: numbers.lease) }
    } else {
      root.live.insert(at: &cursor, record.address, key: TreeKey(record.key), arena)
    }
    if lease != 0 { attach(record, to: lease) }
  }

  func appendEvent(_ record: Record) {
    root.events.append(record.address, word: UInt64(bitPattern: record.modRevision), arena)
  }

  /// Takes note that a live record is superseded.
  ///
  /// - Parameters:
  ///   - revision: the new record's.
  ///   - version: the new record's.
  /// - Returns: what the new record has of older versions.
  func supersede(_ record: Record, at revision: Int64, version: Int64) -> Record.Links? {
    if record.modRevision == revision {
      record.markTransient()
      eviction.transientRevision = revision
      return record.links
    }
    return record.linksOfSuccessor(version: version, compactRevision: root.compactRevision)
  }
}
