public import Primitives

// Linearizable reads without log entries. (Ongaro, 2014, section 6.4.)
//
//     follower             leader                        quorum
//        │ reads 1, 2, 3      │ own reads 7, 8               │
//        │ readRequest(b1) ──▶│                              │
//        │                    │ round 5 = {b1, 7, 8} at      │
//        │                    │ commit 90: heartbeat(5) ────▶│
//        │                    │◀──────── heartbeatResponse(5)│
//        │◀── readResponse    │ 7, 8 may read at 90          │
//        │    (b1, 90)        │                              │
//
// However many reads wait, they cost a round, and a follower's a message to the leader.
//
// Followers may commit by themselves what the leader promised them (``Message/Body/commitOnceDurable(_:)``), and answer
// clients before the leader hears of it. So a round's index is the highest promise, and it is answered when that is
// committed here, too.
//
// A follower's request is an echo itself. The follower had voted for no later leader when it asked, and this one has not
// until now; so if the two of them are a quorum, there was no later leader when the reads came, and nothing was
// committed that this one doesn't know. Among three members the leader answers at once.

extension RaftCore {
  /// Asks for a read index, answered in ``Ready/reads`` or ``Ready/failedReads``. Fails at once where
  /// no leader is known or ``Limits/waitingReads`` wait already.
  public mutating func requestRead(context: UInt64) {
    guard leader != nil, reads.count < settings.limits.waitingReads else {
      pending.failedReads.append(context)
      return
    }
    if role == .leader {
      reads.newestAt = ticks
      enqueueRead(ReadQueue.Request(origin: nil, context: context))
    } else {
      reads.count += 1
      reads.unsent.append(context)
    }
  }

  mutating func handleReadRequest(batch: UInt64, from follower: NodeID) {
    guard role == .leader, reads.count < settings.limits.waitingReads else {
      send(to: follower, .readResponse(batch: batch, index: nil))
      return
    }
    reads.newestAt = ticks
    let request = ReadQueue.Request(origin: follower, context: batch)
    if knowsAllCommitted, readIndex <= commit, tally(own: true, { $0.id == follower ? true : nil }) == .won {
      answer(request, at: commit)
    } else {
      enqueueRead(request)
    }
  }

  private mutating func enqueueRead(_ request: ReadQueue.Request) {
    reads.count += 1
    reads.waiting.append(request)
    needsFlush = true
  }

  /// Whether what earlier leaders committed is known to be committed: once an entry of the own term is.
  private var knowsAllCommitted: Bool {
    commit >= termStart
  }

  /// What may have been committed anywhere by now.
  private var readIndex: LogIndex {
    max(commit, highestPromise)
  }

  /// Begins a round for all reads that wait, if one may begin.
  mutating func startReadRound() {
    guard !reads.waiting.isEmpty, knowsAllCommitted,
      reads.rounds.count < settings.limits.readRoundsInFlight
    else { return }
    reads.lastRound &+= 1
    reads.rounds.append(ReadQueue.Round(number: reads.lastRound, index: readIndex, requests: reads.waiting))
    reads.waiting.removeAll()
    confirmReadRounds()
    guard !reads.rounds.isEmpty else { return }
    for position in peers.indices
    where peers[position].isVoter || peers[position].isOutgoingVoter {
      sendHeartbeat(at: position)
    }
  }

  /// Asks all other members for a sign of life, if this one leads.
  ///
  /// - Returns: the number under which ``peersThatAnswered(ping:)`` knows who has given one since.
  public mutating func pingPeers() -> UInt64 {
    reads.lastRound &+= 1
    if role == .leader { for position in peers.indices { sendHeartbeat(at: position) } }
    return reads.lastRound
  }

  public func peersThatAnswered(ping: UInt64) -> [NodeID] {
    peers.filter { $0.echoedRound >= ping }.map(\.id)
  }

  /// Answers the rounds that a quorum has echoed, once what was committed anywhere before them is committed here.
  mutating func confirmReadRounds() {
    guard !reads.rounds.isEmpty else { return }
    let confirmed = quorumValue(own: reads.lastRound) { $0.echoedRound }
    var done = 0
    while done < reads.rounds.count, reads.rounds[done].number <= confirmed,
      reads.rounds[done].index <= commit
    {
      let round = reads.rounds[done]
      reads.count -= round.requests.count
      for request in round.requests { answer(request, at: round.index) }
      done += 1
    }
    guard done > 0 else { return }
    reads.rounds.removeFirst(done)
    if !reads.waiting.isEmpty { needsFlush = true }
  }

  private mutating func answer(_ request: ReadQueue.Request, at index: LogIndex) {
    if let origin = request.origin {
      send(to: origin, .readResponse(batch: request.context, index: index))
    } else {
      pending.reads.append(ReadReady(context: request.context, index: index))
    }
  }

  // MARK: As a follower

  /// Sends the leader one request for all reads that came since the last one.
  mutating func forwardReads() {
    guard !reads.unsent.isEmpty, let leader, role == .follower else { return }
    reads.lastBatch &+= 1
    reads.forwarded.append(
      ReadQueue.Forwarded(batch: reads.lastBatch, contexts: reads.unsent, sentAt: ticks, commit: commit))
    reads.unsent.removeAll()
    send(to: leader, .readRequest(batch: reads.lastBatch))
  }

  mutating func handleReadResponse(batch: UInt64, index: LogIndex?) {
    guard let place = reads.forwarded.firstIndex(where: { $0.batch == batch }) else { return }
    let commitAtRequest: LogIndex = reads.forwarded[place].commit
    let contexts = reads.forwarded.remove(at: place).contexts
    reads.count -= contexts.count
    if let index, !isContradicted(byReadIndex: index, commitAtRequest: commitAtRequest) {
      for context in contexts { pending.reads.append(ReadReady(context: context, index: index)) }
    } else {
      pending.failedReads += contexts
    }
  }

  /// A request or its answer may have been lost: in the end the reads fail.
  mutating func expireForwardedReads() {
    var expired = 0
    while expired < reads.forwarded.count,
      ticks &- reads.forwarded[expired].sentAt >= UInt64(settings.forwardedReadTicks ?? settings.electionTicks)
    {
      reads.count -= reads.forwarded[expired].contexts.count
      pending.failedReads += reads.forwarded[expired].contexts
      expired += 1
    }
    if expired > 0 { reads.forwarded.removeFirst(expired) }
  }
}
