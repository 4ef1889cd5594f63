import ClusterPlan
import Foundation
import HTTP1Client
import KubeClient
import Linux
import NIOCore
import NIOSSL
import Synchronization
import TLSTrust

/// Asks API servers which history they serve, and whether it has a quorum. Connections are kept for the next round.
public final class HistoryProbe: Sendable {
  /// What proves a server, and what the probe shows to one that refuses anonymous requests.
  public struct Keys: Sendable {
    public var caBundle: String
    public var client: (certificate: String, key: String)?
    public var token: String?

    public init(caBundle: String, client: (certificate: String, key: String)? = nil, token: String? = nil) {
      (self.caBundle, self.client, self.token) = (caBundle, client, token)
    }
  }

  private static let headerName: String = "Martlet-History"
  /// Only API servers have this name in their certificates. Nodes have the cluster's CA and their own addresses too.
  private static let serverName: String = "kubernetes.default.svc"
  private static let timeouts: (connect: TimeAmount, answer: TimeAmount) = (.seconds(2), .seconds(4))
  private static let mostBytes: Int = 1 << 16

  private struct Connection: Sendable {
    var pool: HTTPConnectionPool
    var headers: [(name: String, value: String)]
  }

  /// Called for each new connection, since a rotation replaces the files.
  private let keys: @Sendable () -> Keys?
  private let connections: Mutex<[String: Connection]> = Mutex([:])

  public init(keys: @escaping @Sendable () -> Keys?) { self.keys = keys }

  /// A probe with the keys of a machine.
  public convenience init(directory: String, _ state: MachineState) {
    let isWorker: Bool = state.workerOf != nil
    let pki: String = isWorker ? "\(directory)/\(state.firstNode?.folder ?? "")/pki" : directory + "/pki"
    let client: String = pki + (isWorker ? "/node-client" : "/admin")
    self.init {
      let pair = NodeFiles.text(client + ".crt").flatMap { text in NodeFiles.text(client + ".key").map { (text, $0) } }
      return NodeFiles.text(pki + "/ca.crt").map { Keys(caBundle: $0, client: pair) }
    }
  }

  deinit { connections.withLock { for connection in $0.values { connection.pool.cut() } } }

  /// What an API server adds to `/version`: its time, a space, and the claim in the `HistoryRecord` at `path`.
  public static func header(ofFile path: String) -> (name: String, value: String)? {
    guard let claim = (try? Disk.read(path))?.prefix(while: { (0x20...0x7E).contains($0) }) else { return nil }
    return (headerName, "\(HistoryRecord.now) " + String(decoding: claim, as: UTF8.self))
  }

  /// Asks the servers at the same time. Those that are silent or have another CA are left out.
  ///
  /// - Parameter own: if all servers belong to this history, none is asked for its quorum, which costs a read.
  public func ask(_ urls: [String], quietFor own: HistoryClaim? = nil) async -> [ServerAnswer] {
    connections.withLock { all in
      for url in all.keys where !urls.contains(url) { all.removeValue(forKey: url)?.pool.cut() }
    }
    var answers: [ServerAnswer] = []
    for task in urls.map({ url in Task { await claim(of: url) } }) {
      if let answer = await task.value { answers.append(answer) }
    }
    if let own, answers.allSatisfy({ $0.claim.map(own.isSame) ?? (own.kind == .original) }) { return answers }
    let quorums: [Task<Bool, Never>] = answers.map { answer in Task { await hasQuorum(at: answer.url) } }
    for index in answers.indices { answers[index].hasQuorum = await quorums[index].value }
    return answers
  }

  /// `/readyz` fails fast, but lags by seconds, so a read from the store confirms it.
  private func hasQuorum(at url: String) async -> Bool {
    for path in ["/readyz", "/api/v1/namespaces/kube-public/configmaps/cluster-info"] {
      // A server that refuses every credential may well be in use.
      guard let status = await get(path, at: url)?.status, status < 500 else { return false }
    }
    return true
  }

  /// Asks for the cluster that a restore comes from.
  ///
  /// That cluster may have replaced its CA since the backup, so any API server that is ready at the virtual IP counts.
  public func askOriginal(_ urls: [String], virtualIP: String?) async -> [ServerAnswer] {
    guard let virtualIP else { return await ask(urls) }
    let stranger: Task<Int?, Never> = Task {
      guard let pool = Self.pool(for: virtualIP, tls: .client(verifies: false)) else { return nil }
      defer { pool.cut() }
      return await Self.get("/readyz", over: Connection(pool: pool, headers: []))?.status
    }
    let answers: [ServerAnswer] = await ask(urls + [virtualIP])
    guard await stranger.value == 200, !answers.contains(where: { $0.url == virtualIP }) else { return answers }
    return answers + [ServerAnswer(url: virtualIP, claim: nil, hasQuorum: true)]
  }

  private func claim(of url: String) async -> ServerAnswer? {
    // A server that is starting doesn't know its version yet.
    guard let response = await get("/version", at: url), [200, 401, 403].contains(response.status) else { return nil }
    let words: [Substring] = response.header(Self.headerName.lowercased())?.split(separator: " ", maxSplits: 1) ?? []
    guard words.count == 2, let time = UInt32(words[0]),
      let claim = try? JSONDecoder().decode(HistoryClaim.self, from: Data(words[1].utf8)),
      (0...Int64(UInt32.max)).contains(claim.since)
    else { return ServerAnswer(url: url, claim: nil, hasQuorum: false) }
    return ServerAnswer(url: url, claim: claim, hasQuorum: false, clockLead: Int64(time) - HistoryRecord.now)
  }

  /// Tries without credentials first: those of a backup may have been revoked.
  private func get(_ path: String, at url: String) async -> IncomingResponse? {
    var connection: Connection? = connections.withLock { $0.removeValue(forKey: url) } ?? connect(url, signsIn: false)
    var response: IncomingResponse? = await Self.get(path, over: connection)
    if [401, 403].contains(response?.status) {
      connection?.pool.cut()
      connection = connect(url, signsIn: true)
      response = await Self.get(path, over: connection) ?? response
    }
    guard response != nil, let kept = connection else {
      connection?.pool.cut()
      return response
    }
    connections.withLock { $0.updateValue(kept, forKey: url) }?.pool.cut()
    return response
  }

  private static func get(_ path: String, over connection: Connection?) async -> IncomingResponse? {
    guard let connection else { return nil }
    var request: OutgoingRequest = OutgoingRequest(method: "GET", target: path)
    request.headers = connection.headers
    guard let response = try? await connection.pool.send(request, headTimeout: timeouts.answer, isRepeatable: true),
      (try? await response.body.collect(limit: mostBytes)) != nil
    else { return nil }
    return response
  }

  private func connect(_ url: String, signsIn: Bool) -> Connection? {
    // An empty bundle would stand for the system's CAs.
    guard let keys = keys(), !keys.caBundle.isEmpty, var tls = try? TLSConfiguration.client(trusting: keys.caBundle)
    else { return nil }
    if signsIn, let client = keys.client { try? tls.present(certificate: client.certificate, key: client.key) }
    let token: String? = signsIn ? keys.token : nil
    return Self.pool(for: url, tls: tls).map {
      Connection(pool: $0, headers: token.map { [("Authorization", "Bearer " + $0)] } ?? [])
    }
  }

  private static func pool(for url: String, tls: TLSConfiguration) -> HTTPConnectionPool? {
    guard let server = Kubeconfig.Server(url: url) else { return nil }
    var settings: HTTPConnectionPool.Settings = .init(host: server.host, port: server.port, tls: tls)
    (settings.serverName, settings.connectTimeout, settings.bodyTimeout) = (
      serverName, timeouts.connect, timeouts.answer
    )
    return try? HTTPConnectionPool(settings: settings)
  }
}
