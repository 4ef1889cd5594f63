import EtcdTransport
import HTTPServer
import KubeAPI
import KubeSchema
import Primitives
import RequestHandlers

/// Serves `martlet version`. GET lists the obstacles to the newest version, and POST `?to=1.36` raises the cluster's
/// version.
public struct VersionEndpoint: Sendable {
  public static let path: String = "/martlet/version"
  /// Obstacles in one answer.
  private static let mostObstacles: Int = 20

  let keeper: VersionKeeper
  let reader: ObjectReader
  /// Nil where the store's members are no control-plane machines.
  let survey: StoreSurvey?
  /// This server's report, by its address. A server on the loopback has no lease to report in.
  let own: [String: Value]

  func answer(_ request: HTTPRequest) async throws(StatusError) -> HTTPResponse {
    if request.method == "GET" {
      let obstacles: [String] = try await obstacles(to: .newest)
      return .json([
        "version": Value(keeper.current.description), "newestVersion": Value(KubernetesVersion.newest.description),
        "obstacles": Value(obstacles),
      ])
    }
    guard request.method == "POST" else { throw .methodNotAllowed }
    guard let version: KubernetesVersion = request.target.value(of: "to").flatMap({ KubernetesVersion($0) }) else {
      throw .badRequest(
        "this API server's build supports Kubernetes \(KubernetesVersion.oldest) to \(KubernetesVersion.newest)")
    }
    guard version >= keeper.current else {
      throw .badRequest(
        "the cluster serves Kubernetes \(keeper.current), and a version can't be lowered: restore an earlier snapshot")
    }
    if version > keeper.current, case let obstacles = try await obstacles(to: version), !obstacles.isEmpty {
      throw StatusError(code: 409, reason: .conflict, message: obstacles.joined(separator: "; "))
    }
    do { try await keeper.raise(to: version) } catch { throw .internalError("\(error)") }
    return .json(["version": Value(keeper.current.description)])
  }

  private func obstacles(to version: KubernetesVersion) async throws(StatusError) -> [String] {
    let members: [Value]? = await survey?.members()["members"].elements
    if members?.allSatisfy({ $0["latency"].isNull }) == true {
      throw .serviceUnavailable("cannot check the store's members: none of them answered")
    }
    let nodes: String = ObjectReader.nodePrefix
    try await reader.syncCache()
    try reader.cache.checkDecrypted(prefix: nodes, namespace: "")
    var builds: ClusterBuilds = ClusterBuilds(
      servers: own, members: members ?? [], nodes: reader.cache.values(prefix: nodes).map(NodeView.init))
    builds.customResources = Set(reader.scheme().resources.filter { $0.structure != nil }.map(\.groupResource))
    let leases: [UInt8] = Array(Bootstrap.addressPrefix.utf8)
    let page: StorePage = try await storing { () throws(StoreError) in
      try await reader.store.read(StoreQuery(.prefix(leases)))
    }
    for record in page.records {
      builds.servers[String(decoding: record.key.dropFirst(leases.count), as: UTF8.self)] =
        (try? Value(json: record.value)) ?? [:]
    }
    let all: [String] = builds.obstacles(to: version) + reader.cache.malformedObstacles(to: version)
    return all.prefix(Self.mostObstacles)
      + (all.count > Self.mostObstacles ? ["\(all.count - Self.mostObstacles) more"] : [])
  }
}
