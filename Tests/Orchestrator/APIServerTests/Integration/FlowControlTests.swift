import Foundation
import HTTPServer
import KubeAPI
import KubeKinds
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("Priority and fairness", .timeLimit(.minutes(2)), .needs("curl"))
struct FlowControlTests {
  private static let queuing = PriorityLevel.Queuing(queues: 64, handSize: 4, lengthLimit: 10)

  @Test func `only what kube-apiserver maintained counts as its obsolete default`() {
    func isLeft(by manager: Value, updates: Value) -> Bool {
      let annotations: Value = ["apf.kubernetes.io/autoupdate-spec": updates]
      return StandardFlowControl.isLeftByKubernetes([
        "metadata": ["annotations": annotations, "managedFields": [["manager": manager]]]
      ])
    }
    let server: Value = "api-priority-and-fairness-config-producer-v1"
    #expect(isLeft(by: server, updates: "true"))
    #expect(!isLeft(by: server, updates: "false") && !isLeft(by: "kubectl", updates: "true"))
  }

  /// A level whose only seat is taken.
  private func busyLevel(_ queuing: PriorityLevel.Queuing? = Self.queuing) -> PriorityLevel {
    var level = PriorityLevel()
    (level.seats, level.queuing) = (1, queuing)
    _ = level.takeSeat()
    return level
  }

  @Test("a flood fills its own hand of queues, and another flow passes it")
  func flood() throws {
    var level = busyLevel()
    var queues: [UInt64: Int] = [:]
    for request in UInt64(1)...40 { queues[request] = try level.enqueue(request, flow: 1) }
    #expect(Set(queues.values).count == 4)
    #expect(throws: PriorityLevel.Refusal.queueFull) { try level.enqueue(41, flow: 1) }
    queues[42] = try level.enqueue(42, flow: 2)
    level.withdraw(40, from: try #require(queues[40]))
    var order: [UInt64] = []
    level.finish(from: nil, after: 1)
    while let request = level.dispatch().first {
      order.append(request)
      level.finish(from: queues[request], after: 1)
    }
    #expect(order.prefix(5).contains(42))
    #expect(order.sorted() == Array(1...39) + [42])
    #expect(level.executing == 0 && level.waiting == 0)
  }

  @Test("queues get the same time, not the same number of requests")
  func fairTime() throws {
    var level = busyLevel(PriorityLevel.Queuing(queues: 1_000, handSize: 1, lengthLimit: 100))
    var queues: [UInt64: Int] = [:]
    for request in UInt64(1)...200 { queues[request] = try level.enqueue(request, flow: request % 2) }
    level.finish(from: nil, after: 0)
    var slow = 0
    for _ in 0..<55 {
      let request = try #require(level.dispatch().first)
      if request % 2 == 0 { slow += 1 }
      level.finish(from: queues[request], after: request % 2 == 0 ? 1 : 0.1)
    }
    #expect((5...6).contains(slow))
  }

  @Test("a level without queues refuses, and a hand has no queue twice")
  func refusalAndHands() {
    var level = busyLevel(nil)
    #expect(throws: PriorityLevel.Refusal.concurrencyLimit) { try level.enqueue(1, flow: 1) }
    for flow in UInt64(0)..<50 {
      #expect(PriorityLevel.hand(of: flow, .init(queues: 8, handSize: 8, lengthLimit: 1)).sorted() == Array(0..<8))
    }
  }

  @Test("who waits too long, or leaves, gives up its place")
  func givingUp() async throws {
    let gate = LevelGate()
    gate.change { $0 = busyLevel() }
    #expect(await gate.wait(flow: 1, atMost: .milliseconds(5)) == .failure(.timeOut))
    let leaving = Task { await gate.wait(flow: 1, atMost: .seconds(100)) }
    let staying = Task { await gate.wait(flow: 1, atMost: .seconds(100)) }
    try await waitFor("both wait") {
      var waiting = 0
      gate.change { waiting = $0.waiting }
      return waiting == 2
    }
    leaving.cancel()
    #expect(await leaving.value == .failure(.cancelled))
    gate.change { $0.finish(from: nil, after: 1) }
    #expect(try await staying.value.get() != nil)
  }

  @Test("the standard levels have kube-apiserver's seats, and lend what they didn't need")
  func seats() {
    let shares = SeatShare.divide(600, among: FlowControl.levels + StandardFlowControl.levels)
    // exempt, catch-all, leader-election, node-high, system, workload-high, workload-low, global-default
    let nominal = [0, 13, 25, 98, 74, 98, 245, 49]
    #expect(shares.map(\.nominal) == nominal)
    #expect(SeatShare.lend(shares, demands: [0, 0, 0, 0, 0, 0, 0, 49]) == nominal)
    #expect(SeatShare.lend(shares, demands: [0, 0, 0, 0, 0, 0, 0, 60]).last == 120)
    #expect(SeatShare.lend(shares, demands: [0, 0, 0, 0, 0, 98, 100, 5_000]) == [0, 13, 25, 73, 50, 98, 100, 243])
    let capped = [SeatShare(nominal: 10, lower: 0, upper: 10), SeatShare(nominal: 10, lower: 10, upper: 12)]
    #expect(SeatShare.lend(capped, demands: [0, 100]) == [8, 12])
  }

  @Test("a path stands for those below it, with or without a final slash", arguments: ["/logs", "/logs/", "/logs/*"])
  func paths(path: String) {
    let rule: Value = [
      "subjects": [["kind": "User", "user": ["name": "*"]]],
      "nonResourceRules": [["verbs": ["*"], "nonResourceURLs": [Value(path)]]],
    ]
    let schema: FlowSchemaRules = FlowSchemaRules(["spec": ["rules": [rule]]])
    let user: UserInfo = UserInfo(name: "ann", groups: [])
    #expect(schema.matches(RequestInfo(path: "/logs/a", verb: "get"), by: user))
    #expect(!schema.matches(RequestInfo(path: "/logsa", verb: "get"), by: user))
  }

  @Test(
    "the standard schemas classify",
    arguments: [
      ("system:node:n", "system:nodes", "PATCH /api/v1/nodes/n/status", "system-node-high"),
      ("system:node:n", "system:nodes", "GET /api/v1/pods", "system-nodes"),
      ("system:kube-scheduler", "", "PUT /apis/coordination.k8s.io/v1/namespaces/a/leases/l", "system-leader-election"),
      ("system:kube-scheduler", "", "GET /apis/coordination.k8s.io/v1/leases", "kube-scheduler"),
      ("system:serviceaccount:kube-system:a", "system:serviceaccounts", "GET /api", "kube-system-service-accounts"),
      ("system:serviceaccount:kube-system2:a", "system:serviceaccounts", "GET /api", "service-accounts"),
      ("ann", "system:authenticated", "GET /readyz", "probes"),
      ("ann", "system:authenticated", "GET /readyzz", "global-default"),
      ("ann", "system:masters", "DELETE /api/v1/nodes", "exempt"), ("nobody", "", "GET /api", "catch-all"),
    ])
  func classification(user: String, group: String, request: String, schema: String) throws {
    let flows = FlowController(MaxInFlightLimiter.Limits())
    flows.configure(levels: StandardFlowControl.levels, schemas: StandardFlowControl.schemas)
    let words = request.split(separator: " ").map(String.init)
    let info = RequestInfo(method: words[0], target: try #require(RequestTarget(words[1])))
    #expect(flows.route(info, by: UserInfo(name: user, groups: [group])).schema.name == schema)
  }

  @Test("a server acts on its objects: the condition, headers, a queue, 429 and metrics; a watch holds no seat")
  func server() async throws {
    let store = MemoryStore()
    try await ServerFixture.with(store) { server, _ in
      let group = "/apis/\(FlowControl.group)/v1"
      let schema = try await server.post(
        group + "/flowschemas",
        """
        {"metadata":{"name":"ann"},"spec":{"matchingPrecedence":2,"priorityLevelConfiguration":{"name":"tiny"},"rules":[
        {"subjects":[{"kind":"User","user":{"name":"ann"}}],
        "resourceRules":[{"verbs":["*"],"apiGroups":["*"],"resources":["*"],"namespaces":["default"]}]}]}}
        """)
      try await server.post(
        "/apis/rbac.authorization.k8s.io/v1/clusterroles",
        #"{"metadata":{"name":"r"},"rules":[{"verbs":["*"],"apiGroups":[""],"resources":["pods"]}]}"#)
      try await server.post(
        "/apis/rbac.authorization.k8s.io/v1/clusterrolebindings",
        #"{"metadata":{"name":"r"},"roleRef":{"kind":"ClusterRole","name":"r"},"subjects":[{"kind":"User","name":"ann"}]}"#
      )
      func dangling() async throws -> Value {
        try Value(json: await server.ask(group + "/flowschemas/ann").body)["status"]["conditions"][0]["status"]
      }
      try await waitFor("the schema dangles") { try await dangling() == "True" }
      let level = try await server.post(
        group + "/prioritylevelconfigurations",
        """
        {"metadata":{"name":"tiny"},"spec":{"type":"Limited","limited":{"nominalConcurrencyShares":0,
        "limitResponse":{"type":"Queue","queuing":{"queues":1,"handSize":1,"queueLengthLimit":1}}}}}
        """)
      try await waitFor("it has its level") { try await dangling() == "False" }

      let (ann, pods) = ("-H 'Impersonate-User: ann'", "/api/v1/namespaces/default/pods")
      func wait(for metric: String, _ count: Int, _ more: String = "") async throws {
        let line = "apiserver_flowcontrol_\(metric){flow_schema=\"ann\",priority_level=\"tiny\"\(more)} \(count)\n"
        try await waitFor(line) { try await server.ask("/metrics").text.contains(line) }
      }
      try await wait(for: "dispatched_requests_total", 0)
      func start(_ target: String) throws -> RunningProgram {
        try Shell.start(
          "exec curl -sk \(ann) -H 'Authorization: Bearer \(server.adminToken)' 'https://127.0.0.1:\(server.port)\(target)'"
        )
      }
      let watch = try start(pods + "?watch=1&resourceVersion=0")
      defer { watch.kill() }
      try await wait(for: "dispatched_requests_total", 1)
      try await wait(for: "current_executing_requests", 0)
      store.hang()
      let hanging = try start(pods + "/p")
      try await wait(for: "current_executing_requests", 1)
      async let queued = server.ask(pods + "?resourceVersion=0", ann)
      try await wait(for: "current_inqueue_requests", 1)

      let refused = try await server.ask(pods, ann)
      #expect(refused.status == 429 && refused.field("retry-after") == "1")
      #expect(try refused.field("x-kubernetes-pf-flowschema-uid") == Value(json: schema.body)["metadata"]["uid"].string)
      #expect(
        try refused.field("x-kubernetes-pf-prioritylevel-uid") == Value(json: level.body)["metadata"]["uid"].string)
      try await wait(for: "rejected_requests_total", 1, ",reason=\"queue-full\"")
      func dump(_ page: String) async throws -> [String] {
        let text: String = try await server.ask("/debug/api_priority_and_fairness/dump_" + page).text
        return text.split(separator: "\n").filter { $0.hasPrefix("tiny,") }.map { $0.replacing(" ", with: "") }.map(
          String.init)
      }
      #expect(try await dump("priority_levels") == ["tiny,1,false,false,1,1,2,1,0,0"])
      #expect(try await dump("queues") == ["tiny,0,1,0,0,0.00000000ss,1,1,0.00300000ss"])
      let waiting: [String] = try await dump("requests?includeRequestDetails=1")
      #expect(waiting.count == 1 && waiting.allSatisfy { $0.hasSuffix(",ann,list,\(pods),default,,v1,pods,") })
      let metrics = try await server.ask("/metrics").text
      #expect(metrics.contains(/apiserver_request_terminations_total\{verb="LIST".*code="429"\} 1\n/))
      hanging.kill()
      #expect(try await queued.status == 200)
    }
  }
}
