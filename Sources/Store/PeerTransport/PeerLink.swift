import Glibc
import Logging
import NIOCore
import NIOPosix
import PooledLoops
import Primitives
import Replica
import Synchronization
import TLSTrust

/// The connection to one other member: dialled, redialled, and written to.
///
/// `@unchecked Sendable`: its variables and methods belong to `loop`, which other threads reach by ``perform(_:)``.
final class PeerLink: @unchecked Sendable {
  private enum State {
    case idle
    case connecting
    case open(PooledChannel)
    case stopped
  }

  /// What a hello says. Earlier releases refuse one that says more than they know.
  private enum Greeting {
    case whole
    case withoutStanding
    case withoutURLs
  }

  let id: NodeID
  /// The number of `send` calls whose messages wait in a task of the loop. Later messages must not overtake them.
  private let handOvers: Atomic<Int> = Atomic(0)
  private let meter: PeerMeter
  private let sentSnapshots: SnapshotProgressLog
  private var sampling: RepeatedTick?
  private let settings: PeerNetwork.Settings
  /// Where the member says that it listens. After each failure the next one is dialled.
  private var addresses: [PeerAddress]
  private var dialled = 0
  private var address: PeerAddress { addresses[dialled] }
  let loop: PooledLoop
  private let directory: PeerDirectory
  private weak var receiver: (any PeerReceiver)?
  private let log: Logger
  private var state = State.idle
  private var retryDelay = Limits.shortestRetry
  /// A distant or starved member needs longer, and would be cut off each time.
  private var handshakeTimeout: TimeAmount = Limits.firstHandshake
  private var buffer = ByteBuffer()
  private var scratch: [UInt8] = []
  private var greeting: Greeting = .whole
  private var isRedialling: Bool = false
  /// The last failure that was logged, so that a member that stays down is mentioned once.
  private var loggedFailure: String?
  /// When an address that leaves hellos unanswered may next be asked what it is.
  private var nextDiagnosis: NIODeadline = .distantPast

  /// Dialling blocks, for seconds where nothing answers. What else a process does in the background must not wait for that,
  /// nor one peer for all others.
  private static let diallers: NIOThreadPool = {
    let pool = NIOThreadPool(numberOfThreads: 4)
    pool.start()
    return pool
  }()

  init(
    settings: PeerNetwork.Settings, peer: NodeID, addresses: [PeerAddress], meter: PeerMeter,
    loop: PooledLoop, directory: PeerDirectory, receiver: any PeerReceiver, log: Logger
  ) {
    id = peer
    self.directory = directory
    self.meter = meter
    sentSnapshots = SnapshotProgressLog(.sending, log: log)
    self.addresses = addresses
    self.settings = settings
    self.loop = loop
    self.receiver = receiver
    self.log = log
  }

  /// Runs `body` on the link's event loop, in the order of the calls.
  func perform(_ body: @escaping @Sendable (PeerLink) -> Void) { loop.execute { body(self) } }

  /// Sends those of the messages that are for this peer. Only the thread that runs the core may call this.
  ///
  /// That thread writes small messages itself, because waking another one would cost more. Encoding and encrypting large
  /// messages would hold up the core, so the loop's own thread does that.
  func send(_ messages: [(to: NodeID, message: PeerMessage)]) {
    var bytes: Int?
    // The loop goes by position, because copying a message costs as much as encoding it.
    for index in messages.indices where messages[index].to == id {
      bytes = (bytes ?? 0) + messages[index].message.payloadBytes
    }
    guard let bytes else { return }
    if bytes <= Limits.directBytes, handOvers.load(ordering: .acquiring) == 0, loop.runNow({ write(messages) }) {
      return
    }
    handOvers.add(1, ordering: .relaxed)
    perform { link in
      link.write(messages)
      link.handOvers.subtract(1, ordering: .releasing)
    }
  }

  private func write(_ messages: [(to: NodeID, message: PeerMessage)]) {
    for index in messages.indices where messages[index].to == id {
      if case .snapshotChunk(let chunk) = messages[index].message { sentSnapshots.note(chunk, peer: id) }
      guard case .open(let channel) = state, channel.unsentBytes + buffer.readableBytes < Limits.queuedBytes else {
        meter.dropped()
        continue
      }
      PeerFrame.write(messages[index].message, into: &buffer, scratch: &scratch)
      if buffer.readableBytes >= Limits.writeBytes { flush() }
    }
    flush()
  }

  private func flush() {
    guard case .open(let channel) = state, buffer.readableBytes > 0 else { return }
    var bytes: ByteBuffer = exchange(&buffer, with: ByteBuffer())
    meter.sent(bytes.readableBytes)
    // The channel would queue the whole buffer, whose unused room would escape the bound on the queue.
    let isKept: Bool = bytes.capacity <= Limits.keptBytes
    let sent: ByteBuffer = isKept && channel.unsentBytes > 0 ? ByteBuffer(buffer: bytes) : bytes
    channel.pipeline.syncOperations.writeAndFlush(NIOAny(consume sent), promise: nil)
    guard isKept else { return }
    bytes.clear()
    buffer = bytes
  }

  /// The member is to be found elsewhere from now on. What is connected stays so until it breaks: the address changes
  /// before the member moves, and until then it must not be cut off.
  func move(to addresses: [PeerAddress]) {
    guard addresses != self.addresses else { return }
    self.addresses = addresses
    dialled = 0
    retryDelay = Limits.shortestRetry
  }

  /// Dials, unless that has been done. A member that just called can be reached: no need to wait any longer.
  func connect() {
    guard case .idle = state, !isRedialling else { return }
    state = .connecting
    let bound = NIOLoopBound(self, eventLoop: loop)
    let address = address
    let admission = address.isSecured ? nil : settings.admission
    let source = settings.security?.source
    PeerLink.diallers.runIfActive(eventLoop: loop) {
      let descriptor = try PeerSocket.connect(
        host: address.host, port: address.port, from: source, timeout: Limits.connectTimeout)
      do { try admission?.dialled(address.host, address.port) } catch {
        close(descriptor)
        throw error
      }
      return descriptor
    }.whenComplete { result in
      switch result {
      case .success(let descriptor): bound.value.adopt(descriptor, to: address)
      case .failure(let error): bound.value.failed("\(error)")
      }
    }
  }

  /// What this member shows in its hello: a mark is for the other founders alone.
  private var foundingMark: UInt64 {
    guard let founding = settings.founding, founding.founders.contains(id) else { return 0 }
    return founding.hash
  }

  /// Puts a connected socket on the event loop, and says hello on it.
  private func adopt(_ descriptor: Int32, to address: PeerAddress) {
    let hello = PeerHello(
      cluster: settings.cluster, from: settings.member, to: id,
      urls: greeting == .withoutURLs ? [] : directory.urls(of: settings.member), founding: foundingMark,
      standing: greeting == .whole ? settings.histories?.with { $0.standing(for: id) } : nil)
    PooledChannel.adopt(descriptor, on: loop, reading: AdaptiveRecvByteBufferAllocator()) { channel in
      loop.makeCompletedFuture {
        _ = try settings.security?.dialled(channel, address.host, address.port, address.isSecured)
        try channel.pipeline.syncOperations.addHandler(
          PeerDialler(hello: hello, within: handshakeTimeout) { self.handle($0, on: channel) })
      }
    }.whenFailure { error in self.failed("\(error)") }
  }

  func stop() {
    ended()
    if case .open(let channel) = state { channel.close(promise: nil) }
    state = .stopped
  }

  private func handle(_ event: PeerDialler.Event, on channel: PooledChannel) {
    switch event {
    case .answered(let answer) where answer.status == 0:
      guard case .connecting = state else {
        channel.close(promise: nil)
        return
      }
      if case .refused(let reason) = meet(answer) {
        failed("refused: \(reason)")
        channel.close(promise: nil)
        return
      }
      state = .open(channel)
      retryDelay = Limits.shortestRetry
      handshakeTimeout = Limits.connectTimeout
      loggedFailure = nil
      meter.connected(true)
      sampling = RepeatedTick(every: Limits.roundTripInterval, on: loop) { [meter] in meter.sample(channel) }
      buffer.clear()
      // Start scripts wait for etcd's words, here and at a refusal.
      let words: String = "established TCP streaming connection with remote peer"
      log.info("connected to peer: \(words)", metadata: ["msg": "\(words)", "peer": "\(id)", "address": "\(address)"])
    case .answered(let answer): refused(with: answer)
    case .closed where isRedialling:
      isRedialling = false
      connect()
    case .closed(let alert):
      let wasOpen = if case .open = state { true } else { false }
      if case .connecting = state {
        handshakeTimeout = min(handshakeTimeout * 2, Limits.longestHandshake)
        diagnose()
      }
      // A peer checks a certificate's names after the handshake, and then sends no alert.
      let hint: String =
        wasOpen || !address.isSecured ? "" : "; if the peer refuses this member's certificate, its log says why"
      failed((alert ?? "connection closed") + hint)
      if wasOpen { receiver?.connectionLost(to: id) }
    }
  }

  /// Logs what listens where a hello got no answer, if that is an etcd or an HTTP proxy.
  private func diagnose() {
    guard NIODeadline.now() >= nextDiagnosis else { return }
    nextDiagnosis = .now() + Limits.diagnosisInterval
    Task { [id, address, security = settings.security, log] in
      guard let reason = await PeerInquiry.diagnose(address, security) else { return }
      log.error(
        "a peer URL doesn't lead to a Martlet member",
        metadata: ["peer": "\(id)", "address": "\(address)", "reason": "\(reason)"])
    }
  }

  private func meet(_ answer: PeerAnswer) -> HistoryGuard.Admission {
    var meeting: HistoryGuard.Meeting = HistoryGuard.Meeting(
      peer: id, standing: answer.standing, isDialled: true,
      isAddressed: answer.code != .foreignCluster && answer.code != .wrongMember,
      isFoundedOtherwise: answer.code == .foreignFounding)
    meeting.isAtListedAddress = directory.urls(of: id).compactMap(PeerAddress.init).contains(address)
    meeting.loggedURLs = directory.roster.members.first { $0.id == id }?.peerURLs
    return settings.histories?.meet(meeting) ?? .admitted
  }

  private func refused(with answer: PeerAnswer) {
    var answer: PeerAnswer = answer
    if answer.code == .version {
      if greeting == .whole, settings.histories != nil { return redial(saying: .withoutStanding) }
      if greeting != .withoutURLs, foundingMark == 0 { return redial(saying: .withoutURLs) }
      if foundingMark != 0 {
        answer.status = PeerRefusal.Code.foreignFounding.rawValue
        answer.reason = "the peer runs an earlier release, and can't show that it was restored from the same snapshot"
      }
    }
    if answer.code == .foreignCluster, loggedFailure != "refused: \(answer.reason)" {
      log.warning("a peer is in another cluster: {error}", metadata: ["peer": "\(id)", "error": "cluster ID mismatch"])
    }
    let isAdmitted: Bool = meet(answer) == .admitted
    failed("refused: \(answer.reason)")
    guard answer.code == .removedMember, isAdmitted,
      settings.histories?.with({ [answer] in $0.believesRemoval(from: answer.standing) }) ?? true
    else { return }
    receiver?.removedFromCluster()
  }

  /// Dials again once the refused connection has closed.
  private func redial(saying greeting: Greeting) {
    guard case .connecting = state else { return }
    (state, self.greeting, isRedialling) = (.idle, greeting, true)
  }

  private func ended() {
    meter.connected(false)
    settings.histories?.with { $0.connectionEnded(to: id) }
    sampling?.cancel()
    sampling = nil
  }

  private func failed(_ reason: String) {
    ended()
    switch state {
    case .stopped, .idle: return
    case .connecting, .open: state = .idle
    }
    // The peer may come back upgraded, and must then see this member's history.
    greeting = .whole
    if loggedFailure != reason {
      loggedFailure = reason
      log.warning(
        "no connection to peer; retrying",
        metadata: ["peer": "\(id)", "address": "\(address)", "reason": "\(reason)"])
    }
    dialled = (dialled + 1) % addresses.count
    let jitter = Int64.random(in: 0...(retryDelay.nanoseconds / 2))
    let bound = NIOLoopBound(self, eventLoop: loop)
    loop.scheduleTask(in: .nanoseconds(retryDelay.nanoseconds / 2 + jitter)) {
      bound.value.connect()
    }
    retryDelay = min(retryDelay * 2, Limits.longestRetry)
  }
}

/// The dialling end: says hello, waits for the answer, then writes as long as it feels the acceptor's pulse.
final class PeerDialler: ChannelInboundHandler {
  typealias InboundIn = ByteBuffer
  enum Event {
    case answered(PeerAnswer)
    /// `alert` is the error of TLS that has ended the connection, if any.
    case closed(alert: String?)
  }

  private let hello: PeerHello
  private let handshakeTimeout: TimeAmount
  private let report: (Event) -> Void
  private var received = ByteBuffer()
  private var answered = false
  private var alert: String?
  private var timeout: Scheduled<Void>?

  init(hello: PeerHello, within handshakeTimeout: TimeAmount = Limits.connectTimeout, report: @escaping (Event) -> Void)
  {
    self.handshakeTimeout = handshakeTimeout
    self.hello = hello
    self.report = report
  }

  func channelActive(context: ChannelHandlerContext) {
    var buffer = context.channel.allocator.buffer(capacity: PeerHello.size)
    hello.write(into: &buffer)
    context.writeAndFlush(NIOAny(buffer), promise: nil)
    timeout = context.eventLoop.assumeIsolated().scheduleTask(in: handshakeTimeout) {
      context.close(promise: nil)
    }
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard !answered else { return awaitPulse(context) }
    var bytes = unwrapInboundIn(data)
    received.writeBuffer(&bytes)
    do {
      guard let answer = try PeerAnswer.read(received, to: hello) else { return }
      answered = true
      timeout?.cancel()
      report(.answered(answer))
      if answer.status == 0 { return }
    } catch {}
    context.close(promise: nil)
  }

  /// Earlier releases have none, so the first one starts the clock.
  private func awaitPulse(_ context: ChannelHandlerContext) {
    timeout?.cancel()
    timeout = context.eventLoop.assumeIsolated().scheduleTask(in: Limits.silence) {
      context.close(promise: nil)
    }
  }

  func channelInactive(context: ChannelHandlerContext) {
    timeout?.cancel()
    report(.closed(alert: alert))
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    if case let text = ConnectionFailureText.describe(error), text.hasPrefix("TLS") { alert = alert ?? text }
    context.close(promise: nil)
  }
}
