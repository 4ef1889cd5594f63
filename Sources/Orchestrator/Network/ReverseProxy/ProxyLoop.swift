import HTTP2
import Logging
import NIOCore
import NIOSSL

/// One event loop's share of the proxy's state: its copy of the routes, its connections, and its pools. Loops share
/// nothing on the request path.
///
/// Handling input never touches a socket. It fills output buffers and calls `Link.needsFlush`; the loop flushes all
/// those links at the end of its tick. So a message leaves in one write, and NIO, which reports a failed write or a
/// close at once, never calls back into a parser that is at work. Only large bodies are forwarded immediately,
/// bypassing NIO (`SplicePipe`).
final class ProxyLoop {
  /// How far the process has progressed in shutting down.
  enum Phase: Comparable {
    case serving
    /// A successor has the ports. Each connection is closed after its next request, so the client reconnects to the
    /// successor.
    case handingOver
    case stopping
  }

  let eventLoop: any EventLoop
  let settings: ProxyServer.Settings
  let backendTLS: BackendTLS
  let unread: HeldBytes
  private let log: Logger
  private(set) var phase = Phase.serving
  /// Seconds, counted while there are connections.
  private(set) var now = 0

  /// Scratch space for the messages that are being handled.
  let request = MessageHead()
  let response = MessageHead()
  let forwarded = MessageHead(fieldLimit: .max)
  let http2Fields = HTTP2Fields()
  let pipe = SplicePipe()

  private(set) var routes = Routes()

  private var links: [ObjectIdentifier: Link] = [:]
  private var unflushed: [Link] = []
  private var isTicking = false
  private var lastWarning = -1

  init(on eventLoop: any EventLoop, settings: ProxyServer.Settings, tls: BackendTLS, unread: HeldBytes, log: Logger) {
    self.eventLoop = eventLoop
    self.settings = settings
    self.backendTLS = tls
    self.unread = unread
    self.log = log
  }

  // MARK: Routes

  func apply(_ change: RouteChange) { routes.apply(change) }

  func setLostNodes(_ names: Set<String>) {
    routes.lostNodes = names
    leaveLostNodes()
  }

  /// Also called every second, because a service whose endpoints were all on lost nodes may have gained a new endpoint.
  private func leaveLostNodes() {
    if !routes.lostNodes.isEmpty { for link in Array(links.values) { link.leave(lostNodes: routes.lostNodes) } }
  }

  // MARK: Connections

  func add(_ link: Link) {
    links[ObjectIdentifier(link)] = link
    if !isTicking { scheduleTick() }
  }

  func remove(_ link: Link) { links[ObjectIdentifier(link)] = nil }

  func flushLater(_ link: Link) {
    if unflushed.isEmpty { eventLoop.assumeIsolatedUnsafeUnchecked().execute { self.flush() } }
    unflushed.append(link)
  }

  private func flush() {
    // Flushing one link may resume another, which appends to the list during the loop.
    var index = 0
    while index < unflushed.count {
      let link = unflushed[index]
      link.isUnflushed = false
      link.flush()
      index += 1
    }
    unflushed.removeAll(keepingCapacity: true)
  }

  private func scheduleTick() {
    isTicking = true
    eventLoop.assumeIsolated().scheduleTask(in: .seconds(1)) {
      self.now += 1
      self.leaveLostNodes()
      for link in Array(self.links.values) { link.tick() }
      if self.links.isEmpty { self.isTicking = false } else { self.scheduleTick() }
    }
  }

  // MARK: The end

  func enter(_ phase: Phase) {
    self.phase = max(self.phase, phase)
    for link in Array(links.values) { link.drain() }
  }

  var hasClients: Bool { links.values.contains(where: \.holdsClient) }

  /// Logs at most once a second: a broken backend fails as often as clients ask.
  func warn(_ message: Logger.Message, metadata: @autoclosure () -> Logger.Metadata) {
    guard lastWarning != now else { return }
    lastWarning = now
    log.warning(message, metadata: metadata())
  }
}

/// A connection, as its event loop knows it.
class Link {
  final let loop: ProxyLoop
  fileprivate final var isUnflushed = false

  init(on loop: ProxyLoop) {
    self.loop = loop
    loop.add(self)
  }

  /// Schedules a call to `flush` at the end of the event-loop tick.
  @inline(__always)
  final func needsFlush() {
    if isUnflushed { return }
    isUnflushed = true
    loop.flushLater(self)
  }

  /// Performs the pending socket operations: connecting, writing and closing.
  func flush() {}
  /// A second has passed.
  func tick() {}
  /// Gives up the requests that wait for one of these nodes and have another endpoint.
  func leave(lostNodes: Set<String>) {}
  /// The loop's phase has changed.
  func drain() {}
  /// Whether a client would notice if the process ended now.
  var holdsClient: Bool { false }
}
