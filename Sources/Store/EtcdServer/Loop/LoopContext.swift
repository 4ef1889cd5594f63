import NIOCore

/// The parts that the services of one event loop share. A service keeps the ones that it uses.
///
/// All of them, like the services, are used on that event loop only.
struct LoopContext {
  let eventLoop: any EventLoop
  let settings: EtcdServerSettings
  /// The member's published view and status.
  let front: any ReplicaFront
  /// Where the replica sends its replies.
  let sink: LoopSink
  /// Answers calls, and counts them.
  let responder: Responder
  /// Keeps responses within the memory for clients.
  let pacer: SendPacer
  /// Batches the work of one event-loop tick.
  let tick: EventLoopTick
  /// Writes through the Raft log.
  let proposals: ProposalBatcher
  /// Asks the replica for anything else, such as a linearizable view.
  let replica: ReplicaRequests
  /// Finds out who makes a call.
  let authenticator: Authenticator
  /// Runs long work in steps.
  let longWork: LongWork
  /// Runs long work that has no steps on another thread.
  let backgroundJobs: BackgroundJobs

  init(eventLoop: any EventLoop, front: any ReplicaFront, settings: EtcdServerSettings, memory: ClientMemory) {
    self.eventLoop = eventLoop
    self.settings = settings
    self.front = front
    sink = LoopSink(eventLoop: eventLoop)
    tick = EventLoopTick(eventLoop: eventLoop)
    responder = Responder(tick: tick, identity: front.identity, timesCalls: settings.timesCalls)
    responder.metrics.requestTimes.slowReads = settings.slowReads
    pacer = SendPacer(eventLoop: eventLoop, memory: memory)
    proposals = ProposalBatcher(front: front, sink: sink, responder: responder, tick: tick)
    replica = ReplicaRequests(
      eventLoop: eventLoop, front: front, sink: sink, responder: responder, electionTimeout: settings.electionTimeout)
    authenticator = Authenticator(front: front, settings: settings, responder: responder, replica: replica)
    longWork = LongWork(eventLoop: eventLoop)
    backgroundJobs = BackgroundJobs(eventLoop: eventLoop)
  }
}
