import ClusterPlan
import Foundation
import Primitives
import SnapshotStorage
import Supervisor
import Testing

@testable import Doctor
@testable import NodeNetwork

/// Each test begins with a healthy machine's facts, breaks one after the other, and expects the finding's name.
@Suite struct DoctorFindingTests {
  private let now: Date = Date(timeIntervalSince1970: 1_800_000_000)
  private let day: Double = 86_400

  private func expect(
    _ findings: [Finding], _ names: String, saying text: String = " ", at place: SourceLocation = #_sourceLocation
  ) {
    #expect(findings.map { "\($0.status)" + ($0.reason.map { " " + $0 } ?? "") }.listed == names, sourceLocation: place)
    #expect(findings.contains { "\($0.cause) \($0.remedy ?? "")".contains(text) }, sourceLocation: place)
    #expect(findings.allSatisfy { ($0.status == .ok) == ($0.remedy == nil) }, sourceLocation: place)
  }

  private func paths(
    _ state: PathReport.State = .up, mtu: Int = 1_500, podMTU: Int = 1_500, problem: String? = nil
  ) -> [PathReport] {
    let path = PathReport.Path(
      node: "b", address: "192.0.2.2", podCIDR: "10.244.1.0/24", transport: .routes, state: state, mtu: mtu,
      expectedMTU: 1_500)
    let problems = problem.map { [PathReport.Problem(reason: $0, cause: "a cause", remedy: "a remedy")] } ?? []
    return [PathReport(node: "a", podMTU: podMTU, paths: [path], problems: problems)]
  }

  @Test func `an archive is ok only after a trial restore`() {
    var facts = BackupFacts(isWorker: false, now: 100, archives: [ArchiveStatus(destination: "/a", overdueAfter: 200)])
    expect(facts.findings, "skipped ArchiveUnverified")
    facts.archives[0].verification = ArchiveStatus.Verification()
    facts.archives[0].verification?.restorable = 60
    expect(facts.findings, "ok", saying: "a trial restore reached 1970-01-01T00:01:00Z")
    facts.archives[0].verification?.error = "a bad checksum"
    expect(facts.findings, "failure ArchiveUnrestorable", saying: "a bad checksum")
    facts.archives[0].verification?.isInconclusive = true
    expect(facts.findings, "warning ArchiveUnverified", saying: "more room")
  }

  @Test func repairs() {
    var facts: RepairFacts = RepairFacts(directory: "/m1", now: 1_800_000_000)
    facts.history = "1799000000 too old\n\nnonsense\n\(Int64.min) a\n\(Int64.max) b\n1799999999\n"
    #expect(facts.findings.isEmpty)
    facts.history += "1799500000 a bad checksum\n"
    expect(facts.findings, "warning StoreFilesDamaged", saying: "a bad checksum check the disk")
    facts.history += "1799990000 second\n1799990001 third\n"
    expect(facts.findings, "warning StoreFilesDamaged", saying: "3 times in 7 days")
    #expect(!facts.findings[0].cause.contains("no longer"))
    facts.history += "1799990002 fourth\n"
    expect(facts.findings, "warning StoreFilesDamaged", saying: "fourth; after 3 times in 24 hours it no longer")
    facts.isRepairing = true
    expect(facts.findings, "warning StoreMemberRepairing, warning StoreFilesDamaged", saying: "can't lead")
  }

  @Test(arguments: ["", "/store/m2"]) func repairsAreReadWhileNoMemberRuns(below: String) async throws {
    let root: String = FileManager.default.temporaryDirectory.path + "/doctor-\(UUID())"
    defer { try? FileManager.default.removeItem(atPath: root) }
    let member: String = root + "/store/m2"
    for folder in [root + "/store/m1", member + "/damaged-1", member + "/wal/damaged-1"] {
      try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    }
    try Data("\(Int(Date.now.timeIntervalSince1970)) torn\n".utf8).write(to: URL(filePath: member + "/repairs"))
    try Data().write(to: URL(filePath: member + "/repairing"))
    var checkup: Checkup = Checkup()
    checkup.directory = root + below
    expect(
      try await Installation(checkup).storeAndRepairs(),
      "skipped NotStarted, warning StoreMemberRepairing, warning StoreFilesDamaged",
      saying: "\(member)/damaged-1, \(member)/wal/damaged-1")
  }

  @Test func aStandAloneMemberIsNotCalledStopped() async throws {
    let root: String = FileManager.default.temporaryDirectory.path + "/doctor-\(UUID())"
    defer { try? FileManager.default.removeItem(atPath: root) }
    try FileManager.default.createDirectory(atPath: root + "/snap", withIntermediateDirectories: true)
    var checkup: Checkup = Checkup()
    checkup.directory = root
    expect(try await Installation(checkup).storeAndRepairs(), "skipped NotStarted", saying: "of a store member")
  }

  @Test func kernel() {
    expect(KernelFacts(release: "6.1").findings, "ok")
    expect(KernelFacts(release: "6.1", isRoot: false).findings, "skipped NeedsRoot")
    expect(KernelFacts(release: "6.1", missingPrograms: ["nft"]).findings, "failure ProgramMissing", saying: "nftables")
    expect(KernelFacts(release: "6.1", crunProblem: "no libcap").findings, "failure ProgramUnusable", saying: "libcap")
    expect(KernelFacts(release: "6.1", crunLacksSeccomp: true).findings, "warning SeccompUnsupported", saying: "crun")
    expect(KernelFacts(release: "6.1", diskProblem: "/tank").findings, "failure OverlayUnusable", saying: "/tank")
    for feature in KernelFacts.Feature.allCases {
      expect(
        KernelFacts(release: "6.1", errors: [feature: "unsupported"]).findings,
        "\([.vxlan, .bridgeFilter].contains(feature) ? "warning" : "failure") KernelFeatureMissing",
        saying: feature.rawValue)
    }
  }

  @Test func cgroups() {
    var facts = CgroupFacts(version: 2, controllers: ["cpu", "io", "pids", "memory"])
    expect(facts.findings, "ok")
    facts.controllers.removeLast()
    expect(facts.findings, "failure CgroupControllerMissing", saying: "cgroup_enable=memory")
    facts.isReadOnly = true
    expect(facts.findings, "failure CgroupsUnusable", saying: "read-only")
    expect(CgroupFacts(version: 1, controllers: []).findings, "failure CgroupsUnusable")
  }

  @Test func disk() {
    func findings(_ milliseconds: Int...) -> [Finding] {
      DiskFacts(path: "/data", freeBytes: 1 << 30, syncTimes: milliseconds.map { .milliseconds($0) }).findings
    }
    expect(findings(1, 200, 10), "ok")
    expect(findings(11, 1, 30), "warning DiskSlow", saying: "takes 11.0 ms")
    expect(findings(1, 1_000, 1), "warning DiskSlow")
    expect(findings(1_000, 1_200, 1), "failure DiskSlow")
    expect(DiskFacts(path: "/", freeBytes: 5, isInMemory: true).findings, "failure DiskFull, warning DiskVolatile")
    expect(DiskFacts(path: "/", freeBytes: 1 << 30, obstacle: .needsRoot(to: "write")).findings, "skipped NeedsRoot")
  }

  @Test func clock() {
    func findings(serverAt offset: Double, delay: Double = 0) -> [Finding] {
      ClockFacts(now: now, readings: [.init(server: "b", sent: now, received: now + delay, time: now + offset)])
        .findings
    }
    #expect(Date(http: "Fri, 15 Jan 2027 08:00:00 GMT") == now && Date(http: "soon") == nil)
    expect(findings(serverAt: -3), "ok")
    expect(findings(serverAt: 4, delay: 4), "ok")
    expect(findings(serverAt: 4), "warning ClockSkew", saying: "4 s behind")
    expect(findings(serverAt: -101), "failure ClockSkew", saying: "100 s ahead")
    expect(ClockFacts(now: now, past: ["a": now - 1], isSynchronized: true).findings, "ok")
    expect(ClockFacts(now: now, past: ["a": now - 1, "ca": now + day]).findings, "failure ClockBehind", saying: "ca ")
    expect(ClockFacts(now: now, isSynchronized: false).findings, "warning ClockNotSynchronized")
    expect(ClockFacts(now: now).findings, "skipped NoReferenceClock")
  }

  @Test func certificates() {
    func findings(_ start: Double, _ end: Double, isCA: Bool = false, isWorker: Bool = false) -> [Finding] {
      let one = CertificateFacts.Certificate(path: "a.crt", start: now + start * day, end: now + end * day, isCA: isCA)
      return CertificateFacts(now: now, certificates: [one], isWorker: isWorker).findings
    }
    expect(findings(-334, 31), "ok")
    expect(findings(-1, 1), "ok")
    expect(findings(-336, 29), "warning CertificateExpiresSoon", saying: "certificate rotate'")
    expect(findings(-3_000, 89, isCA: true), "warning CAExpiresSoon", saying: "rotate-ca")
    expect(findings(-3_000, 0, isCA: true), "failure CAExpired", saying: "renew-ca")
    expect(findings(-365, -1, isWorker: true), "failure CertificateExpired", saying: "join command")
    expect(findings(1, 365), "failure CertificateNotYetValid")
    expect(CertificateFacts(now: now, certificates: [], unreadable: ["a"]).findings, "failure CertificateUnreadable")
    expect(CertificateFacts(now: now, certificates: []).findings, "skipped NoCertificates")
    expect(
      CertificateFacts(now: now, certificates: [], lostKey: "sa.key").findings, "failure KeyMissing", saying: "sa.key")
  }

  @Test func firewall() {
    expect(FirewallFacts(reports: paths(problem: "RouteFailed")).findings, "ok")
    expect(FirewallFacts(reports: paths(problem: "FirewallNotOpened")).findings, "failure FirewallNotOpened")
    expect(FirewallFacts(active: ("ufw", ["ufw allow 1"])).findings, "warning FirewallActive", saying: "ufw allow 1")
    expect(FirewallFacts(disabledForwarding: ["net.ipv4.ip_forward"]).findings, "failure ForwardingOff")
  }

  @Test func leftoverLinks() {
    let used = [("10.244.0.1/24", "cni0"), ("10.244.0.0/32", "flannel.1"), ("10.100.0.0/24", "eth0")]
      .compactMap { block, link in CIDR(block).map { UsedNetwork(.subnet, $0, on: link) } }
    let remedies = RangeFacts(network: .standard, used: used).findings.compactMap(\.remedy)
    #expect(remedies.map { $0.hasSuffix("ip link delete cni0; ip link delete flannel.1") } == [true, false])
    let refusal = #expect(throws: StartFailure.self) { try RangePlan().join(.standard) { _ in used } }
    #expect(refusal.map { "\($0)".contains("ip link delete cni0") } == true)
  }

  @Test func ranges() {
    func used(_ kind: UsedNetwork.Kind, _ blocks: String...) -> [UsedNetwork] {
      blocks.compactMap { CIDR($0) }.map { UsedNetwork(kind, $0) }
    }
    let lan = used(.subnet, "10.100.0.0/24")
    expect(RangeFacts(network: .standard, used: used(.route, "0.0.0.0/0")).findings, "ok")
    expect(RangeFacts(used: lan).findings, "ok", saying: "10.245.0.0/16")
    expect(RangeFacts(network: .standard, used: lan).findings, "failure RangeCollision", saying: "10.100.0.0/24")
    expect(RangeFacts(network: .standard, used: used(.route, "10.0.0.0/9")).findings, "warning RangeCollision")
    expect(RangeFacts(used: used(.route, "10.0.0.0/8", "172.0.0.0/8", "198.0.0.0/8")).findings, "failure NoFreeRange")
  }

  @Test func mtu() {
    expect(MTUFacts(linkMTU: 1_500, reports: paths()).findings, "ok")
    expect(MTUFacts(linkMTU: 1_349).findings, "warning MTUTooSmall")
    expect(MTUFacts(linkMTU: 1_500, reports: paths(mtu: 1_400, podMTU: 1_400)).findings, "warning PathMTULow")
    expect(MTUFacts(linkMTU: 1_500, reports: paths(problem: "PodMTUTooLarge")).findings, "failure PodMTUTooLarge")
    expect(MTUFacts(linkMTU: 1_500, reports: paths(.down)).findings, "skipped PathNotMeasured")
  }

  @Test func dns() {
    expect(DNSFacts(servers: [("a", .answered)]).findings, "ok")
    expect(
      DNSFacts(servers: [("a", .silent), ("b", .answered)]).findings, "warning NameServerDown", saying: "server a")
    expect(DNSFacts(servers: [("a", .silent), ("b", .failed("REFUSED"))]).findings, "failure NameServersDown")
    expect(DNSFacts(servers: []).findings, "warning NoNameServer")
  }

  @Test func store() {
    var facts = StoreFacts(members: ["a", "b", "c"].map { .init(name: $0, url: $0) }, hasQuorum: true)
    expect(facts.findings, "ok")
    facts.members[1].error = "refused"
    expect(facts.findings, "warning StoreMemberDown", saying: "member b")
    facts.hasQuorum = false
    let waiting = StoreFacts(members: facts.members, hasQuorum: false, errors: ["c: waits for b"])
    expect(Array(waiting.findings.prefix(1)), "failure NoQuorum", saying: "c: waits for b")
    expect(facts.findings, "failure NoQuorum, warning StoreMemberDown", saying: "peer port")
    facts.members[2].isLearner = true
    expect(facts.findings, "failure NoQuorum, warning StoreMemberDown, warning TwoMembers", saying: "bring the members")
  }

  @Test func apiServers() {
    let ready = APIFacts.Server(url: "a", status: 200, text: "[+]ping ok\n[+]etcd ok")
    let cutOff = APIFacts.Server(url: "b", status: 500, text: "[+]ping ok\n[-]etcd failed: no leader")
    let dead = APIFacts.Server(url: "c", text: "refused")
    expect(APIFacts(servers: [ready]).findings, "ok")
    expect(APIFacts(servers: [ready, dead]).findings, "warning APIServerUnreachable")
    expect(APIFacts(servers: [cutOff]).findings, "failure APIServerNotReady", saying: "no leader")
    expect(APIFacts(servers: [.init(url: "a", status: 401, text: "")]).findings, "failure APIServerRefuses")
    expect(APIFacts(servers: [cutOff, ready]).storeFindings, "ok")
    expect(APIFacts(servers: [dead, cutOff]).storeFindings, "failure NoQuorum")
    expect(APIFacts(servers: [dead]).storeFindings, "skipped NoAPI")
  }

  @Test func nodes() {
    func findings(_ contact: Contact?, isReady: Bool = true) -> [Finding] {
      NodeFacts(nodes: [.init(name: "b", place: "there", isReady: isReady, contact: contact)], reports: paths())
        .findings
    }
    expect(findings(.answered), "ok")
    expect(findings(.silent), "failure NodeUnreachable", saying: "firewall")
    expect(findings(.refused, isReady: false), "failure NodeUnreachable", saying: "martlet remove b")
    expect(findings(.answered, isReady: false), "failure NodeNotReady")
    expect(findings(nil), "skipped NodesNotTried")
    expect(NodeFacts(unregistered: ["w"]).findings, "failure NodeNotRegistered", saying: "node w")
    expect(NodeFacts(reports: paths(.down)).findings, "failure PathDown")
    expect(NodeFacts(reports: paths(.unknown)).findings, "skipped PathUnknown")
    expect(NodeFacts(reports: paths(problem: "ForeignVXLANPackets")).findings, "warning ForeignVXLANPackets")
  }

  @Test func service() {
    var facts = ServiceFacts(
      node: "a", address: "10.96.0.1", service: .answered, nameServer: "10.244.0.1", lookup: .answered,
      resolved: ["10.96.0.1"], peers: [("b", .answered)])
    expect(facts.findings, "ok")
    facts.resolved = ["0.0.0.0"]
    expect(facts.findings, "failure ClusterDNSFailed", saying: "[0.0.0.0]")
    (facts.service, facts.lookup, facts.peers) = (.refused, .silent, [("b", .silent)])
    expect(facts.findings, "failure ServiceUnreachable, failure ClusterDNSFailed, failure PodTrafficDropped")
  }

  @Test func aCheckThatHangsOrThrowsFails() async {
    let release = DispatchSemaphore(value: 0)
    let hung = await Checkup.findings(within: .milliseconds(10)) {
      try await blocking { release.wait() }
      return []
    }
    release.signal()
    expect(hung, "failure TimedOut")
    let thrown = await Checkup.findings(within: .seconds(600)) { throw StartFailure("damaged") }
    expect(thrown, "failure CheckFailed", saying: "damaged")
  }

  @Test func aReportIsBoundedAndHidesNoKindOfFinding() {
    var report = Report()
    report.add([.warning("A", "\u{1B}[2J", remedy: "r"), .needsRoot(to: "read")], of: .dns)
    #expect(!report.hasFailed && !report.text.contains("\u{1B}"))
    report.add((1...5_000).map { .warning("B", "\($0)", remedy: "r") } + [.failure("B", "c", remedy: "r")], of: .nodes)
    #expect(report.hasFailed && report.findings.count == 13)
    #expect(report.text.contains("B: 10 (and 4990 more like it)"))
  }
}
