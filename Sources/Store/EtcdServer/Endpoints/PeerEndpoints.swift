import Foundation
import Logging
import NIOCore
import NIOHTTP1
import Primitives
import Replica
import Synchronization

/// What etcd tells over plain HTTP at the members' port, where scripts ask for it: versions, and who the members are.
/// The members of a cluster speak otherwise among themselves, but for a damaged one, which asks here for its barrier.
///
/// Sources: etcd `server/etcdserver/api/etcdhttp`; its peer port, asked by hand.
public enum PeerEndpoints {
  /// Adds HTTP/1.1 and its answers to a connection's pipeline, on its event loop.
  public static func install(on channel: any Channel, _ front: any ReplicaFront, log: Logger) throws {
    let pipeline = channel.pipeline.syncOperations
    try pipeline.configureHTTPServerPipeline(withErrorHandling: true)
    try pipeline.addHandler(
      IdleStateHandler(
        readTimeout: .nanoseconds(Int64(EtcdServerLimits.httpIdleTimeout.wholeNanoseconds))))
    try pipeline.addHandler(PeerEndpointHandler(front, log: log))
  }
}

private final class PeerEndpointHandler: ChannelInboundHandler {
  typealias InboundIn = HTTPServerRequestPart

  private let front: any ReplicaFront
  private var request: HTTPRequestHead?

  private let log: Logger
  /// An etcd dials ten times a second, and is logged once a minute.
  private static let nextEtcdWarning: Mutex<NIODeadline> = Mutex(.distantPast)

  init(_ front: any ReplicaFront, log: Logger) {
    self.front = front
    self.log = log
  }

  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    switch unwrapInboundIn(data) {
    case .head(let head):
      request = head
      // Only etcd's members send this field.
      if head.uri.hasPrefix("/raft"), head.headers.contains(name: "x-server-from") {
        warnOfEtcd(at: context.remoteAddress)
      }
    case .body: break
    case .end:
      if let request { answer(HTTP1Exchange(request, context), on: context.eventLoop) }
      request = nil
    }
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    if event is IdleStateHandler.IdleStateEvent { context.close(promise: nil) }
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

  private func answer(_ exchange: HTTP1Exchange, on eventLoop: any EventLoop) {
    let page: String
    switch exchange.request.uri.prefix(while: { $0 != "?" }) {
    case "/version": page = Endpoints.versions
    case "/members": page = members()
    case ClusterPosition.barrierPath[...] where exchange.request.method == .POST:
      // A barrier writes to the log, and no web page has a use for that.
      if exchange.request.headers.contains(name: "origin") { return exchange.respond(.forbidden, [:], []) }
      let bound: NIOLoopBound<HTTP1Exchange> = NIOLoopBound(exchange, eventLoop: eventLoop)
      return front.submit(ClusterPosition.barrier(token: 0, sink: BarrierSink(front: front, exchange: bound)))
    case LogReport.path[...] where exchange.request.method == .GET:
      let status: ReplicaStatus = front.status
      // A member can't become a cluster of its own before its repair is finished.
      if status.isRepairing { return exchange.respond(.serviceUnavailable, [:], []) }
      let report: LogReport = LogReport(front.identity, index: status.lastIndex, term: status.lastTerm)
      return reply(exchange, .ok, "text/plain; charset=utf-8", report.text)
    case let path where path == "/raft" || path.hasPrefix("/raft/"):
      // With this status etcd quotes the text in its error.
      return reply(
        exchange, .preconditionFailed, "text/plain; charset=utf-8",
        "this is a Martlet member; Martlet and etcd members can't be in one cluster\n")
    default: return reply(exchange, .notFound, "text/plain; charset=utf-8", "404 page not found\n")
    }
    guard exchange.request.method == .GET else {
      return reply(exchange, .methodNotAllowed, "text/plain; charset=utf-8", "Method Not Allowed\n")
    }
    reply(exchange, .ok, "application/json", page)
  }

  private func warnOfEtcd(at address: SocketAddress?) {
    let isDue = Self.nextEtcdWarning.withLock { next in
      guard NIODeadline.now() >= next else { return false }
      next = .now() + .seconds(60)
      return true
    }
    guard isDue else { return }
    log.error(
      "refused a peer connection",
      metadata: [
        "remote": "\(address?.ipAddress ?? "unknown")",
        "reason": "this is an etcd member, which can't be in one cluster with Martlet; see 'martlet util import'",
      ])
  }

  private func reply(_ exchange: HTTP1Exchange, _ status: HTTPResponseStatus, _ type: String, _ text: String) {
    exchange.respond(
      status,
      [
        "content-type": type,
        "x-etcd-cluster-id": String(front.identity.cluster, radix: 16),
      ], Array(text.utf8))
  }

  /// A member in etcd's JSON, where empty fields are left out.
  private struct Member: Encodable {
    var id: UInt64
    var peerURLs: [String]
    var isLearner: Bool?
    var name: String?
    var clientURLs: [String]?
  }

  private func members() -> String {
    let members = front.status.members.map { member in
      Member(
        id: member.id.rawValue, peerURLs: member.peerURLs, isLearner: member.isLearner ? true : nil,
        name: member.name.isEmpty ? nil : member.name,
        clientURLs: member.clientURLs.isEmpty ? nil : member.clientURLs)
    }
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
    return (try? encoder.encode(members)).map { String(decoding: $0, as: UTF8.self) + "\n" } ?? "[]\n"
  }
}

/// Answers a member that repairs itself: see `ClusterPosition`.
private final class BarrierSink: ReplySink {
  private let front: any ReplicaFront
  private let exchange: NIOLoopBound<HTTP1Exchange>

  init(front: any ReplicaFront, exchange: NIOLoopBound<HTTP1Exchange>) {
    self.front = front
    self.exchange = exchange
  }

  func deliver(_ replies: [Reply]) {
    exchange.eventLoop.execute { [self] in
      guard case .applied = replies.first?.outcome else { return exchange.value.respond(.serviceUnavailable, [:], []) }
      exchange.value.respond(.ok, [:], ClusterPosition(front.identity, front.status).encoded())
    }
  }
}
