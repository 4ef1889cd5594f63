import EventLoops
import Glibc
import Logging
import NIOCore
import NIOPosix
import Primitives
import Replica

/// The connection to one other member: dialled, redialled, and written to.
///
/// `@unchecked Sendable`: its variables and methods belong to `loop`, which other threads reach by ``perform(_:)``.
final class PeerLink: @unchecked Sendable {
  private enum State {
    case idle
    case connecting
    case open(any Channel)
    case stopped
  }

  let id: NodeID
  /// The same connection, for threads other than the event loop's.
  let outlet: PeerOutlet
  private let meter: PeerMeter
  private var sampling: RepeatedTask?
  private let settings: PeerNetwork.Settings
  /// Where the member says that it listens. After each failure the next one is dialled.
  private var addresses: [PeerAddress]
  private var dialled = 0
  private var address: PeerAddress { addresses[dialled] }
  let loop: any EventLoop
  private let directory: PeerDirectory
  private weak var receiver: (any PeerReceiver)?
  private let log: Logger
  private var state = State.idle
  private var retryDelay = Limits.shortestRetry
  /// A distant or starved member needs longer, and would be cut off each time.
  private var handshakeTimeout: TimeAmount = Limits.firstHandshake
  private var buffer = ByteBuffer()
  private var scratch: [UInt8] = []
  /// Bytes handed to the channel that it may not have written yet.
  private var unwritten = 0
  /// The part of `unwritten` that no promise covers yet.
  private var untracked: Int = 0
  /// Whether the outlet writes to this connection's socket, too.
  private var sharesSocket: Bool = false
  /// A duplicate of the socket that is being greeted, for the outlet; owned here until then.
  private var duplicateDescriptor: Int32?
  /// Whether the member is of an earlier release, which must not be told where this one listens.
  private var isOfEarlierRelease = false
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
    loop: any EventLoop, directory: PeerDirectory, receiver: any PeerReceiver, log: Logger
  ) {
    id = peer
    self.directory = directory
    outlet = PeerOutlet(meter)
    self.meter = meter
    self.addresses = addresses
    self.settings = settings
    self.loop = loop
    self.receiver = receiver
    self.log = log
  }

  /// Runs `body` on the link's event loop, in the order of the calls.
  func perform(_ body: @escaping @Sendable (PeerLink) -> Void) { loop.execute { body(self) } }

  func enqueue(_ message: PeerMessage) {
    guard case .open = state, unwritten + buffer.readableBytes < Limits.queuedBytes else {
      return meter.dropped()
    }
    PeerFrame.write(message, into: &buffer, scratch: &scratch)
    if buffer.readableBytes >= Limits.writeBytes { flush() }
  }

  func flush() {
    guard case .open(let channel) = state, buffer.readableBytes > 0 else { return }
    var bytes: ByteBuffer = exchange(&buffer, with: ByteBuffer())
    unwritten += bytes.readableBytes
    untracked += bytes.readableBytes
    meter.sent(bytes.readableBytes)
    // The outlet must learn when each write is done. Without it, a promise now and then is enough to bound the queue.
    let promise: EventLoopPromise<Void>? = sharesSocket || untracked >= Limits.writeBytes ? trackWrite() : nil
    channel.pipeline.syncOperations.writeAndFlush(NIOAny(bytes), promise: promise)
    // Without TLS the channel queues the buffer itself, so a kept one's unused room would escape the bound on the
    // queue.
    guard !sharesSocket, bytes.capacity <= Limits.keptBytes else { return }
    bytes.clear()
    buffer = bytes
  }

  /// Returns a promise for the next write, which completes after all earlier ones.
  private func trackWrite() -> EventLoopPromise<Void> {
    let count: Int = exchange(&untracked, with: 0)
    let promise: EventLoopPromise<Void> = loop.makePromise()
    outlet.beginWrite()
    promise.futureResult.assumeIsolatedUnsafeUnchecked().whenComplete { [self] _ in
      unwritten -= count
      outlet.finishHandOver()
    }
    return promise
  }

  /// Writes what the outlet could not put into the socket.
  func enqueue(rest bytes: [UInt8], of connection: UInt64) {
    // On another connection the rest of a message would be noise.
    guard case .open = state, outlet.isCurrent(connection) else { return }
    buffer.writeBytes(bytes)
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
    guard case .idle = state else { return }
    state = .connecting
    let bound = NIOLoopBound(self, eventLoop: loop)
    let address = address
    let admission = address.isSecured ? nil : settings.admission
    PeerLink.diallers.runIfActive(eventLoop: loop) {
      let descriptor = try PeerSocket.connect(
        host: address.host, port: address.port, timeout: Limits.connectTimeout)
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
    let bound = NIOLoopBound(self, eventLoop: loop)
    let hello = PeerHello(
      cluster: settings.cluster, from: settings.member, to: id,
      urls: isOfEarlierRelease ? [] : directory.urls(of: settings.member), founding: foundingMark)
    let duplicate = fcntl(descriptor, F_DUPFD_CLOEXEC, 0)
    duplicateDescriptor = duplicate >= 0 ? duplicate : nil
    let security = settings.security
    ClientBootstrap(group: loop)
      .channelOption(.tcpOption(.tcp_nodelay), value: 1)
      .channelInitializer { channel in
        channel.eventLoop.makeCompletedFuture {
          // What goes past the pipeline would go in the clear.
          if try security?.dialled(channel, address.host, address.port, address.isSecured) == true {
            bound.value.dropDuplicate()
            try channel.pipeline.syncOperations.addHandler(DirectWriter(), position: .first)
          }
          try channel.pipeline.syncOperations.addHandler(
            PeerDialler(hello: hello, within: bound.value.handshakeTimeout) { bound.value.handle($0, on: channel) })
        }
      }
      .withConnectedSocket(descriptor)
      .whenFailure { error in bound.value.failed("\(error)") }
  }

  func stop() {
    ended()
    outlet.close()
    if case .open(let channel) = state { channel.close(promise: nil) }
    state = .stopped
  }

  private func handle(_ event: PeerDialler.Event, on channel: any Channel) {
    switch event {
    case .accepted:
      guard case .connecting = state else {
        channel.close(promise: nil)
        return
      }
      state = .open(channel)
      sharesSocket = duplicateDescriptor != nil
      outlet.open(duplicateDescriptor)
      duplicateDescriptor = nil
      retryDelay = Limits.shortestRetry
      handshakeTimeout = Limits.connectTimeout
      loggedFailure = nil
      directory.note(id, isFoundedOtherwise: false)
      meter.connected(true)
      sampling = loop.scheduleRepeatedTask(
        initialDelay: Limits.roundTripInterval, delay: Limits.roundTripInterval
      ) { [meter] _ in meter.sample(channel) }
      (unwritten, untracked) = (0, 0)
      buffer.clear()
      // Start scripts wait for etcd's words, here and at a refusal.
      let words: String = "established TCP streaming connection with remote peer"
      log.info("connected to peer: \(words)", metadata: ["msg": "\(words)", "peer": "\(id)", "address": "\(address)"])
    case .refused(PeerRefusal.Code.foreignFounding.rawValue, let reason):
      refusedAsForeign(reason)
    case .refused(PeerRefusal.Code.version.rawValue, _) where foundingMark != 0:
      refusedAsForeign("the peer runs an earlier release, and can't show that it was restored from the same snapshot")
    case .refused(PeerRefusal.Code.version.rawValue, let reason) where !isOfEarlierRelease:
      isOfEarlierRelease = true
      loggedFailure = "refused: \(reason)"  // Nothing to log unless it refuses the next hello, too.
      failed("refused: \(reason)")
    case .refused(let code, let reason):
      if code == PeerRefusal.Code.foreignCluster.rawValue, loggedFailure != "refused: \(reason)" {
        log.warning(
          "a peer is in another cluster: {error}", metadata: ["peer": "\(id)", "error": "cluster ID mismatch"])
      }
      failed("refused: \(reason)")
      if code == PeerRefusal.Code.removedMember.rawValue { receiver?.removedFromCluster() }
    case .closed:
      let wasOpen = if case .open = state { true } else { false }
      if wasOpen { isOfEarlierRelease = false }  // It may come back upgraded.
      if case .connecting = state {
        handshakeTimeout = min(handshakeTimeout * 2, Limits.longestHandshake)
        diagnose()
      }
      failed("connection closed")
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

  private func refusedAsForeign(_ reason: String) {
    failed("refused: \(reason)")
    if directory.note(id, isFoundedOtherwise: true) { settings.onForeignFounding() }
  }

  private func dropDuplicate() {
    if let duplicateDescriptor { close(duplicateDescriptor) }
    duplicateDescriptor = nil
  }

  private func ended() {
    meter.connected(false)
    sampling?.cancel()
    sampling = nil
  }

  private func failed(_ reason: String) {
    ended()
    outlet.close()
    dropDuplicate()
    switch state {
    case .stopped, .idle: return
    case .connecting, .open: state = .idle
    }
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
    case accepted
    case refused(code: UInt8, String)
    case closed
  }

  private let hello: PeerHello
  private let handshakeTimeout: TimeAmount
  private let report: (Event) -> Void
  private var received = ByteBuffer()
  private var answered = false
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
    guard let status = received.getInteger(at: received.readerIndex, as: UInt8.self) else { return }
    if status == 0 {
      answered = true
      timeout?.cancel()
      report(.accepted)
      return
    }
    guard
      let length = received.getInteger(
        at: received.readerIndex + 1, endianness: .little, as: UInt16.self),
      let reason = received.getString(at: received.readerIndex + 3, length: Int(length))
    else { return }
    answered = true
    report(.refused(code: status, reason))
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
    report(.closed)
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    context.close(promise: nil)
  }
}

/// The accepting end: checks the hello, then reads, and writes nothing but its pulse.
final class PeerAcceptor: ChannelInboundHandler, RemovableChannelHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer
  typealias OutboundOut = ByteBuffer

  private let settings: PeerNetwork.Settings
  private let directory: PeerDirectory
  private let receiver: any PeerReceiver
  private let meter: @Sendable (NodeID) -> PeerMeter
  private let plainHTTP: (@Sendable (any Channel) throws -> Void)?
  private let log: Logger
  /// Called when a caller was let in.
  private let accepted: (NodeID) -> Void
  private var received: ByteBuffer?
  private var peer: NodeID?
  private var messages: [PeerMessage] = []
  private lazy var receivedSnapshots: SnapshotProgressLog = SnapshotProgressLog(.receiving, log: log)
  private var pulse: RepeatedTask?
  /// Whoever connects and says nothing would otherwise hold a descriptor for good.
  private var greeting: Scheduled<Void>?

  init(
    settings: PeerNetwork.Settings, directory: PeerDirectory, receiver: any PeerReceiver,
    meter: @escaping @Sendable (NodeID) -> PeerMeter,
    plainHTTP: (@Sendable (any Channel) throws -> Void)?, log: Logger,
    accepted: @escaping (NodeID) -> Void
  ) {
    self.meter = meter
    self.plainHTTP = plainHTTP
    self.accepted = accepted
    self.settings = settings
    self.directory = directory
    self.receiver = receiver
    self.log = log
  }

  func handlerAdded(context: ChannelHandlerContext) {
    greeting = context.eventLoop.assumeIsolated().scheduleTask(in: Limits.greetingTimeout) {
      context.close(promise: nil)
    }
  }

  func handlerRemoved(context: ChannelHandlerContext) { greeting?.cancel() }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    var bytes = unwrapInboundIn(data)
    if let peer { meter(peer).received(bytes.readableBytes) }
    if received == nil {
      received = bytes
    } else {
      received!.writeBuffer(&bytes)
    }
    do {
      if peer == nil {
        if let plainHTTP, PeerHello.isHTTP(received!) { return try handOver(context, to: plainHTTP) }
        guard let hello = try PeerHello.read(from: &received!) else { return }
        if hello.isInquiry { return answerInquiry(context) }
        try check(hello)
        peer = hello.from
        greeting?.cancel()
        var answer = context.channel.allocator.buffer(capacity: 1)
        answer.writeInteger(UInt8(0))
        context.writeAndFlush(wrapOutboundOut(answer), promise: nil)
        startPulse(context)
        accepted(hello.from)
      }
      while let message = try PeerFrame.read(from: &received!) {
        if case .snapshotChunk(let chunk) = message, let peer { receivedSnapshots.note(chunk, peer: peer) }
        messages.append(message)
      }
      if received!.readableBytes == 0 {
        received = nil
      } else {
        received!.discardReadBytes()
        PeerFrame.makeRoom(in: &received!)
      }
    } catch let refusal as PeerRefusal {
      refuse(refusal, context: context)
    } catch {
      log.error(
        "malformed message from a peer; closing the connection",
        metadata: ["peer": "\(peer.map(\.description) ?? "unknown")", "error": "\(error)"])
      context.close(promise: nil)
    }
  }

  func channelReadComplete(context: ChannelHandlerContext) {
    guard let peer, !messages.isEmpty else { return }
    guard !directory.isRemoved(peer) else {
      messages = []
      context.close(promise: nil)
      return
    }
    receiver.receive(messages, from: peer)
    messages.removeAll(keepingCapacity: true)
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    context.close(promise: nil)
  }

  func channelInactive(context: ChannelHandlerContext) { pulse?.cancel() }

  private func startPulse(_ context: ChannelHandlerContext) {
    let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
    pulse = context.eventLoop.scheduleRepeatedTask(
      initialDelay: Limits.pulseInterval, delay: Limits.pulseInterval
    ) { _ in
      let (handler, context) = bound.value
      context.writeAndFlush(handler.wrapOutboundOut(ByteBuffer(bytes: [0])), promise: nil)
    }
  }

  private func check(_ hello: PeerHello) throws(PeerRefusal) {
    guard hello.cluster == settings.cluster else {
      throw PeerRefusal(
        .foreignCluster,
        "cluster ID mismatch: the caller is in cluster \(String(hello.cluster, radix: 16)), this "
          + "member in \(String(settings.cluster, radix: 16)); check --initial-cluster and "
          + "--initial-cluster-token, or whether the data directory belongs to another cluster")
    }
    guard hello.to == settings.member else {
      throw PeerRefusal(
        .wrongMember,
        "ignored streaming request; ID mismatch: this is member \(settings.member), not \(hello.to); check the peer URLs"
      )
    }
    guard !directory.isRemoved(hello.from) else {
      throw PeerRefusal(
        .removedMember, "member \(hello.from) has been removed from this cluster")
    }
    guard directory.sharesFounding(hello.from, shown: hello.founding, own: settings.founding) else {
      throw PeerRefusal(
        .foreignFounding,
        "members \(hello.from) and \(settings.member) began with different states: only one of them was restored "
          + "from a snapshot, or they used different snapshots")
    }
    if directory.isMember(hello.from) {
      // One of an earlier release doesn't say.
      if !hello.urls.isEmpty { _ = directory.introduce(hello.from, urls: hello.urls) }
      return
    }
    guard directory.introduce(hello.from, urls: hello.urls) else {
      throw PeerRefusal(.unknownMember, "member \(hello.from) is not in this cluster")
    }
    log.info(
      "accepting a peer that is not in the member list yet",
      metadata: ["peer": "\(hello.from)", "address": "\(hello.urls.joined(separator: ","))"])
  }

  /// The caller is no member: this handler leaves the connection to others.
  private func handOver(
    _ context: ChannelHandlerContext, to plainHTTP: @Sendable (any Channel) throws -> Void
  ) throws {
    guard let bytes = received else { return }
    received = nil
    try plainHTTP(context.channel)
    context.fireChannelRead(wrapInboundOut(bytes))
    context.pipeline.syncOperations.removeHandler(self, promise: nil)
  }

  /// Tells a member that is about to join who there is, and hangs up.
  private func answerInquiry(_ context: ChannelHandlerContext) {
    received?.clear()
    let roster = directory.roster.encode()
    var answer = context.channel.allocator.buffer(capacity: 13 + roster.count)
    answer.writeInteger(UInt8(0))
    answer.writeInteger(settings.cluster, endianness: .little)
    answer.writeInteger(UInt32(roster.count), endianness: .little)
    answer.writeBytes(roster)
    let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
    context.writeAndFlush(wrapOutboundOut(answer)).whenComplete { _ in
      bound.value.close(promise: nil)
    }
  }

  private func refuse(_ refusal: PeerRefusal, context: ChannelHandlerContext) {
    log.error(
      "refused a peer connection",
      metadata: [
        "msg": "rejected connection on peer endpoint",
        "remote": context.channel.remoteAddress.map { .stringConvertible($0) } ?? "unknown",
        "reason": "\(refusal)",
      ])
    var answer = context.channel.allocator.buffer(capacity: 64)
    answer.writeInteger(refusal.code.rawValue)
    let reason = Array(refusal.reason.utf8.prefix(1024))
    answer.writeInteger(UInt16(reason.count), endianness: .little)
    answer.writeBytes(reason)
    context.writeAndFlush(wrapOutboundOut(answer), promise: nil)
    context.close(promise: nil)
  }
}
