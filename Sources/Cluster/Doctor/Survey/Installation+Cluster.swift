import ClusterPlan
import Foundation
import HTTP1Client
import IngressRules
import KubeAPI
import KubeClient
import Linux
import Machines
import NIOSSL
import Primitives
import Supervisor
import TLSTrust
import TransportSecurity

extension Installation {
  private static let userAgent: String = "martlet-doctor"
  private static let readiness: String = "/readyz?verbose"
  private static let readinessBytes: Int = 8 << 10

  func store() async throws -> [Finding] {
    _ = try nodes.get()
    guard Disk.exists(directory + "/store") else { return try await apiServers().storeFindings }
    let endpoints = try DataDirectory.lastStoreEndpoints(directory)
    // Use one client per endpoint: a client of all endpoints would wait for a member that hangs.
    let views = await endpoints.concurrentMap { url in
      async let committed = try? members(at: url, isLinearizable: true)
      let list = try? await members(at: url)
      return (list: list, hasQuorum: await committed != nil)
    }
    guard let list = views.compactMap(\.list).first else {
      throw Finding.failure(
        "StoreDown", "no member answers at \(endpoints.listed)",
        remedy: "start Martlet, and read the store's logs in \(directory)/logs")
    }
    let asked = await list.members.concurrentMap { member in
      let url: String = member.probeURL
      var facts = StoreFacts.Member(name: member.name, url: url, isLearner: member.isLearner)
      do { _ = try await members(at: url) } catch { facts.error = ConnectionFailureText.plain("\(error)") }
      return facts
    }
    var facts: StoreFacts = StoreFacts(members: asked, hasQuorum: views.contains(where: \.hasQuorum))
    if !facts.hasQuorum { facts.errors = await StoreMembership.leaderlessReport(directory: directory)?.errors ?? [] }
    return facts.findings
  }

  private func members(at url: String, isLinearizable: Bool = false) async throws -> MemberList {
    let store = try StoreMembership(
      endpoints: [url], directory: directory, timeout: Checkup.Limits.answer / 2)
    return try await Self.answer {
      // Retry, so that a leader election isn't reported as a lost quorum.
      for _ in 0..<(isLinearizable ? 12 : 2) {
        if let list = try? await store.list(isLinearizable: isLinearizable) { return list }
        try await Task.sleep(for: Checkup.Limits.answer / 16)
      }
      return try await store.list(isLinearizable: isLinearizable)
    }
  }

  func apiServers() async throws -> APIFacts {
    let own = server == nil ? try await blocking { try kubeconfig() } : nil
    let known: [Kubeconfig.Server] = server.map { [$0] } ?? own?.servers ?? []
    let servers = await known.concurrentMap { server -> APIFacts.Server in
      do {
        let (status, text) = try await Self.answer { () -> (status: Int, text: String) in
          guard var own else { return try await Self.askAnonymously(server).answer }
          own.servers = [server]
          return try await APIClient(own, userAgent: Self.userAgent, responseBytes: Self.readinessBytes)
            .text(Self.readiness)
        }
        return APIFacts.Server(url: "\(server)", status: status, text: text)
      } catch { return APIFacts.Server(url: "\(server)", text: ConnectionFailureText.plain("\(error)")) }
    }
    // Machines that have left stay on the list of servers.
    guard servers.contains(where: { $0.status == nil }), let ready = servers.first(where: { $0.status == 200 }),
      let nodes = try? await listNodes(at: Kubeconfig.Server(url: ready.url))
    else { return APIFacts(servers: servers) }
    let hosts = ["127.0.0.1"] + nodes.flatMap { $0.object["status"]["addresses"].elements.map { $0["address"].string } }
    return APIFacts(
      servers: servers.filter { $0.status != nil || hosts.contains(Kubeconfig.Server(url: $0.url)?.host) })
  }

  /// The verdict of `martlet status`. A fault elsewhere in the cluster is only a warning about this machine.
  func verdict() async throws -> [Finding] {
    let client: APIClient = try APIClient(try await blocking { try kubeconfig() }, userAgent: Self.userAgent)
    do {
      let status: Value = try await Self.answer(within: timeout * 0.8) { try await client.get("/ui/data/status") }
      let machine: String = NodeName.ofMachine(
        firstNode: (try? nodes.get())?.first?.name, address: (try? state.get())?.address ?? "")
      return VerdictFacts(status: status, machine: machine).findings
    } catch {
      throw Finding.skipped(
        "NoAPI", ConnectionFailureText.plain("cannot get the verdict: \(error)"), remedy: "see the 'api' check")
    }
  }

  /// The ports that a node's Ingress holds; none if the API doesn't answer.
  func ingressPorts(of name: String) async -> [Int] {
    let node: Value? = try? await Self.answer(within: timeout / 3) {
      try await APIClient(try await blocking { try kubeconfig() }, userAgent: Self.userAgent).get(.nodes, name: name)
    }
    return IngressPorts(node: node ?? .null).states.filter { $0.value == .held }.keys.sorted()
  }

  func clock() async throws -> ClockFacts {
    let servers = try await blocking { server.map { [$0] } ?? ServerFile(directory: directory).servers }
    let own = Machine.addresses().map(\.description)
    async let readings = servers.filter { !own.contains($0.host) }.concurrentMap { server -> ClockFacts.Reading? in
      let sent = Date.now
      guard let date = try? await Self.answer({ try await Self.askAnonymously(server).date }),
        let time = Date(http: date)
      else { return nil }
      return ClockFacts.Reading(server: "\(server)", sent: sent, received: .now, time: time)
    }
    var facts = try await blocking {
      var past: [String: Date] = [:]
      past["this program"] = try? Date(BuildStamp.current.date, strategy: .iso8601)
      for certificate in (try? certificates().certificates) ?? [] { past[certificate.path] = certificate.start }
      let state = try? SystemProgram("timedatectl").output(["show", "--property=NTPSynchronized", "--value"])
      return ClockFacts(now: .now, past: past, isSynchronized: state.map { $0.starts(with: "yes".utf8) })
    }
    facts.readings = await readings.compactMap(\.self)
    return facts
  }

  func otherNodes() async throws -> NodeFacts {
    let deadline = ContinuousClock.now + timeout - Checkup.Limits.answer * 1.5
    var facts = NodeFacts()
    var listed: Set<String>?
    do {
      let nodes = try await listNodes()
      listed = Set(nodes.map(\.name))
      var probes = nodes.map { node in
        Probe(
          host: node.address("InternalIP") ?? node.address("ExternalIP") ?? "",
          port: node.object["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].int ?? 0)
      }[...]
      facts.nodes = zip(nodes, probes).map { node, probe in
        .init(name: node.name, place: "\(probe.host) port \(probe.port)", isReady: node.isReady)
      }
      repeat {
        let batch = probes.prefix(Checkup.Limits.sockets)
        probes = probes.dropFirst(batch.count)
        let ended = try await blocking { Probe.run(Array(batch)) }
        for (index, probe) in zip(batch.indices, ended) { facts.nodes[index].contact = probe.contact }
      } while !probes.isEmpty && .now < deadline
    } catch { facts.obstacles = [Finding(error)] }
    let agents = await agents.value
    if let listed { facts.unregistered = agents.settings.map(\.name).filter { !listed.contains($0) } }
    facts.reports = agents.reports
    facts.obstacles += agents.obstacles
    return facts
  }

  private func listNodes(at server: Kubeconfig.Server? = nil) async throws -> [NodeView] {
    var own = try await blocking { try kubeconfig() }
    if let server { own.servers = [server] }
    let client = try APIClient(own, userAgent: Self.userAgent)
    do {
      // From the server's cache, which needs no quorum.
      let list = try await Self.answer(within: timeout * 0.6) { try await client.list(.nodes, resourceVersion: "0") }
      return list["items"].elements.map(NodeView.init)
    } catch {
      throw Finding.skipped(
        "NoAPI", ConnectionFailureText.plain("cannot list the nodes: \(error)"), remedy: "see the 'api' check")
    }
  }

  /// Verifies nothing and so sends no credentials: a machine has no CA before it joins, and with a wrong clock it
  /// accepts no certificate.
  private static func askAnonymously(
    _ server: Kubeconfig.Server
  ) async throws -> (answer: (status: Int, text: String), date: String?) {
    let tls: TLSConfiguration = .client(verifies: false)
    let pool = try HTTPConnectionPool(settings: .init(host: server.host, port: server.port, tls: tls))
    defer { pool.close() }
    let response = try await pool.send(OutgoingRequest(method: "GET", target: readiness), isRepeatable: false)
    let text = String(decoding: try await response.body.collect(limit: readinessBytes), as: UTF8.self)
    return ((response.status, text), response.header("date"))
  }

  private static func answer<Answer: Sendable>(
    within timeout: Duration = Checkup.Limits.answer, _ request: @escaping @Sendable () async throws -> Answer
  ) async throws -> Answer {
    guard let answer = try await abandoning(after: timeout, request) else {
      throw StartFailure("no answer within \(timeout.components.seconds) s")
    }
    return answer
  }
}

extension Date {
  /// Reads `Sun, 06 Nov 1994 08:49:37 GMT`.
  init?(http text: String) {
    let words = text.split(separator: " ")
    let months = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(separator: " ")
    guard words.count == 6, let month = months.firstIndex(of: words[2]) else { return nil }
    try? self.init("\(words[3])-\(month < 9 ? "0" : "")\(month + 1)-\(words[1])T\(words[4])Z", strategy: .iso8601)
  }
}
