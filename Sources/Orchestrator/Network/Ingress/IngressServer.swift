import Crypto
import Dispatch
import Foundation
import HostEnvironment
import IngressRules
import KubeAPI
import KubeClient
import Logging
import NIOSSL
import NodeNetwork
import PKI
import ReverseProxy
import SwiftASN1
import X509

/// Serves the cluster's Ingresses on one node.
///
/// It loads all routes and certificates before it opens a port or takes one over, so no client gets a 404 for a site
/// that exists. It ends when a successor has taken the ports and the clients have followed, or when it is cancelled.
public struct IngressServer: Sendable {
  /// How Ingresses are read.
  public struct Options: Sendable {
    /// Whether hosts with TLS redirect to HTTPS, unless their Ingress configures that itself.
    let redirectsToHTTPS: Bool
    /// The cluster's DNS domain, used to recognize Service names in an `auth-url`.
    let clusterDomain: String

    public init(redirectsToHTTPS: Bool, clusterDomain: String) {
      (self.redirectsToHTTPS, self.clusterDomain) = (redirectsToHTTPS, clusterDomain)
    }
  }

  private enum Event: Sendable {
    case loaded(needsPorts: Bool)
    /// A process has connected to the handover socket.
    case successor(CInt)
    /// It is time to try the taken ports again, and to renew the open ones at the `SocketKeeper`.
    case retry
  }

  /// Between attempts to open a port that is taken.
  private static let retryInterval = Duration.seconds(2)
  /// The interval at which the ports are recorded on the Node again. A Node that is deleted and registers again has
  /// lost the record.
  private static let recordInterval: Duration = .seconds(600)

  private let proxy: ProxyServer
  private let ports: [ProxyPorts.Port]
  private let handover: HandoverSocket?
  private let watcher: RouteWatcher
  private let nodeName: String?
  private let client: APIClient
  private let log: Logger

  /// - Parameter nodeName: the Node on which the ports are recorded; nil for none.
  public init(
    _ settings: ProxyServer.Settings, ports: [ProxyPorts.Port], handover: HandoverSocket?, nodeName: String? = nil,
    options: Options, client: APIClient, log: Logger
  ) async throws {
    let (chain, key) = try Self.defaultCertificate()
    var settings: ProxyServer.Settings = settings
    settings.backendMark = BuiltInIngress.packetMark
    proxy = try await ProxyServer(settings, chain: chain, key: key, log: log)
    watcher = RouteWatcher(options, client: client, log: log)
    self.ports = ports
    self.handover = handover
    self.nodeName = nodeName
    self.client = client
    self.log = log
  }

  /// - Parameter report: called with whether all needed ports are open, once the routes are loaded and whenever that changes.
  public func run(report: @Sendable (_ isServing: Bool) -> Void = { _ in }) async {
    let (events, sink) = AsyncStream.makeStream(of: Event.self)
    log.info("loading the routes from the API server")
    await withDiscardingTaskGroup { group in
      // The watcher keeps running while the proxy drains, so that the remaining requests go to live endpoints.
      group.addTask { await watcher.run(proxy) { sink.yield(.loaded(needsPorts: $0)) } }
      group.addTask { await followLostNodes() }
      let isHandedOver = await serve(events, sink, report)
      if isHandedOver {
        log.info("a new process took over the ports; draining client connections")
        await proxy.drain()
      }
      // Stop the proxy in a new task, because the current task may be cancelled.
      await Task { await proxy.stop() }.value
      group.cancelAll()
    }
  }

  private func followLostNodes() async {
    await PathFiles().followUnreachableNodes { names in
      proxy.setLostNodes(names)
      log.notice(
        "avoiding the endpoints of {count} unreachable nodes: {nodes}",
        metadata: ["count": "\(names.count)", "nodes": "\(names.sorted().prefix(10).joined(separator: ", "))"])
    }
  }

  private func record(of sockets: ProxyPorts) -> IngressPorts {
    var own = IngressPorts(
      http: ports.first { !$0.isTLS }?.number ?? 0, https: ports.first(where: \.isTLS)?.number ?? 0)
    for port in sockets.openPorts {
      own.states[port.number] = [nil, "0.0.0.0", "::"].contains(port.address) ? .held : .bound
    }
    for port in sockets.failedPorts { own.states[port.number] = .failed }
    return own
  }

  /// Records the ports on the Node, where the controller looks for conflicts with Services and pods.
  private func keepRecorded(_ own: IngressPorts) async {
    guard let nodeName else { return }
    var backoff = Backoff(first: .seconds(1), last: Self.recordInterval)
    while !Task.isCancelled {
      // Not cancelled with its caller: an abandoned patch could arrive after the next.
      let isRecorded = await Task { (try? await client.patch(.nodes, name: nodeName, .merge, own.nodePatch)) != nil }
        .value
      try? await Task.pause(for: isRecorded ? Self.recordInterval : backoff.next())
    }
  }

  /// Keeps the ports open, and returns whether a successor has them now.
  private func serve(
    _ events: AsyncStream<Event>, _ sink: AsyncStream<Event>.Continuation, _ report: (Bool) -> Void
  ) async -> Bool {
    var reported: Bool?
    var ports = ProxyPorts(self.ports, of: proxy, log: log)
    var successors: (any DispatchSourceRead)?
    var retry: Task<Void, any Error>?
    var recording: (ports: IngressPorts, task: Task<Void, Never>)?
    var (isStarted, needsPorts, isHandedOver) = (false, false, false)
    let hold: PodPortHold? = nodeName.map { PodPortHold(nodeName: $0, client: client, log: log) }
    var taken: Set<Int> = []
    for await event in events {
      switch event {
      case .loaded(let needs):
        needsPorts = needs
        if !needs { log.info("there is no Ingress to serve: the ports are left free") }
        if !isStarted {
          if needs { taken = await hold?.formerlyTakenPorts() ?? [] }
          let held: Set<Int> = await hold?.heldPorts(among: taken) ?? []
          successors = await takeOver(&ports, needsPorts: needs, except: held, sink)
        }
        isStarted = true
      case .successor(let connection):
        await ports.setAccepting(false)
        isHandedOver = await handover?.offer(ports.descriptors, to: connection) == true
        if !isHandedOver { await ports.setAccepting(true) }
      case .retry: break
      }
      if isHandedOver { break }
      retry.take()?.cancel()
      if !needsPorts { await ports.close() }
      let held: Set<Int> = await hold?.heldPorts(among: taken) ?? []
      let isServing = needsPorts ? await ports.open(except: held) : true
      taken = Set(ports.failedPorts.map(\.number))
      await handover?.keep(ports.descriptors)
      if case let own = record(of: ports), own != recording?.ports {
        let task = Task { [previous = recording?.task] in
          previous?.cancel()
          await previous?.value
          await keepRecorded(own)
        }
        recording = (own, task)
      }
      retry = Task {
        try await Task.pause(for: isServing ? SocketKeeper.renewal : Self.retryInterval)
        sink.yield(.retry)
      }
      if reported != isServing { report(isServing) }
      reported = isServing
    }
    retry?.cancel()
    recording?.task.cancel()
    successors?.cancel()
    await ports.close()
    return isHandedOver
  }

  private func takeOver(
    _ ports: inout ProxyPorts, needsPorts: Bool, except held: Set<Int>, _ sink: AsyncStream<Event>.Continuation
  ) async -> (any DispatchSourceRead)? {
    guard let handover else { return nil }
    let inheritance = await handover.inherit()
    if inheritance.isUnanswered { log.warning("the process at the handover socket did not hand over its ports") }
    if needsPorts { _ = await ports.open(inherited: inheritance.descriptors, except: held) }
    do { return try handover.complete(inheritance) { sink.yield(.successor($0)) } } catch {
      log.warning(
        "cannot open the handover socket, so a new process cannot take over the ports: {error}",
        metadata: ["error": "\(error)"])
      return nil
    }
  }

  /// A certificate signed by a throwaway CA. It provides encryption, but no client trusts it.
  private static func defaultCertificate() throws -> (chain: [NIOSSLCertificate], key: NIOSSLPrivateKey) {
    let (name, now, validity) = ("Martlet default certificate", Date(), TimeInterval(10 * 365 * 86_400))
    let authority = try CertificateAuthority(commonName: "Martlet Ingress", now: now, validity: validity)
    let request = CertificateAuthority.Request(commonName: name, hosts: ["ingress.invalid"], isServer: true)
    let (leaf, key) = try authority.issue(request, now: now, validity: validity)
    let chain = try [leaf, authority.certificate].map {
      try NIOSSLCertificate(bytes: $0.serializeAsPEM().derBytes, format: .der)
    }
    return (chain, try NIOSSLPrivateKey(bytes: Array(key.pemRepresentation.utf8), format: .pem))
  }
}
