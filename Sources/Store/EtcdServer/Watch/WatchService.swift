import EtcdWire
import HTTP2
import MVCC
import NIOCore
import Primitives
import Replica

/// The Watch service: the watch streams of one event loop, and the state of their watchers.
///
/// A watcher is either live or behind. A *live* watcher is registered with the writer and gets the events of each
/// applied batch, encoded once for all watchers (`LiveWatches`). A watcher that is *behind* reads history from a
/// published view on its own event loop, in bounded steps. At the view's end it asks the writer to register it; if the
/// writer has moved on, the reply is a newer view. So a watcher's history, however long, costs the writer nothing.
///
///     create ──▶ asking ──▶ live ──(client too slow)──▶ waitingForClient
///                  ▲ │                                       │ queue sent
///                  │ └─(behind)─▶ catchingUp ◀───────────────┘
///                  └───────────────────┘ end of the view
///
/// `Watch.next` alone says where a watcher is: every earlier event was sent or is unwanted. The API's guarantees follow:
/// - *ordered*: both sources deliver in order, and a watcher uses one at a time.
/// - *unique*: events before `next` are dropped.
/// - *reliable*: the reply `watching(after:)` joins the two sources without a gap.
/// - *atomic*: responses are cut between revisions, or marked as fragments if the client allows it (`WatchSender`).
final class WatchService {
  /// What the writer was asked for.
  private enum Request {
    case registration(Watch)
    /// The revision for a client's progress request.
    case streamProgress(WatchStream)
    /// The revision for the periodic progress notifications.
    case periodicProgress
  }

  private enum Step {
    case catchUp(Watch, StoreView)
    /// For the first of the stream's paused watchers.
    case resume(WatchStream)
  }

  private let front: any ReplicaFront
  private let sink: LoopSink
  private let responder: Responder
  private let pacer: SendPacer
  private let replica: ReplicaRequests
  private let authenticator: Authenticator
  private let longWork: LongWork
  private let fileReads: FileReads
  private let sender: WatchSender
  private let progressInterval: Duration

  private var streams: [StreamKey: WatchStream] = [:]
  /// The watchers of all streams that have not ended.
  private var watcherCount = 0
  private let live: LiveWatches
  private var pending = PendingReplies<Request>(for: .watches)
  /// Watchers that wait to read a step of history. Together they take one place in `longWork`.
  private var catchUpQueue = CircularBuffer<Step>()
  /// Steps that are reading value files.
  private var fileSteps: Int = 0
  private var isCatchUpScheduled = false
  private var lastStep: LastHistoryStep = LastHistoryStep()
  private var nextProgressNotification = Instant.origin

  init(_ context: LoopContext) {
    front = context.front
    sink = context.sink
    responder = context.responder
    pacer = context.pacer
    replica = context.replica
    authenticator = context.authenticator
    longWork = context.longWork
    fileReads = FileReads(eventLoop: context.eventLoop)
    progressInterval = context.settings.watchProgressInterval
    sender = WatchSender(context)
    live = LiveWatches(context, sender: sender)
  }

  func report(to metrics: inout LoopMetrics) {
    metrics.watchStreams = streams.count
    metrics.watchers = watcherCount
    metrics.slowWatchers = watcherCount - live.count
  }

  // MARK: Streams

  func addStream(_ call: Call) {
    let stream = WatchStream(call, credential: authenticator.holdCredential(of: call))
    streams[call.key] = stream
    holdUntilLoginIsKnown(stream)
  }

  /// The call has ended, and all its watchers end with it.
  func removeStream(_ call: Call) {
    guard let stream = streams.removeValue(forKey: call.key) else { return }
    for watch in stream.watches { end(watch) }
    stream.watches.removeAll()
    stream.paused.removeAll()
  }

  func failStreams(_ status: GRPCStatus) {
    for stream in streams.values { responder.fail(stream.call, status) }
  }

  func received(_ message: UnsafeRawBufferPointer, on call: Call) {
    guard let stream = streams[call.key] else { return }
    if let heldCount = stream.held?.count {
      guard heldCount < EtcdServerLimits.heldMessages else { return responder.fail(call, EtcdError.tooManyRequests) }
      stream.held?.append(Array(message))
      return
    }
    do throws(WireError) {
      switch try EtcdWire.WatchRequest(message).request {
      case .none: break
      case .create(let request): create(request, on: stream)
      case .cancel(let id): cancel(id, on: stream)
      case .progress:
        // As in etcd, a stream without watchers gets no response.
        stream.wantsStreamProgress = !stream.watches.isEmpty
        requestProgress(stream)
      }
    } catch {
      responder.fail(call, GRPCStatus(error))
    }
  }

  /// The client has read what was sent to it, so the stream's paused watchers go on.
  func writable(_ call: Call) {
    guard let stream = streams[call.key] else { return }
    stream.mayResume = true
    resumeLater(stream)
  }

  /// One watcher at a time, since there may be room for few of thousands.
  private func resumeLater(_ stream: WatchStream) {
    guard stream.mayResume, !stream.isResumeQueued, !stream.paused.isEmpty else { return }
    stream.isResumeQueued = true
    catchUpQueue.append(.resume(stream))
    scheduleCatchUp()
  }

  private func resume(_ stream: WatchStream) {
    stream.isResumeQueued = false
    // Without room the watcher keeps its place at the front.
    guard sender.room(on: stream) > 0 else { return pacer.wait(stream.call) }
    if let watch = stream.paused.popFirst(), !watch.isEnded { catchUp(watch, in: front.view) }
    resumeLater(stream)
  }

  /// Holds back a stream's requests if its token is newer than this member's state: see `Authenticator`.
  private func holdUntilLoginIsKnown(_ stream: WatchStream) {
    guard stream.credential != 0, front.isAuthEnabled,
      case .unknownYet = authenticator.identify(stream.call.connection, stream.credential)
    else { return }
    stream.held = []
    replica.request(front.requestRead) { [unowned self] _ in
      for message in stream.held.take() ?? [] { message.withUnsafeBytes { received($0, on: stream.call) } }
    }
  }

  // MARK: Creating and cancelling

  private func create(_ request: WatchCreateRequest, on stream: WatchStream) {
    if let reason = refusal(of: request, on: stream) { return sender.sendRefusal(reason, to: stream) }
    let watch = Watch(stream, id: request.watchID != 0 ? request.watchID : stream.takeFreeID(), request)
    stream.watches.insert(watch)
    watcherCount += 1
    // Respond before the next request is read. A refusal has no watch id, so clients match responses by their order.
    let view = front.view
    var response = WatchResponse()
    response.watchID = watch.id
    response.created = true
    sender.send(response, to: stream, view.revision)
    if watch.next == .zero { watch.position.advance(to: view.revision.next) }
    start(watch, in: view)
  }

  /// Answers a create request that never reached this service.
  func refuseCreation(on call: Call, _ status: GRPCStatus) {
    if let stream = streams[call.key] { sender.sendRefusal(status.goErrorText, to: stream) }
  }

  /// The `cancel_reason` for a watcher that can't be created; nil if it can.
  private func refusal(of request: WatchCreateRequest, on stream: WatchStream) -> String? {
    if front.isAuthEnabled, let status = authorizationFailure(of: request, on: stream) { return status.goErrorText }
    if front.restrictions.contains(.disputed) { return RestrictionCheck.disputed.message }
    if request.startRevision < 0 { return EtcdError.compacted.text }
    let range = request.range
    if !range.isSingleKey, !range.isUnbounded, !range.key.precedes(range.rangeEnd) {
      return "mvcc: watcher range is empty"
    }
    if stream.watches.count >= EtcdServerLimits.watchersPerStream { return EtcdError.tooManyRequests.text }
    if request.watchID != 0, stream.isTaken(request.watchID) {
      return "mvcc: duplicate watch ID provided on the WatchStream"
    }
    return nil
  }

  private func authorizationFailure(of request: WatchCreateRequest, on stream: WatchStream) -> GRPCStatus? {
    switch authenticator.identify(stream.call.connection, stream.credential) {
    case .invalid, .unknownYet: return GRPCStatus(EtcdError.invalidAuthToken)
    case .nobody: return GRPCStatus(EtcdError.userEmpty)
    case .user(let user):
      let key: [UInt8] = request.key.isEmpty ? [0] : Array(request.key)
      return key.withUnsafeBytes { key -> GRPCStatus? in
        do throws(ApplyError) {
          try front.view.authorizeReading(KeyRange(key: key, rangeEnd: request.rangeEnd), user)
          return nil
        } catch {
          return GRPCStatus(error)
        }
      }
    }
  }

  private func cancel(_ id: Int64, on stream: WatchStream) {
    if let watch = stream.watches.remove(id) { end(watch) } else if !stream.forgetCompacted(id) { return }
    sender.sendCancellation(of: id, to: stream)
    requestProgress(stream)
  }

  private func cancelCompacted(_ watch: Watch, _ revision: Revision) {
    sender.sendCancellation(of: watch.id, to: watch.stream, compactRevision: max(revision.rawValue, 1))
    watch.stream.watches.remove(watch.id)
    watch.stream.rememberCompacted(watch.id)
    end(watch)
    requestProgress(watch.stream)
  }

  private func cancelTooLarge(_ watch: Watch) {
    let reason = "etcdserver: the events of one revision are too large for this member's memory"
    sender.sendCancellation(of: watch.id, to: watch.stream, reason: reason)
    watch.stream.watches.remove(watch.id)
    end(watch)
    requestProgress(watch.stream)
  }

  private func cancelFailed(_ watch: Watch, _ error: ReplicaError) {
    sender.sendCancellation(of: watch.id, to: watch.stream, reason: GRPCStatus(error).message)
    watch.stream.watches.remove(watch.id)
    end(watch)
  }

  private func end(_ watch: Watch) {
    if watch.isEnded { return }
    live.remove(watch, as: .ended)
    watcherCount -= 1
  }

  // MARK: Registering with the writer

  /// Begins at `watch.next`, with history if `view` holds that revision.
  private func start(_ watch: Watch, in view: StoreView) {
    if watch.next <= view.revision { catchUpLater(watch, in: view) } else { register(watch) }
  }

  private func register(_ watch: Watch) {
    if watch.isEnded { return }
    watch.state = .asking
    let request = Replica.WatchRequest(
      range: watch.range, startRevision: watch.next, filter: watch.filter, wantsPrevious: watch.wantsPrevious)
    front.watch(request, token: pending.add(.registration(watch)), sink: sink)
  }

  func received(_ reply: Reply) {
    switch reply.outcome {
    case .events(let deliveries):
      for delivery in deliveries { live.deliver(delivery) }
    case .watchesInterrupted(let revision, let view):
      // The writer dropped its watchers: the leader's snapshot replaced the state, or a batch's events are too large.
      for watch in live.takeAll() {
        watch.position.advance(to: revision.next)
        catchUpLater(watch, in: view)
      }
    default:
      switch pending.take(reply.token) {
      case .registration(let watch): registered(watch, reply.outcome)
      case .streamProgress(let stream):
        stream.isProgressAsked = false
        if case .progress(let revision) = reply.outcome { sendProgress(revision, to: stream) }
      case .periodicProgress:
        if case .progress(let revision) = reply.outcome { notifyProgress(revision) }
      case nil: break
      }
    }
  }

  private func registered(_ watch: Watch, _ outcome: Reply.Outcome) {
    if watch.isEnded {
      if case .watching(let id, _) = outcome { front.cancelWatch(id) }
      return
    }
    switch outcome {
    case .watching(let id, let after):
      watch.position.advance(to: after.next)
      live.insert(watch, id: id)
      requestProgress(watch.stream)
    // Only the events since the request are missing. If it queued behind others, the watcher would be late every time.
    case .watchBehind(let view): catchUp(watch, in: view)
    case .watchCompacted(let revision): cancelCompacted(watch, revision)
    case .failed(let error): cancelFailed(watch, error)
    default: break
    }
  }

  // MARK: Catching up

  /// Sends one step of the history that `view` holds from `watch.next` on.
  private func catchUp(_ watch: Watch, in view: StoreView) {
    watch.state = .catchingUp
    guard watch.next <= view.revision else { return register(watch) }
    let room = sender.room(on: watch.stream)
    if room == 0 { return live.pause(watch) }
    let step = HistoryStep(watch, in: view, byteLimit: min(room, EtcdServerLimits.catchUpBytes))
    if view.isLarge(watch.next, wantsPrevious: watch.wantsPrevious) {
      // Its events may take all the memory that a response may have, so no other step starts meanwhile.
      guard fileSteps < EtcdServerLimits.catchUpFileSteps else { return catchUpLater(watch, in: view) }
      return catchUpFromFiles(watch, step, weight: EtcdServerLimits.catchUpFileSteps)
    }
    do throws(ApplyError) {
      send(try lastStep.read(step), to: watch, in: view)
    } catch {
      switch error {
      case .valueUnavailable: return catchUpFromFiles(watch, step)
      case .responseTooLarge: return cancelTooLarge(watch)
      default: return cancelCompacted(watch, view.compactRevision)
      }
    }
  }

  private func send(_ history: EventRun, to watch: Watch, in view: StoreView) {
    if sender.send(history, to: watch, view.revision) { start(watch, in: view) } else { live.pause(watch) }
  }

  /// The same step on another thread. The watcher stays `catchingUp`, so nothing else moves it meanwhile.
  private func catchUpFromFiles(_ watch: Watch, _ step: HistoryStep, weight: Int = 1) {
    fileSteps += weight
    fileReads.run {
      try step.read(readsFiles: true)
    } done: { [self] result in
      fileSteps -= weight
      scheduleCatchUp()
      if watch.isEnded { return }
      if case .failure(ApplyError.responseTooLarge) = result { return cancelTooLarge(watch) }
      // The member is about to stop, or loads a snapshot. Clients go on at another one.
      guard let run = try? result.get() else { return responder.fail(watch.stream.call, GRPCStatus(.valueUnavailable)) }
      send(run, to: watch, in: step.view)
    }
  }

  private func catchUpLater(_ watch: Watch, in view: StoreView) {
    // Sending the response to a create request may have ended the stream.
    if watch.isEnded { return }
    watch.state = .catchingUp
    catchUpQueue.append(.catchUp(watch, view))
    scheduleCatchUp()
  }

  /// Runs the watchers' steps one by one, alternating with other long work. Thousands of watchers return at once after
  /// a restart, and a large range must not wait for all of them.
  private func scheduleCatchUp() {
    if isCatchUpScheduled || catchUpQueue.isEmpty || fileSteps >= EtcdServerLimits.catchUpFileSteps { return }
    isCatchUpScheduled = true
    longWork.enqueue { [self] in
      isCatchUpScheduled = false
      switch catchUpQueue.popFirst() {
      case .catchUp(let watch, let view) where !watch.isEnded:
        // It may have waited long. The newest view saves it another round, unless its history was compacted meanwhile.
        let newest = front.view
        catchUp(watch, in: newest.compactRevision < watch.next ? newest : view)
      case .resume(let stream): resume(stream)
      default: break
      }
      scheduleCatchUp()
    }
  }

  // MARK: Progress

  /// Asks the writer for its revision once all watchers of the stream are live. Only then does the reply come after
  /// every event up to that revision.
  private func requestProgress(_ stream: WatchStream) {
    if stream.watches.isEmpty { stream.wantsStreamProgress = false }
    guard stream.wantsStreamProgress, !stream.isProgressAsked, stream.isCaughtUp else { return }
    stream.isProgressAsked = true
    front.requestProgress(token: pending.add(.streamProgress(stream)), sink: sink)
  }

  private func sendProgress(_ revision: Revision, to stream: WatchStream) {
    // Since the request, a watcher may have been created or fallen behind.
    guard stream.wantsStreamProgress, stream.isCaughtUp, stream.watches.allSatisfy({ $0.position.hasReached(revision) })
    else { return }
    stream.wantsStreamProgress = false
    sender.sendProgress(of: -1, to: stream, revision)
  }

  func scheduleProgressNotifications(from now: Instant) {
    nextProgressNotification = now.advanced(by: progressInterval)
  }

  func keepHouse(at now: Instant) {
    lastStep = LastHistoryStep()
    guard now >= nextProgressNotification else { return }
    scheduleProgressNotifications(from: now)
    if streams.values.contains(where: \.wantsProgress) {
      front.requestProgress(token: pending.add(.periodicProgress), sink: sink)
    }
  }

  /// Notifies the watchers that asked for it and got no event in the last interval.
  private func notifyProgress(_ revision: Revision) {
    for stream in streams.values {
      for watch in stream.watches where watch.wantsProgress {
        if watch.isLive, !watch.hasSent, watch.position.hasReached(revision) {
          sender.sendProgress(of: watch.id, to: stream, revision)
        }
        watch.hasSent = false
      }
    }
  }
}

extension GRPCStatus {
  /// The status as Go prints it, which is how etcd puts it into `cancel_reason`.
  fileprivate var goErrorText: String {
    let name =
      switch code {
      case .permissionDenied: "PermissionDenied"
      case .unauthenticated: "Unauthenticated"
      case .invalidArgument: "InvalidArgument"
      default: "Unknown"
      }
    return "rpc error: code = \(name) desc = \(message)"
  }
}
