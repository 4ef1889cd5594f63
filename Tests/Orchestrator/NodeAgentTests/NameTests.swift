import DNS
import Glibc
import KubeAPI
import Logging
import NIOPosix
import Primitives
import TestKit
import Testing

@testable import ClusterDNS

/// The names of a cluster's services, and whom pods ask for them.
@Suite struct NameTests {
  private static let services: [Value] = [
    service("web", ["clusterIP": "10.96.0.7", "ports": [["name": "http", "port": 80, "protocol": "TCP"]]]),
    service("db", ["clusterIP": "None"]), service("idle", ["clusterIP": "None"]),
    service("far", ["type": "ExternalName", "externalName": "Example.org."]),
    service("dual", ["clusterIP": "10.96.0.8", "clusterIPs": ["10.96.0.8", "fd00::a8"]]),
    service("first", ["type": "ExternalName", "externalName": "second.shop.svc.cluster.local"]),
    service("second", ["type": "ExternalName", "externalName": "web.shop.svc.cluster.local"]),
    service("loop", ["type": "ExternalName", "externalName": "loop.shop.svc.cluster.local"]),
  ]
  private static let slice: Value = [
    "ports": [["name": "sql", "port": 5432, "protocol": "TCP"]],
    "endpoints": [
      ["addresses": ["10.244.0.5"], "hostname": "db-0", "conditions": ["ready": true]],
      ["addresses": ["10.244.0.6"], "conditions": ["ready": true]],
      ["addresses": ["10.244.0.7"], "conditions": ["ready": false]],
    ],
  ]

  private static func service(_ name: String, _ spec: Value) -> Value {
    ["metadata": ["name": Value(name), "namespace": "shop"], "spec": spec]
  }

  private static let names = ClusterNames(
    domain: "cluster.local",
    service: { namespace, name in
      services.first { $0["metadata"]["name"].string == name && namespace == "shop" }
    }, slices: { $1 == "db" ? [slice] : [] }, hasServices: { $0 == "shop" }, services: { _ in services })

  /// What a name stands for, in words.
  private func answer(_ name: String, _ type: DomainNameQuery.RecordType = .address) -> String {
    switch Self.names.answer(name, type) {
    case .noSuchName: return "no such name"
    case .unknown: return "unknown"
    case .elsewhere(let alias): return "\(alias.content)"
    case .records(let records):
      return records.map { record in
        switch record.content {
        case .address(let bytes): IPAddress(bytes: bytes)?.description ?? ""
        case .alias(let name), .pointer(let name), .text(let name), .zone(let name, _): name
        case .service(let service): "\(service.target):\(service.port)"
        }
      }.joined(separator: " ")
    }
  }

  @Test(
    "Services, their endpoints and pods have names",
    arguments: [
      ("web.shop.svc.cluster.local", "10.96.0.7"), ("db.shop.svc.cluster.local", "10.244.0.5 10.244.0.6"),
      ("db-0.db.shop.svc.cluster.local", "10.244.0.5"), ("10-244-0-6.db.shop.svc.cluster.local", "10.244.0.6"),
      ("db-9.db.shop.svc.cluster.local", "no such name"), ("idle.shop.svc.cluster.local", "no such name"),
      ("web.other.svc.cluster.local", "no such name"), ("shop.svc.cluster.local", ""),
      ("10-244-0-9.shop.pod.cluster.local", "10.244.0.9"), ("svc.cluster.local", ""),
      ("far.shop.svc.cluster.local", "alias(\"example.org\")"), ("example.org", "unknown"),
      ("notcluster.local", "unknown"), ("shop.pod.cluster.local", ""), ("dns-version.cluster.local", ""),
    ])
  func addresses(name: String, expected: String) { #expect(answer(name) == expected) }

  @Test func otherRecords() {
    #expect(answer("web.shop.svc.cluster.local", .longAddress) == "")
    #expect(answer("_http._tcp.web.shop.svc.cluster.local", .service) == "web.shop.svc.cluster.local:80")
    #expect(
      answer("_sql._tcp.db.shop.svc.cluster.local", .service)
        == "db-0.db.shop.svc.cluster.local:5432 10-244-0-6.db.shop.svc.cluster.local:5432")
    #expect(answer("_sql._udp.db.shop.svc.cluster.local", .service) == "no such name")
    #expect(answer("7.0.96.10.in-addr.arpa", .pointer) == "web.shop.svc.cluster.local")
    #expect(answer("5.0.244.10.in-addr.arpa", .pointer) == "db-0.db.shop.svc.cluster.local")
    #expect(answer("1.1.1.1.in-addr.arpa", .pointer) == "unknown")
    #expect(answer("dns-version.cluster.local", .text) == "1.1.0")
    #expect(answer("cluster.local", .zone) == "ns.dns.cluster.local")
    #expect(answer("db.shop.svc.cluster.local", .service) == answer("_sql._tcp.db.shop.svc.cluster.local", .service))
  }

  @Test func `IPv6 addresses have names`() {
    #expect(answer("dual.shop.svc.cluster.local") == "10.96.0.8")
    #expect(answer("dual.shop.svc.cluster.local", .longAddress) == "fd00::a8")
    #expect(answer("fd00--7.shop.pod.cluster.local", .longAddress) == "fd00::7")
    let zone = String(repeating: "0.", count: 28) + "d.f.ip6.arpa"
    #expect(answer("8.a." + zone, .pointer) == "dual.shop.svc.cluster.local")
    for other in ["9.a.", "a.", "08.a.", "x.a."] { #expect(answer(other + zone, .pointer) == "unknown") }
  }

  private let server: NameServer = NameServer(
    names, resolver: NodeResolver { _ in "" }, idleTimeout: .seconds(2), group: MultiThreadedEventLoopGroup.singleton,
    logger: Logger(label: "test"))

  private func question(_ service: String) -> [UInt8] {
    DomainNameQuery.question(service + ".shop.svc.cluster.local", .address)
  }

  @Test func `a chain of ExternalNames is followed, and a loop fails`() async throws {
    let chain = try #require(await server.answer(question("first"), isStream: false))
    #expect(try DomainNameMessage.addresses(in: chain) == [[10, 96, 0, 7]] && chain[7] == 3)
    let loop = try #require(await server.answer(question("loop"), isStream: false))
    #expect(loop[3] & 0x0F == 2)
  }

  @Test func `a malformed query gets an error, and a response gets nothing`() async {
    let good = question("web")
    func changed(_ index: Int, to byte: UInt8) -> [UInt8] { good[..<index] + [byte] + good[(index + 1)...] }
    var cases: [([UInt8], UInt8?)] = good.indices.map { (Array(good[..<$0]), $0 < 12 ? nil : 1) }
    cases += [(changed(5, to: 2), 1), (changed(2, to: 0x28), 4), (changed(good.count - 1, to: 3), 5)]
    cases.append((changed(2, to: 0x80), nil))
    for (message, code) in cases {
      let response = await server.answer(message, isStream: false)
      #expect(response?[3] == code)
      guard let response else { continue }
      #expect(response.count <= message.count && response[..<2] == good[..<2])
      #expect(await server.answer(response, isStream: false) == nil)
    }
  }

  @Test func `a TCP connection is closed only when it is idle`() async throws {
    let port = try Loopback.freePort()
    let (opened, sink) = AsyncStream.makeStream(of: Void.self)
    let serving = Task { await server.run(address: "127.0.0.1", port: port) { sink.finish() } }
    defer { serving.cancel() }
    for await _ in opened {}
    let query = question("web")
    let (bytes, isClosed) = try await NIOThreadPool.singleton.runIfActive {
      let connection = try LoopbackConnection(port: port)
      for _ in 0..<25 where connection.send([0, UInt8(query.count)] + query) { usleep(100_000) }
      return connection.receiveAll(seconds: 300)
    }
    let response = try #require(await server.answer(query, isStream: true))
    #expect(isClosed && bytes.count == 25 * (response.count + 2))
  }

  @Test(arguments: [("127.0.0.1", "127.0.0.1"), ("::1", "::1"), ("127.0.0.53", "192.0.2.1")])
  func `a resolver on the loopback is used, but for systemd's stub`(own: String, expected: String) {
    #expect(NodeResolver { "nameserver \($0 == "/etc/resolv.conf" ? own : "192.0.2.1")" }.upstreams == [expected])
  }

  @Test func `answers vary in order, and empty ones name the zone`() async throws {
    func ask(_ name: String, _ type: DomainNameQuery.RecordType) async -> [UInt8] {
      await server.answer(DomainNameQuery.question(name + ".shop.svc.cluster.local", type), isStream: false) ?? []
    }
    var firsts: Set<[UInt8]?> = []
    for _ in 0..<64 { firsts.insert(try DomainNameMessage.addresses(in: await ask("db", .address)).first) }
    #expect(firsts.count == 2)
    // The code, and how many answers, authorities and additional records there are.
    let answers = await [ask("web", .longAddress), ask("idle", .address), ask("db", .service)]
    let heads = answers.map { answer -> [UInt8] in [answer[3] & 0x0F, answer[7], answer[9], answer[11]] }
    #expect(heads == [[0, 0, 1, 0], [3, 0, 1, 0], [0, 2, 0, 2]])
  }

  @Test func `an answer that is too long for a datagram comes whole over TCP`() async throws {
    let endpoints = (1...60).map { ["addresses": [Value("10.1.0.\($0)")]] as Value }
    let far = ClusterNames(
      domain: "far.test", service: { _, _ in Self.service("all", ["clusterIP": "None"]) },
      slices: { _, _ in [["endpoints": .array(endpoints)]] }, hasServices: { _ in false }, services: { _ in [] })
    func server(_ names: ClusterNames, upstreamPort: Int) -> NameServer {
      NameServer(
        names, resolver: NodeResolver { _ in "nameserver 127.0.0.1\n" }, upstreamPort: upstreamPort,
        group: MultiThreadedEventLoopGroup.singleton, logger: Logger(label: "test"))
    }
    let port = try Loopback.freePort()
    let upstream = server(far, upstreamPort: 1)
    let serving = Task { await upstream.run(address: "127.0.0.1", port: port) }
    defer { serving.cancel() }
    let near = server(Self.names, upstreamPort: port)
    let question = DomainNameQuery.question("all.shop.svc.far.test", .address)
    var found = 0
    for _ in 0..<100 where found < 60 {
      let answer = await near.answer(question, isStream: true) ?? []
      found = (try? DomainNameMessage.addresses(in: answer).count) ?? 0
      if found < 60 { try await Task.sleep(for: .milliseconds(20)) }
    }
    #expect(found == 60)
    let short = try #require(await near.answer(question, isStream: false))
    #expect(short.count <= 512)
  }

  @Test func `a node that asks itself names those that it asks`() {
    let files = [
      "/etc/resolv.conf": "nameserver 127.0.0.53\n", "/run/systemd/resolve/resolv.conf": "nameserver 192.0.2.1\n",
    ]
    #expect(ResolverConfiguration.ofNode { files[$0] } == "nameserver 192.0.2.1\n")
    #expect(ResolverConfiguration.ofNode { $0 == "/etc/resolv.conf" ? files[$0] : nil } == "nameserver 127.0.0.53\n")
    #expect(ResolverConfiguration.ofNode { _ in "nameserver 9.9.9.9\n" } == "nameserver 9.9.9.9\n")
  }

  @Test(
    "A pod asks whom its policy names",
    arguments: [
      (
        [:],
        "search shop.svc.cluster.local svc.cluster.local cluster.local lan\nnameserver 10.244.0.1\noptions ndots:5\n"
      ),
      (["dnsPolicy": "Default"], "search lan\nnameserver 192.0.2.1\noptions edns0\n"),
      (
        ["dnsPolicy": "ClusterFirst", "hostNetwork": true],
        "search lan\nnameserver 192.0.2.1\noptions edns0\n"
      ),
      (
        [
          "dnsPolicy": "None",
          "dnsConfig": ["nameservers": ["9.9.9.9"], "options": [["name": "ndots", "value": "2"]]],
        ], "nameserver 9.9.9.9\noptions ndots:2\n"
      ),
      (
        ["dnsConfig": ["searches": ["more"], "options": [["name": "ndots", "value": "1"]]]],
        "search shop.svc.cluster.local svc.cluster.local cluster.local lan more\n"
          + "nameserver 10.244.0.1\noptions ndots:1\n"
      ),
    ] as [(Value, String)])
  func resolver(spec: Value, expected: String) {
    let node = ResolverConfiguration("# The node's.\nnameserver 192.0.2.1\nsearch lan\noptions edns0\n")
    let found = ResolverConfiguration.ofPod(
      spec, namespace: "shop", node: node,
      cluster: .init(server: "10.244.0.1", domain: "cluster.local"))
    #expect(found.text == expected)
  }

  @Test func `pods ask the Service kube-dns once it selects name servers`() {
    func server(_ change: Value = [:], pod: Value = [:], flag: String? = nil) -> [String] {
      var spec: Value = ["clusterIP": "10.96.0.10", "selector": ["a": "b"]]
      spec["ports"] = [["port": 53, "protocol": "UDP"]]
      for member in change.members { spec[member.key] = member.value }
      let cluster = ResolverConfiguration.Cluster(given: flag, builtIn: "10.244.0.1", domain: "cluster.local")?
        .following([["metadata": ["namespace": "kube-system", "name": "kube-dns"], "spec": spec]])
      return ResolverConfiguration.ofPod(pod, namespace: "a", node: .init("nameserver ::1"), cluster: cluster).servers
    }
    #expect(server() == ["10.96.0.10"])
    #expect(server(flag: "192.0.2.53") == ["192.0.2.53"])
    // CoreDNS must not forward to itself.
    #expect(server(pod: ["dnsPolicy": "Default"]) == ["10.244.0.1"])
    for change: Value in [["selector": [:]], ["clusterIP": "None"], ["ports": [["port": 9_153, "protocol": "TCP"]]]] {
      #expect(server(change) == ["10.244.0.1"])
    }
  }
}
