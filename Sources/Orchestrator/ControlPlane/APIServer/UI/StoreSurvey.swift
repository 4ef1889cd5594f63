import ClusterHealth
import EtcdTransport
import EtcdWire
import Foundation
import HostEnvironment
import KubeAPI
import KubeClient
import NIOPosix
import Primitives

/// Asks each member of the store for its status, as `etcdctl endpoint status --cluster` does. It works with etcd too.
actor StoreSurvey {
  enum Limits {
    /// The timeout of each call. A member that takes longer is shown as not responding.
    static let patience: Duration = .seconds(1)
    /// Minimum time between two surveys, however many clients ask.
    static let interval: Duration = .milliseconds(500)
  }

  private let endpoints: [StoreClient.Endpoint]
  private let connect: StoreClient.Connect
  private var clients: [StoreClient.Endpoint: StoreClient] = [:]
  /// The last list that a member gave.
  private var roster: [Fields] = []
  private var survey: (began: MonotonicTime, result: Task<Value, Never>)?
  private var isSurveying = false

  init(_ configuration: KubeAPIServer.Configuration, group: MultiThreadedEventLoopGroup) {
    endpoints = configuration.storeEndpoints
    connect = HTTP2Transport.connector(group: group) {
      guard let directory = configuration.dataDirectory, !configuration.storeEndpoints.contains(where: \.isSecure),
        // A cluster that has never been open to other machines has no certificates for its store, and a restored one
        // may have only their CA.
        FileManager.default.fileExists(atPath: "\(directory)/pki/etcd/member.crt")
      else { return try configuration.storeTLS() }
      // Under `martlet up` the endpoint is this machine's member, on the loopback. The other members accept that
      // member's certificate.
      let texts = try ["ca.crt", "member.crt", "member.key"].map {
        try String(contentsOfFile: "\(directory)/pki/etcd/\($0)", encoding: .utf8)
      }
      return HTTP2Transport.TLS(roots: texts[0], certificate: texts[1], key: texts[2])
    }
  }

  /// False for a store in this process, which has no members.
  nonisolated var hasEndpoints: Bool { !endpoints.isEmpty }

  func members() async -> Value {
    if let survey, isSurveying || .now - survey.began < Limits.interval { return await survey.result.value }
    isSurveying = true
    let result = Task {
      defer { isSurveying = false }
      return await ask()
    }
    survey = (.now, result)
    return await result.value
  }

  private struct Report: Sendable {
    /// etcd's StatusResponse.
    let status: Fields
    /// The latency of a linearizable read, which needs the leader and a quorum; nil if the read failed.
    let latency: Duration?
    /// etcd's MemberListResponse.
    let list: Fields?

    var header: Fields { status.message(1) }
  }

  private func ask() async -> Value {
    var reports = await self.reports(of: endpoints)
    if let list = reports.max(by: { $0.status.number(7) < $1.status.number(7) })?.list {
      roster = list.bytes(2).map(Fields.init)
    }
    func report(of member: Fields) -> Report? { reports.first { $0.header.number(2) == member.number(1) } }
    let others = roster.filter { report(of: $0) == nil }.compactMap(Self.endpoint)
    reports += await self.reports(of: others.filter { !endpoints.contains($0) })
    for (endpoint, client) in clients where !endpoints.contains(endpoint) && !others.contains(endpoint) {
      client.close()
      clients[endpoint] = nil
    }
    let committed = reports.map { $0.status.number(5) }.max() ?? 0
    let members = roster.map { member -> Value in
      var value: Value = [
        "id": Value(String(member.number(1), radix: 16)), "name": Value(member.texts(2).first),
        "urls": Value(member.texts(4)), "peerURLs": Value(member.texts(3)), "role": "silent",
        "learner": Value(member.number(5) != 0),
      ]
      guard let report = report(of: member) else { return value }
      let (status, leader) = (report.status, report.status.number(4))
      value["role"] = leader == member.number(1) ? "leader" : leader == 0 ? "leaderless" : "follower"
      value["version"] = Value(status.texts(2).first)
      value["revision"] = Value(report.header.number(3))
      value["term"] = Value(status.number(6))
      value["lag"] = Value(committed - min(status.number(7), committed))
      value["size"] = Value(status.number(3))
      value["quota"] = Value(status.number(12))
      value["errors"] = Value(status.texts(8))
      if let latency = report.latency { value["latency"] = .double(latency / .milliseconds(1)) }
      return value
    }
    return [
      "members": .array(members), "problems": Value(Verdict.problems(ofStore: members)),
      "time": .double(Timestamp.now.date.timeIntervalSince1970 * 1_000),
    ]
  }

  /// The first member of `martlet up` advertises the loopback to clients until its first restart after a join. Its
  /// client port lies just below its peer port.
  private static func endpoint(of member: Fields) -> StoreClient.Endpoint? {
    let client: StoreClient.Endpoint? = member.texts(4).first.flatMap(StoreClient.Endpoint.init)
    guard client?.host == "127.0.0.1", let url = member.texts(3).first, let peer = StoreClient.Endpoint(url),
      peer.isSecure,
      peer.port - 1 == client?.port, let colon = url.lastIndex(of: ":")
    else { return client }
    return StoreClient.Endpoint("\(url[...colon])\(peer.port - 1)")
  }

  private func reports(of endpoints: [StoreClient.Endpoint]) async -> [Report] {
    let asked = endpoints.map { endpoint in
      let client = clients[endpoint] ?? StoreClient(endpoints: [endpoint], connect: connect)
      clients[endpoint] = client
      return Task { await Self.report(client) }
    }
    var reports: [Report] = []
    for task in asked { if let report = await task.value { reports.append(report) } }
    return reports
  }

  private static func report(_ client: StoreClient) async -> Report? {
    func call(_ method: String, _ request: [UInt8] = []) async -> Fields? {
      (try? await client.call("/etcdserverpb." + method, request, isSafe: true, timeout: Limits.patience))
        .map(Fields.init)
    }
    guard let list = await call("Cluster/MemberList") else { return nil }
    let start = MonotonicTime.now
    // Time a read of the key "\0", which doesn't exist.
    let latency = await call("KV/Range", [0x0A, 1, 0]).map { _ in MonotonicTime.now - start }
    return await call("Maintenance/Status").map { Report(status: $0, latency: latency, list: list) }
  }
}

/// A protobuf message accessed by field number, since the API server links no generated message types. Fields that
/// can't be parsed are treated as absent.
private struct Fields: Sendable {
  private var numbers: [UInt32: UInt64] = [:]
  private var pieces: [UInt32: [[UInt8]]] = [:]

  init(_ message: [UInt8]) {
    try? message.withUnsafeBytes { bytes in
      var reader = FieldReader(bytes)
      while try reader.next() {
        let field = reader.fieldNumber
        switch reader.tag & 7 {
        case 0: numbers[field] = try reader.varint()
        case 2: pieces[field, default: []].append(Array(try reader.bytes()))
        default: try reader.skip()
        }
      }
    }
  }

  func number(_ field: UInt32) -> UInt64 { numbers[field] ?? 0 }
  func bytes(_ field: UInt32) -> [[UInt8]] { pieces[field] ?? [] }
  func texts(_ field: UInt32) -> [String] { bytes(field).map { String(decoding: $0, as: UTF8.self) } }
  func message(_ field: UInt32) -> Fields { Fields(bytes(field).first ?? []) }
}
