import EtcdWire
import HTTP2
import MVCC
import NIOCore
import Primitives
import Replica

/// Linearizable reads that one answer of the replica serves.
struct ReadGroup {
  /// Small, since hundreds wait at a time.
  struct Read {
    var connection: GRPCServerConnection
    var stream: StreamID
    fileprivate var count: UInt32
    /// Where the request is in the group's bytes.
    fileprivate var start: Int
    /// Whose it is: a place in `callers`, counted from one; zero for nobody's.
    fileprivate var caller: UInt32
    var method: EtcdMethod
  }
  /// Who asks, if anybody wanted to know when the request came, and by which credential.
  fileprivate struct Caller: Equatable {
    var identity: AuthCaller?
    var credential: UInt32
  }
  var reads: [Read] = []
  /// When the first of them came.
  private(set) var begun = Instant.origin
  private(set) var bytes: [UInt8] = []
  private var callers: [Caller] = []

  var isEmpty: Bool { reads.isEmpty }

  init() {}

  /// An empty group with room for what the last one had: a turn is much like the one before.
  init(after last: ReadGroup) {
    reads.reserveCapacity(min(last.reads.count, 256))
    bytes.reserveCapacity(min(last.bytes.count, 16 << 10))
  }

  mutating func append(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod,
    _ request: UnsafeRawBufferPointer, _ caller: AuthCaller?, credential: UInt32
  ) {
    var place: UInt32 = 0
    if caller != nil || credential != 0 {
      let one = Caller(identity: caller, credential: credential)
      if callers.last != one { callers.append(one) }
      place = UInt32(callers.count)
    }
    if reads.isEmpty { begun = connection.receivedAt }
    reads.append(
      Read(
        connection: connection, stream: stream, count: UInt32(request.count), start: bytes.count,
        caller: place, method: method))
    bytes.append(contentsOf: request)
  }

  fileprivate func caller(of read: Read) -> Caller {
    read.caller == 0 ? Caller(identity: nil, credential: 0) : callers[Int(read.caller) - 1]
  }
}

// The KV service: Range, Put, DeleteRange, Txn, Compact.

extension ServerLoop {
  func range(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ message: UnsafeRawBufferPointer
  ) {
    do throws(WireError) {
      let request = try RangeRequest(message)
      if let error = request.check() {
        fail(connection, stream, .range, error)
      } else if request.serializable {
        answer(
          request, connection, stream, from: currentView(for: connection), front.term, caller)
      } else {
        group.append(connection, stream, .range, message, caller, credential: credential)
        scheduleTurnEnd()
      }
    } catch {
      fail(connection, stream, .range, GRPCStatus(error))
    }
  }

  func put(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ message: UnsafeRawBufferPointer
  ) {
    do throws(WireError) {
      let request = try PutRequest(message)
      if let error = request.check() {
        fail(connection, stream, .put, error)
      } else if crossesQuota(message) {
        refuseForQuota(connection, stream, .put)
      } else {
        propose(.put, connection, stream, .put, message, request)
      }
    } catch {
      fail(connection, stream, .put, GRPCStatus(error))
    }
  }

  func deleteRange(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ message: UnsafeRawBufferPointer
  ) {
    do throws(WireError) {
      let request = try DeleteRangeRequest(message)
      if let error = request.check() {
        fail(connection, stream, .deleteRange, error)
      } else {
        propose(.deleteRange, connection, stream, .deleteRange, message, request)
      }
    } catch {
      fail(connection, stream, .deleteRange, GRPCStatus(error))
    }
  }

  func transaction(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ message: UnsafeRawBufferPointer
  ) {
    do throws(WireError) {
      let request = try TxnRequest(message)
      if let error = request.check(maximumOperations: settings.maxTxnOperations) {
        fail(connection, stream, .txn, error)
      } else if !StoreView.isReadOnly(request) {
        if crossesQuota(message), request.hasPuts {
          return refuseForQuota(connection, stream, .txn)
        }
        propose(.txn, connection, stream, .txn, message, request)
      } else if request.isSerializable {
        answer(
          request, connection, stream, from: currentView(for: connection), front.term, caller)
      } else {
        group.append(connection, stream, .txn, message, caller, credential: credential)
        scheduleTurnEnd()
      }
    } catch {
      fail(connection, stream, .txn, GRPCStatus(error))
    }
  }

  func compact(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ message: UnsafeRawBufferPointer
  ) {
    do throws(WireError) {
      let request = try CompactionRequest(message)
      propose(
        .compact, connection, stream, .compact, message, request,
        as: request.physical ? .physicalCompaction(Revision(request.revision)) : .command)
    } catch {
      fail(connection, stream, .compact, GRPCStatus(error))
    }
  }

  /// Adds a request to the turn's batch, in the form that goes to the log.
  @inline(__always)
  func propose(
    _ kind: CommandKind, _ connection: GRPCServerConnection, _ stream: StreamID,
    _ method: EtcdMethod, _ message: UnsafeRawBufferPointer, _ request: some WireMessage,
    as purpose: Purpose = .command
  ) {
    if isAuthOn {
      let canonical = request.hasUnknownFields ? request.encoded() : Array(message)
      canonical.withUnsafeBytes {
        proposeIdentified(kind, connection, stream, method, $0, as: purpose)
      }
      return
    }
    if request.hasUnknownFields {
      request.encoded().withUnsafeBytes { CommandBatch.append(kind, body: $0, to: &commands) }
    } else {
      CommandBatch.append(kind, body: message, to: &commands)
    }
    tokens.append(reserve(purpose, connection, stream, method))
    if commands.count >= EtcdServerLimits.batchBytes { submit() }
    scheduleTurnEnd()
  }

  // MARK: Compaction

  /// Answers a compaction, whose result is in `header`, when what it made unreadable is gone from this member.
  func awaitCompaction(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ revision: Revision,
    _ answer: [UInt8]
  ) {
    if front.status.physicallyCompacted >= revision {
      header = answer
      headerMoment = nil
      respond(connection, stream, .compact, [])
    } else if connection.isOpen(stream) {
      let bound = NIOLoopBound((self, connection), eventLoop: eventLoop)
      eventLoop.scheduleTask(in: .milliseconds(10)) {
        bound.value.0.awaitCompaction(bound.value.1, stream, revision, answer)
      }
    }
  }

  // MARK: The quota

  /// Whether the state would outgrow its quota by what a request brings.
  @inline(__always)
  private func crossesQuota(_ message: UnsafeRawBufferPointer) -> Bool {
    UInt64(message.count) >= front.quotaLeft
  }

  /// Refuses a write that the quota has no room for, once the cluster knows of it, as etcd does: who is refused finds the
  /// alarm.
  private func refuseForQuota(
    _ connection: GRPCServerConnection, _ stream: StreamID, _ method: EtcdMethod
  ) {
    if front.restrictions.contains(.noSpace) { return fail(connection, stream, method, EtcdError.noSpace) }
    refusals.append((connection, stream, method))
    guard refusals.count == 1 else { return }
    let command = ClusterCommand.setAlarm(
      Alarm(.noSpace, member: front.identity.member), isActive: true, isAutomatic: true)
    front.change(command, token: reserve(.quotaAlarm), sink: sink)
  }

  /// The alarm is raised, or can't be.
  func sendRefusals() {
    let refused = refusals
    refusals = []
    for call in refused where call.connection.isOpen(call.stream) {
      fail(call.connection, call.stream, call.method, EtcdError.noSpace)
    }
  }

  // MARK: Reads

  /// Asks for a view for the reads that wait, if it is time.
  func askForReads() {
    if group.isEmpty { return }
    let now = Self.now()
    switch readPace.decide(for: group.reads.count, at: now) {
    case .ask:
      let waiting = group
      group = ReadGroup(after: waiting)
      readPace.asked(for: waiting.reads.count, at: now)
      front.requestRead(token: reserve(.readGroup(waiting)), sink: sink)
    case .awaitAnswer: break
    case .wait(let due):
      if isReadTurnScheduled { return }
      isReadTurnScheduled = true
      let bound = NIOLoopBound(self, eventLoop: eventLoop)
      eventLoop.scheduleTask(deadline: .uptimeNanoseconds(due.nanoseconds)) {
        bound.value.isReadTurnScheduled = false
        bound.value.askForReads()
      }
    }
  }

  /// The last question for reads is settled: the next may follow, behind what the loop has to do in this turn.
  func readsAnswered() {
    readPace.answered()
    if !group.isEmpty { scheduleTurnEnd() }
  }

  /// Answers the reads of a group, all from one view.
  func answer(_ group: ReadGroup, from view: StoreView, _ term: Term) {
    finishTurnReads()
    defer { timeReads(since: group.begun, readSince: repliesCame) }
    group.bytes.withUnsafeBytes { bytes in
      for read in group.reads {
        guard read.connection.isOpen(read.stream) else { continue }
        let caller = group.caller(of: read)
        if view.isAuthEnabled, hasLoggedOut(caller, read.connection) {
          fail(read.connection, read.stream, read.method, EtcdError.invalidAuthToken)
          continue
        }
        let message = UnsafeRawBufferPointer(start: bytes.baseAddress.map { $0 + read.start }, count: Int(read.count))
        do throws(WireError) {
          // The bytes were checked when they came.
          switch read.method {
          case .range:
            answer(
              try RangeRequest(message), read.connection, read.stream, from: view, term,
              caller.identity)
          case .rangeStream:
            startRange(
              try RangeRequest(message), read.connection, read.stream, from: view, term,
              caller.identity)
          default:
            answer(
              try TxnRequest(message), read.connection, read.stream, from: view, term,
              caller.identity)
          }
        } catch {
          fail(read.connection, read.stream, read.method, GRPCStatus(error))
        }
      }
    }
  }

  /// Whether the view that answers a read has ended its caller's login, which was good when the read came.
  private func hasLoggedOut(_ caller: ReadGroup.Caller, _ connection: GRPCServerConnection) -> Bool {
    guard caller.credential != 0 else { return false }
    if case .invalid = identify(connection, caller.credential) { return true }
    return false
  }

  private func answer(
    _ request: RangeRequest, _ connection: GRPCServerConnection, _ stream: StreamID,
    from view: StoreView, _ term: Term, _ caller: AuthCaller?
  ) {
    do throws(ApplyError) {
      if view.isAuthEnabled { try view.authorize(request, caller) }
      body.removeAll(keepingCapacity: body.capacity <= 1 << 20)
      guard try view.range(request, into: &body, byteLimit: EtcdServerLimits.rangePartBytes) else {
        if connection.takesParts, request.canBeCut {
          return try startParts(request, connection, stream, from: view, term)
        }
        return answerInBackground(request, connection, stream, .range, from: view, term)
      }
      setHeader(view.revision, term)
      respond(connection, stream, .range, body)
      answeredReads.ranges &+= 1
    } catch {
      answeredReads.failedRanges &+= 1
      fail(connection, stream, .range, GRPCStatus(error))
    }
  }

  private func answer(
    _ request: TxnRequest, _ connection: GRPCServerConnection, _ stream: StreamID,
    from view: StoreView, _ term: Term, _ caller: AuthCaller?
  ) {
    do throws(ApplyError) {
      if view.isAuthEnabled { try view.authorize(request, caller) }
      body.removeAll(keepingCapacity: body.capacity <= 1 << 20)
      guard try view.transaction(request, into: &body, byteLimit: EtcdServerLimits.rangePartBytes) else {
        return answerInBackground(request, connection, stream, .txn, from: view, term)
      }
      setHeader(view.revision, term)
      respond(connection, stream, .txn, body)
      answeredReads.transactions &+= 1
    } catch {
      answeredReads.failedTransactions &+= 1
      fail(connection, stream, .txn, GRPCStatus(error))
    }
  }
}

extension RangeRequest {
  /// Whether the answer is records in the order of keys, all that there are up to the limit.
  fileprivate var canBeCut: Bool { !countOnly && sortTarget == .key && checkForStream() == nil }
}

extension TxnRequest {
  /// Whether a read-only transaction may be answered from this member's own state: every read in it says so.
  /// One that only compares says nothing of the kind, so it is linearizable.
  fileprivate var isSerializable: Bool {
    !(success.isEmpty && failure.isEmpty) && hasOnlySerializableReads
  }

  private var hasOnlySerializableReads: Bool {
    for list in [success, failure] {
      for operation in list {
        switch operation.request {
        case .range(let range) where range.serializable: continue
        case .txn(let inner) where inner.hasOnlySerializableReads: continue
        default: return false
        }
      }
    }
    return true
  }
}
