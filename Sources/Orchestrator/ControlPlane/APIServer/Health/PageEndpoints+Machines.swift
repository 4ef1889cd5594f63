import APICensus
import ClusterHealth
import HTTPServer
import HealthEvidence
import KubeAPI
import Primitives
import RequestHandlers

/// Takes the machines' records, and judges by them.
extension PageEndpoints {
  /// A node may report for its own machine, and an administrator for any.
  ///
  /// - Returns: the machine's plan, with the ticket for its next record.
  func receive(_ request: HTTPRequest, of user: UserInfo) async throws(StatusError) -> Value {
    guard request.method == "POST" else { throw .methodNotAllowed }
    guard request.body.count <= MachineRecord.Limits.bytes else {
      throw .tooLarge("limit is \(MachineRecord.Limits.bytes)")
    }
    guard let body = try? Value(json: request.body), var record = MachineRecord(body) else {
      throw .badRequest("the body is not a machine's record")
    }
    try await reader.waitForCache(.zero)
    if user.ownNode == record.name, isRegistered(record.name) {
      (record.backupProblems, record.virtualIP, record.holdsVirtualIP) = ([], nil, false)
      record.uploadsBackups = nil
      record.nodes.removeAll { $0 != record.name && machine(ofNode: $0) != record.name }
    } else if let why = await refusal(of: RequestInfo(path: MachineRecord.path, verb: "post"), by: user) {
      throw .forbidden(GroupResource(group: "", resource: ""), name: "", why: why)
    }
    let isTimely: Bool = evidence.tickets.isValid(body["ticket"].string, at: evidence.uptime)
    if isTimely { evidence.receive(record) }
    var plan: MachinePlan = await evidence.planner.plan(for: record.nodes)
    plan.servers = evidence.servers
    if plan.servers.contains(where: { $0.machine == record.name }) {
      plan.unreachedPorts = evidence.board.unreachedPorts(of: record.name, at: evidence.uptime)
    }
    if record.name == evidence.ownMachine { plan.auditProblem = auditLog.problem }
    var answer: Value = plan.value
    (answer["accepted"], answer["ticket"]) = (Value(isTimely), Value(evidence.tickets.ticket(at: evidence.uptime)))
    return answer
  }

  private func isRegistered(_ node: String) -> Bool {
    reader.cache.get(key: ObjectReader.nodePrefix + node, prefix: ObjectReader.nodePrefix) != nil
  }

  private func machine(ofNode name: String) -> String? {
    let prefix: String = ClusterClocks.leasePrefix
    return reader.cache.get(key: "\(prefix)kube-node-lease/\(name)", prefix: prefix)
      .flatMap { MachineMark.machine(ofLease: $0.valueWithoutManagers) }
  }

  /// The machines that owe a record, and the nodes and API servers for which none does.
  func debts(by clocks: ClusterClocks) -> (owing: Set<String>, unchecked: [String]) {
    let nodes: [(name: String, machine: String?)] = reader.cache.list(prefix: ObjectReader.nodePrefix, namespace: nil)
      .objects.map { ($0.name, clocks.machines[$0.name] ?? (hasNoHeartbeat($0) ? $0.name : nil)) }
    let servers: [MachinePlan.Server] = evidence.servers
    let owing: [String?] = nodes.map(\.machine) + servers.map(\.machine) + [evidence.ownMachine]
    return (
      Set(owing.compactMap(\.self)),
      servers.filter { $0.machine == nil }.map { "the API server at \($0.host)" }
        + nodes.filter { $0.machine == nil }.map { "the node \($0.name)" }
    )
  }

  /// Whether an agent of this release has registered the node, and has written no Lease. It may have died in between.
  private func hasNoHeartbeat(_ object: StoredObject) -> Bool {
    let prefix: String = ClusterClocks.leasePrefix
    guard reader.cache.get(key: "\(prefix)kube-node-lease/\(object.name)", prefix: prefix) == nil else { return false }
    let reported: String? = object.valueWithoutManagers["status"]["nodeInfo"]["kubeProxyVersion"].string
    return !OlderBuild.lacks(.newest, newest: reported)
  }

  func addMachines(to verdict: inout Verdict, by clocks: ClusterClocks) {
    let (owing, unchecked): (Set<String>, [String]) = debts(by: clocks)
    let prefix: String = "/registry/configmaps/"
    let bucket: String? = reader.cache.get(key: "\(prefix)kube-system/\(MachineRecord.bucketMapName)", prefix: prefix)
      .flatMap { $0.valueWithoutManagers["data"]["url"].string }
    evidence.board.judge(owing: owing, bucket: bucket, at: evidence.uptime, into: &verdict)
    verdict.skip(unchecked, why: "no supervisor of this release reports on their processes")
  }
}

extension UserInfo {
  /// The node that this user is; nil for all others.
  var ownNode: String? {
    let prefix: String = "system:node:"
    return groups.contains("system:nodes") && name.hasPrefix(prefix) ? String(name.dropFirst(prefix.count)) : nil
  }
}
