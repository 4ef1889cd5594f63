import KubeAPI
import TestKit
import Testing

@testable import Containers
@testable import NodeAgent

/// A pod, a runtime that does as told, and a clock that moves when told.
///
/// | command | effect |
/// |---|---|
/// | `pod a b init=i restart=Never …` | a new pod; `sidecar` comes after `init`, `then` after the sidecar |
/// | `rule a policy=Never [action=Restart in=42]` | a container's restart policy, and a rule; also `notin=0` |
/// | `limit cpu=2` | the API gets another pod-level limit, to which the node agrees |
/// | `step` | the actions of one decision, whose status the API never gets |
/// | `debug a` | the API gets an ephemeral container |
/// | `resize a cpu=2 [memory=1Gi]` | the API gets other requests; the node is asked, and agrees |
/// | `resize a cpu=2 deferred=…` | the node has no room; `infeasible=…`: it never will |
/// | `broken limits` / `whole limits` | running containers can't, can be resized |
/// | `settle` | decides and performs until nothing is left to do, and prints it all |
/// | `probe a liveness fail times=3` | results of a probe: `ok` or `fail` (`liveness=a` in `pod` asks for it) |
/// | `exit a code=1 [reason=R] [message=M [times=9]]` | a container's process ends |
/// | `missing a` / `found a` | its image can't, can be had; `missing a shared`: the others have the same image |
/// | `image a busybox:2` | the manifest names another image for it |
/// | `broken volumes` / `whole volumes` | volumes can't, can be filled |
/// | `lose sandbox` | the sandbox's shim dies with all its containers |
/// | `restart agent` | the lifecycle's memory is lost |
/// | `restart machine` | so are the sandboxes |
/// | `advance 10s` | the clock |
/// | `shutdown grace=20` | the node shuts down, and gives pods so long |
/// | `evict` | the node doesn't keep the pod |
/// | `delete grace=30` | the API marks the pod |
/// | `prepared s` | its preStop hook has ended (`prestop=s` in `pod` gives it one) |
/// | `hook a ok` / `hook a fail` | its postStart hook ends (`poststart=a` in `pod` gives it one) |
/// | `slow a` / `found a` | its pull hangs, goes on |
/// | `unrecord a` | the runtime has it as created again |
/// | `set spec.hostNetwork true` | a field of the pod, as JSON with single quotes |
/// | `rewind a` | it runs again, to be given another exit |
/// | `upgrade` | the node has the newest version |
/// | `quietly` | `settle`, without printing |
/// | `show podIP conditions.2` | fields of the status |
/// | `status` | the whole status as JSON |
struct LifecycleWorld {
  var lifecycle = LifecycleWorld.newLifecycle
  var pod: Value = .null
  var sandboxes: [SandboxStatus] = []
  var now = try! Timestamp("2026-11-23T12:00:00Z")
  var missingImages: Set<String> = []
  var slowImages: Set<String> = []
  var hasBrokenVolumes = false
  var hasBrokenLimits = false
  var isInAPI = true

  static var newLifecycle: PodLifecycle { PodLifecycle(node: .init(addresses: ["192.0.2.1"])) }

  mutating func perform(_ command: GoldenCommand) throws -> String {
    switch command.name {
    case "pod": makePod(command)
    case "debug":
      pod["spec"]["ephemeralContainers"].append(
        ["name": Value(command.arguments[0]), "image": "busybox"])
    case "rule": addRule(command)
    case "limit":
      pod["spec"]["resources"]["limits"]["cpu"] = Value(command.value("cpu"))
      if lifecycle.wantsResize(PodManifest(pod), sandboxes) {
        _ = lifecycle.resizeJudged(.granted, of: PodManifest(pod))
      }
    case "step":
      return lifecycle.decide(PodManifest(pod), sandboxes, now: now).actions.map { "> " + perform($0) }.joined(
        separator: "\n")
    case "settle": return settle()
    case "exit": try exit(command)
    case "probe": return try probe(command)
    case "missing": missingImages.formUnion(command.arguments)
    case "slow": slowImages.insert(command.arguments[0])
    case "found":
      missingImages.remove(command.arguments[0])
      slowImages.remove(command.arguments[0])
    case "quietly": _ = settle()
    case "hook":
      lifecycle.postStartResults[newest(command.arguments[0])] =
        command.arguments[1] == "ok" ? .succeeded : .failed("no")
    case "unrecord": change(newest(command.arguments[0])) { $0.state = .created }
    case "rewind": change(newest(command.arguments[0])) { $0.state = .running(since: $0.createdAt) }
    case "upgrade": lifecycle.node.version = .newest
    case "set":
      let path = command.arguments[0].split(separator: ".").map(String.init)
      pod[path[0]][path[1]] = try Value(json: Array(command.arguments[1].replacing("'", with: "\"").utf8))
    case "show": return command.arguments.map(show).joined(separator: "\n")
    case "image": changeImage(of: command.arguments[0], to: command.arguments[1])
    case "broken", "whole":
      let isBroken = command.name == "broken"
      if command.arguments == ["limits"] { hasBrokenLimits = isBroken } else { hasBrokenVolumes = isBroken }
    case "resize": return resize(command)
    case "lose": loseSandbox()
    case "restart":
      lifecycle = Self.newLifecycle
      if command.arguments == ["machine"] { sandboxes = [] }
    case "advance":
      now = now.adding(.seconds(Int(command.arguments[0].dropLast()) ?? 0))
    case "evict": lifecycle.evicted("too large")
    case "shutdown": lifecycle.nodeIsShuttingDown(graceSeconds: Int64(command.integer("grace") ?? 90))
    case "prepared":
      for container in sandboxes.flatMap(\.containers) where container.name == command.arguments[0] {
        lifecycle.preparationEnded(container.id)
      }
    case "delete":
      pod["metadata"]["deletionTimestamp"] = Value(
        now.adding(.seconds(command.integer("grace") ?? 30)))
      pod["metadata"]["deletionGracePeriodSeconds"] = Value(command.integer("grace") ?? 30)
    case "status": return pod["status"].indentedJSON()
    default: throw GoldenError(message: "unknown command \(command.name)")
    }
    return ""
  }

  private func newest(_ name: String) -> ContainerID { sandboxes.flatMap(\.containers).last { $0.name == name }!.id }

  private func show(_ path: String) -> String {
    var value: Value = pod["status"]
    for key in path.split(separator: ".") {
      if let index = Int(key) { value = value[index] } else { value = value[String(key)] }
    }
    if let count = value.string?.utf8.count, count > 500 { return "\(count) bytes" }
    return value.jsonString
  }

  private mutating func makePod(_ command: GoldenCommand) {
    self = LifecycleWorld()
    var spec: Value = [
      "restartPolicy": Value(command.value("restart") ?? "Always"),
      "terminationGracePeriodSeconds": 30,
    ]
    func container(_ name: String, _ extra: [(String, Value)] = []) -> Value {
      var value: Value = ["name": Value(name), "image": "busybox"]
      for (key, member) in extra { value[key] = member }
      return value
    }
    let policy = command.value("pull").map { [("imagePullPolicy", Value($0))] } ?? []
    spec["containers"] = .array(command.bareArguments.map { container($0, policy) })
    if let names = command.value("init") {
      spec["initContainers"] = .array(names.split(separator: ",").map { container(String($0)) })
    }
    for name in command.value("sidecar")?.split(separator: ",") ?? [] {
      spec["initContainers"].append(container(String(name), [("restartPolicy", "Always")]))
    }
    if let name = command.value("then") { spec["initContainers"].append(container(name)) }
    for kind in ProbeKind.allCases {
      guard let name = command.value(kind.rawValue) else { continue }
      for key in ["containers", "initContainers"] {
        var list = spec[key].elements
        for index in list.indices where list[index]["name"].string == name {
          list[index]["\(kind.rawValue)Probe"] = ["exec": ["command": ["true"]]]
        }
        if !list.isEmpty { spec[key] = .array(list) }
      }
    }
    for hook in ["postStart", "preStop"] {
      guard let name = command.value(hook.lowercased()) else { continue }
      for key in ["containers", "initContainers"] where !spec[key].isEmpty {
        spec[key] = .array(
          spec[key].elements.map { container in
            var container = container
            if container["name"].string == name {
              container["lifecycle"][hook] = ["sleep": ["seconds": 5]]
            }
            return container
          })
      }
    }
    if let amount = command.value("cpu") {
      for index in spec["containers"].elements.indices {
        spec["containers"][index]["resources"] = ["requests": ["cpu": Value(amount)]]
        if command.value("onresize") == "restart" {
          spec["containers"][index]["resizePolicy"] = [
            ["resourceName": "cpu", "restartPolicy": "RestartContainer"]
          ]
        }
      }
    }
    if let seconds = command.integer("deadline") { spec["activeDeadlineSeconds"] = Value(seconds) }
    pod = [
      "apiVersion": "v1", "kind": "Pod",
      "metadata": ["name": "web", "namespace": "default", "uid": "u1"], "spec": spec,
      "status": ["phase": "Pending"],
    ]
  }

  private mutating func addRule(_ command: GoldenCommand) {
    for list in ["containers", "initContainers"] {
      guard let index = pod["spec"][list].elements.firstIndex(where: { $0["name"].string == command.arguments[0] })
      else { continue }
      pod["spec"][list][index]["restartPolicy"] = Value(command.value("policy"))
      for (key, name) in [("in", "In"), ("notin", "NotIn")] {
        guard let code = command.integer(key) else { continue }
        pod["spec"][list][index]["restartPolicyRules"].append([
          "action": Value(command.value("action")), "exitCodes": ["operator": Value(name), "values": [Value(code)]],
        ])
      }
    }
  }

  private mutating func changeImage(of name: String, to image: String) {
    pod["spec"]["containers"] = .array(
      pod["spec"]["containers"].elements.map { container in
        var container = container
        if container["name"].string == name { container["image"] = Value(image) }
        return container
      })
  }

  private mutating func resize(_ command: GoldenCommand) -> String {
    for (index, container) in pod["spec"]["containers"].elements.enumerated()
    where container["name"].string == command.arguments[0] {
      for name in ["cpu", "memory"] {
        if let amount = command.value(name) {
          pod["spec"]["containers"][index]["resources"]["requests"][name] = Value(amount)
        }
      }
    }
    let manifest = PodManifest(pod)
    guard lifecycle.wantsResize(manifest, sandboxes) else { return "nothing to ask the node" }
    let verdict: PodLifecycle.ResizeVerdict =
      if let why = command.value("deferred") {
        .deferred(why)
      } else if let why = command.value("infeasible") {
        .infeasible(why)
      } else {
        .granted
      }
    return lifecycle.resizeJudged(verdict, of: manifest).map(Self.text) ?? ""
  }

  private static func text(_ event: PodLifecycle.Announcement) -> String {
    "event \(event.isWarning ? "Warning" : "Normal") \(event.reason): \(event.message)"
  }

  // MARK: Deciding and performing

  private mutating func settle() -> String {
    var lines: [String] = []
    for _ in 0..<50 {
      let decision = lifecycle.decide(PodManifest(pod), sandboxes, now: now)
      lines += decision.announcements.map(Self.text)
      if let status = decision.status {
        let before = summary()
        merge(status)
        let after = summary()
        if before != after { lines.append(after) }
      }
      if decision.actions.allSatisfy(isUnderWay) {
        for action in decision.actions { lines.append("> " + perform(action)) }
        if let time = decision.wakeAt { lines.append("wake after \(time.since(now))") }
        return lines.joined(separator: "\n")
      }
      for action in decision.actions where !isUnderWay(action) {
        lines.append("> " + perform(action))
        guard case .startContainer(let container, _, _) = action else { continue }
        if container.postStart != nil || isUnderWay(action) || missingImages.contains("shared") { break }
      }
    }
    return (lines + ["never settles"]).joined(separator: "\n")
  }

  private func isUnderWay(_ action: PodLifecycle.Action) -> Bool {
    switch action {
    case .runPostStart: true
    case .startContainer(let container, _, _): lifecycle.fetching.intersection(slowImages).contains(container.name)
    default: false
    }
  }

  /// As a JSON merge patch.
  private mutating func merge(_ status: Value) {
    for member in status.members { pod["status"][member.key] = member.value }
  }

  private mutating func perform(_ action: PodLifecycle.Action) -> String {
    switch action {
    case .prepareVolumes:
      if hasBrokenVolumes {
        lifecycle.volumesFailed("configmap \"c\" not found", now: now)
        return "prepare volumes: failed"
      }
      lifecycle.volumesPrepared()
      return "prepare volumes"
    case .createSandbox(let attempt):
      sandboxes.append(
        SandboxStatus(
          id: SandboxID(rawValue: "s\(attempt)"), podUID: "u1", podName: "web",
          podNamespace: "default", attempt: attempt, isReady: true, createdAt: now,
          address: "10.244.0.\(attempt + 2)", containers: []))
      lifecycle.sandboxCreated()
      return "create sandbox s\(attempt)"
    case .startContainer(let container, let attempt, let step):
      if slowImages.contains(container.name) {
        return (lifecycle.fetching.insert(container.name).inserted ? "pull " : "go on pulling ") + container.name
      }
      lifecycle.fetching.remove(container.name)
      if missingImages.contains(container.name) {
        let isNever = container.pullPolicy == .never
        lifecycle.startFailed(
          container.name, reason: isNever ? "ErrImageNeverPull" : "ErrImagePull",
          message: "no such image", now: now)
        if missingImages.contains("shared") { lifecycle.failures[container.name]?.image = container.image }
        return "start \(container.name)/\(attempt): no image"
      }
      sandboxes[sandboxes.count - 1].containers.append(
        ContainerStatus(
          id: ContainerID(rawValue: "\(container.name)-\(attempt)"), name: container.name,
          attempt: attempt, backOffStep: step, imageReference: container.image,
          imageID: "busybox@sha256:0", createdAt: now, state: .running(since: now),
          isStopping: false, resources: lifecycle.allocation?.containers[container.name]))
      change(ContainerID(rawValue: "\(container.name)-\(attempt)")) { [lifecycle] in
        ($0.round, $0.podResources) = (lifecycle.round, lifecycle.allocation?.podLevel)
      }
      lifecycle.started(container.name)
      return "start \(container.name)/\(attempt) step \(step)"
    case .runPostStart(_, let name): return "run postStart of \(name)"
    case .prepareStop(let id, let name, let grace):
      lifecycle.preparationBegan(id)
      return "prepare stop of \(name) within \(grace) s"
    case .stopContainer(let id, let name, let grace, let message):
      change(id) { $0.isStopping = true }
      if grace == 0 { end(id, code: 137, reason: "Error") }
      let isUsual = message == "Stopping container \(name)"
      return "stop \(name) within \(grace) s" + (isUsual ? "" : " (\(message))")
    case .resizeContainer(let id, let name):
      if hasBrokenLimits {
        let event = lifecycle.resizeFailed("too much in use", lifecycle.allocated(PodManifest(pod)), now: now)
        return "resize \(name): failed" + (event.map { "\n" + Self.text($0) } ?? "")
      }
      let promised = lifecycle.allocation?.containers[name]
      change(id) { [lifecycle] in ($0.resources, $0.podResources) = (promised, lifecycle.allocation?.podLevel) }
      return "resize \(name)"
    case .removeContainer(let id):
      for index in sandboxes.indices { sandboxes[index].containers.removeAll { $0.id == id } }
      return "remove container \(id)"
    case .stopSandbox(let id):
      for index in sandboxes.indices where sandboxes[index].id == id {
        sandboxes[index].isReady = false
      }
      return "stop sandbox \(id)"
    case .removeSandbox(let id):
      sandboxes.removeAll { $0.id == id }
      return "remove sandbox \(id)"
    case .removeFiles:
      lifecycle.filesRemoved()
      return "remove files"
    case .deleteObject:
      lifecycle.objectDeleted()
      isInAPI = false
      return "delete object"
    }
  }

  private mutating func change(_ id: ContainerID, _ edit: (inout ContainerStatus) -> Void) {
    for sandbox in sandboxes.indices {
      for index in sandboxes[sandbox].containers.indices
      where sandboxes[sandbox].containers[index].id == id {
        edit(&sandboxes[sandbox].containers[index])
      }
    }
  }

  private mutating func end(_ id: ContainerID, code: Int, reason: String, message: String = "") {
    let time = now
    change(id) { container in
      guard case .running(let since) = container.state else { return }
      container.state = .exited(
        .init(code: code, startedAt: since, finishedAt: time, reason: reason, message: message))
    }
  }

  private mutating func exit(_ command: GoldenCommand) throws {
    let name = command.arguments[0]
    let code = command.integer("code") ?? 0
    let running = sandboxes.flatMap(\.containers).filter { $0.name == name }.max {
      $0.attempt < $1.attempt
    }
    guard let running else { throw GoldenError(message: "no container \(name)") }
    end(
      running.id, code: code,
      reason: command.value("reason") ?? (code == 0 ? "Completed" : "Error"),
      message: String(repeating: command.value("message") ?? "", count: command.integer("times") ?? 1))
  }

  private mutating func probe(_ command: GoldenCommand) throws -> String {
    let name = command.arguments[0]
    guard let kind = ProbeKind(rawValue: command.arguments[1]),
      let container = sandboxes.flatMap(\.containers).last(where: { $0.name == name })
    else { throw GoldenError(message: "no such probe") }
    var lines: [String] = []
    for _ in 0..<(command.integer("times") ?? 1) {
      let outcome = command.arguments[2] == "ok" ? ProbeTracker.Outcome.success : .failure("no")
      if let event = lifecycle.probed(kind, container.id, name: name, outcome) { lines.append(Self.text(event)) }
    }
    return lines.joined(separator: "\n")
  }

  private mutating func loseSandbox() {
    let last = sandboxes.count - 1
    sandboxes[last].isReady = false
    for container in sandboxes[last].containers {
      end(container.id, code: 137, reason: "ContainerStatusUnknown")
    }
  }

  // MARK: Printing

  /// One line for the pod and one for each container.
  private func summary() -> String {
    let status = pod["status"]
    var line = "pod \(status["phase"].string ?? "")"
    if let reason = status["reason"].string { line += " (\(reason))" }
    for condition in status["conditions"].elements where condition["status"].string == "True" {
      line += " \(condition["type"].string ?? "")"
    }
    var lines = [line]
    for key in ["initContainerStatuses", "containerStatuses"] {
      for container in status[key].elements {
        var line = "  \(container["name"].string ?? ""):"
        for state in container["state"].members {
          line += " \(state.key)"
          if let reason = state.value["reason"].string { line += " \(reason)" }
          if let code = state.value["exitCode"].integer { line += "(\(code))" }
        }
        let last = container["lastState"]["terminated"]
        if let reason = last["reason"].string { line += ", last \(reason)(\(last["exitCode"]))" }
        line += ", restarts \(container["restartCount"])"
        if container["ready"].bool == true { line += ", ready" }
        if let cpu = container["resources"]["requests"]["cpu"].string {
          line += ", cpu \(cpu) of \(container["allocatedResources"]["cpu"].string ?? "")"
        }
        lines.append(line)
      }
    }
    return lines.joined(separator: "\n")
  }
}

@Suite("Pod lifecycle") struct LifecycleTests {
  @Test(arguments: GoldenRunner().files.filter { $0.hasPrefix("lifecycle") })
  func transcript(file: String) throws {
    var world = LifecycleWorld()
    try GoldenRunner().run(file) { try world.perform($0) }
  }

  @Test func `a status takes nothing away that others have said meanwhile`() {
    func list(_ conditions: [(String, String)]) -> Value {
      .array(conditions.map { ["type": Value($0.0), "status": Value($0.1)] })
    }
    let before = list([("Ready", "False"), ("example.com/gate", "False")])
    let own = list([("Ready", "True"), ("example.com/gate", "False")])
    let now = list([("Ready", "False"), ("example.com/gate", "True"), ("DisruptionTarget", "True")])
    #expect(
      KubePodAPI.conditions(own, after: before, now: now)
        == list([("Ready", "True"), ("example.com/gate", "True"), ("DisruptionTarget", "True")]))
  }

  @Test func `who gets no time is killed once`() {
    let now = try! Timestamp("2026-11-23T12:00:00Z")
    let pod = PodManifest([
      "metadata": [
        "name": "web", "namespace": "default", "uid": "u1", "deletionTimestamp": Value(now),
        "deletionGracePeriodSeconds": 0,
      ],
      "spec": ["containers": [["name": "a", "image": "busybox"]]], "status": ["phase": "Running"],
    ])
    func sandbox(isStopping: Bool) -> SandboxStatus {
      SandboxStatus(
        id: SandboxID(rawValue: "s0"), podUID: "u1", podName: "web", podNamespace: "default", attempt: 0,
        isReady: true, createdAt: now, address: nil,
        containers: [
          ContainerStatus(
            id: ContainerID(rawValue: "a-0"), name: "a", attempt: 0, backOffStep: 0, imageReference: "busybox",
            imageID: "", createdAt: now, state: .running(since: now), isStopping: isStopping)
        ])
    }
    var lifecycle = LifecycleWorld.newLifecycle
    #expect(lifecycle.decide(pod, [sandbox(isStopping: false)], now: now).actions.count == 1)
    #expect(lifecycle.decide(pod, [sandbox(isStopping: true)], now: now).actions.isEmpty)
  }

  @Test func `the wait for volumes stops growing at about two minutes`() {
    var world = LifecycleWorld()
    for _ in 0..<20 { world.lifecycle.volumesFailed("", now: world.now) }
    #expect(world.lifecycle.volumeFailure?.retryAt == world.now.adding(.seconds(128)))
  }

  @Test func `a negative grace period still lets containers see the signal`() {
    for (asked, given) in [(-5, 1), (0, 0), (7, 7)] as [(Int64, Int64)] {
      #expect(PodManifest(["spec": ["terminationGracePeriodSeconds": Value(asked)]]).graceSeconds == given)
    }
  }
}
