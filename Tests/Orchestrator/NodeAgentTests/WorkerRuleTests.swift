import KubeAPI
import KubeClient
import Logging
import Synchronization
import TestKit
import Testing

@testable import ClusterDNS
@testable import Containers
@testable import Images
@testable import Linux
@testable import NodeAgent

/// Single steps of a pod's worker, on a runtime without processes.
@Suite struct WorkerRuleTests {
  private static let id = ContainerID(rawValue: "c")
  private static let running: ContainerStatus.State = .running(since: .now)
  private let folder = TestFolder()

  /// A pod with the container `c`, which holds 1Ki of memory. The runtime's calls are among the API's messages.
  private func pod(
    _ container: String = "", spec: String = "", _ states: [ContainerStatus.State] = [running],
    inspection: @escaping @Sendable () throws -> Void = {}
  ) async -> (PodWorker, ScriptedAPI) {
    let containers = "'containers':[{\(container)'name':'c','image':'a:1'}]"
    let api = ScriptedAPI(json("{'metadata':{'name':'p','namespace':'n','uid':'u'},'spec':{\(spec)\(containers)}}"))
    let statuses: [ContainerStatus] = states.map {
      ContainerStatus(
        id: Self.id, name: "c", attempt: 0, backOffStep: 0, imageReference: "a:1", imageID: "", createdAt: .now,
        state: $0, isStopping: false, resources: json("{'requests':{'memory':'1Ki'}}"))
    }
    var runtime = NoRuntime(inspection: inspection)
    runtime.sandboxes = [
      SandboxStatus(
        id: SandboxID(rawValue: "s"), podUID: "u", podName: "p", podNamespace: "n", attempt: 0, isReady: true,
        createdAt: .now, address: nil, containers: statuses)
    ]
    runtime.called = { call in api.state.withLock { $0.messages.append(call) } }
    let environment = PodWorker.Environment(
      runtime: runtime, api: api, paths: PodPaths(root: folder.path), addresses: [], nodeName: "node",
      resolver: NodeResolver { _ in "" }, logger: Logger(label: "test"))
    let worker = PodWorker(api.pod, environment: environment)
    _ = await worker.decide()
    return (worker, api)
  }

  @Test func `containers join their volumes' groups, and a refused start is not repeated at once`() async throws {
    let (worker, api) = await pod(
      "'volumeMounts':[{'name':'v','mountPath':'/v'}],",
      spec: "'securityContext':{'supplementalGroups':[7]},'volumes':[{'name':'v','ephemeral':{}}],", [.created])
    func volume(_ group: String) -> Value {
      let annotations = "'annotations':{'pv.beta.kubernetes.io/gid':'\(group)'}"
      return json("{'metadata':{\(annotations)},'spec':{'hostPath':{'path':'\(folder.path)'}}}")
    }
    api.state.withLock { $0.volumes["p-v"] = volume("5") }
    for group in ["7", "staff", "-1"] { await worker.volumes.groups.note(volume(group), as: group) }
    await worker.prepareVolumes()
    for _ in 0..<3 {
      _ = await worker.start(worker.pod.containers[0], attempt: 0, backOffStep: 0)
      await worker.finishWork()
    }
    #expect(api.messages.filter { $0.hasPrefix("create") } == ["create with groups [7, 5]"], "\(api.messages)")
    #expect(await worker.lifecycle.failures["c"]?.reason == "RunContainerError")
  }

  @Test func `an image that arrives in another way ends the back-off of its pull`() async {
    let (worker, _) = await pod()
    await worker.failPull()
    _ = await worker.lookForMissingImages()
    await worker.finishWork()
    #expect(await worker.lifecycle.failures["c"]?.isWaiting(at: .wallClock()) == false)
  }

  @Test func `neither an unreadable image nor a malformed name counts as a failed pull`() async {
    let (worker, _) = await pod(inspection: { throw ImageError(.corrupt, "damaged") })
    let container: PodManifest.Container = await worker.pod.containers[0]
    _ = await worker.image("a:1", .never, for: container)
    #expect(await worker.lifecycle.failures["c"]?.reason == "ImageInspectError")
    _ = await worker.image("A:1", .always, for: container)
    #expect(await worker.lifecycle.failures["c"]?.reason == "InvalidImageName")
  }

  @Test func `volumes and eviction go by the allocated resources`() async {
    let item = "{'path':'m','resourceFieldRef':{'containerName':'c','resource':'requests.memory'}}"
    let (worker, _) = await pod(
      "'resources':{'requests':{'memory':'9Ti'}},'volumeMounts':[{'name':'v'}],",
      spec: "'volumes':[{'name':'v','downwardAPI':{'items':[\(item)]}}],")
    await worker.prepareVolumes()
    #expect(Disk.readLine(folder.path + "/pods/u/volumes/v/m") == "1024")
    #expect(await worker.evictionCandidate(for: .memory, isOneDisk: true).pod.requests["memory"].value == 1_024)
  }

  @Test func `with two disks, only the usage on the full one counts`() async {
    let (worker, _) = await pod()
    for (name, isOneDisk, expected) in [("imagefs", true, 100), ("imagefs", false, 30), ("nodefs", false, 70)] {
      let found = await worker.evictionCandidate(for: .init(rawValue: name + ".available")!, isOneDisk: isOneDisk)
      #expect(Int(found.usage) == expected)
    }
  }

  @Test func `storage limits spare critical pods, and count no ended attempt`() async {
    let ended: ContainerStatus.State = .exited(
      .init(code: 1, startedAt: nil, finishedAt: .now, reason: "", message: ""))
    for (limit, priority, expected) in [(99, 0, "Evicted"), (99, 2_000_000_000, ""), (150, 0, "")] {
      let (worker, api) = await pod(
        "'resources':{'limits':{'ephemeral-storage':'\(limit)'}},", spec: "'priority':\(priority),",
        [ended, Self.running])
      _ = await worker.checkStorage()
      await worker.finishWork()
      #expect(api.events.joined() == expected)
    }
  }

  @Test func `a forced deletion keeps the grace period, and has its event`() async throws {
    let (worker, api) = await pod(spec: "'terminationGracePeriodSeconds':45,")
    await worker.markGone()
    for action in await worker.decide() { try await worker.perform(action) }
    #expect(api.messages == ["Stopping container c", "stop within 45.0 seconds"])
  }

  @Test func `a preStop hook that outlasts the grace period has failed`() async throws {
    let server = try RudeServer(.silent)
    let (worker, api) = await pod("'lifecycle':{'preStop':{'httpGet':{'port':\(server.port)}}},")
    await worker.prepareStop(Self.id, "c", graceSeconds: 0)
    await worker.preStopHooks[Self.id]?.value
    withExtendedLifetime(server) {}
    #expect(api.events == ["FailedPreStopHook"])
  }

  @Test func `a hook's command is not expanded`() async {
    let (worker, api) = await pod(
      "'env':[{'name':'A','value':'1'}],'lifecycle':{'postStart':{'exec':{'command':['$(A)']}}},")
    await worker.runPostStartHook(Self.id, "c")
    #expect(api.messages.first == "run $(A)")
  }

  @Test func `a restart waits for no silent read of a Secret or a token`() async throws {
    let (worker, api) = await pod()
    let (objects, secret) = (PodObjects(timeout: .zero), ObjectReference(.secret, namespace: "n", name: "s"))
    api.state.withLock { $0.secrets["s"] = "old" }
    _ = try await objects.read(secret, from: api)
    api.state.withLock { ($0.secrets, $0.delaysSecrets) = ([:], true) }
    #expect(try await objects.read(secret, from: api) == "old")
    await worker.runInBackground(.volumeRefresh, waits: false) { worker in
      do { _ = try await api.secret(namespace: "n", name: "s") } catch { worker.announce("Cancelled", "") }
    }
    _ = await worker.start(worker.pod.containers[0], attempt: 1, backOffStep: 0)
    await worker.background[.fetch("c")]?.value
    _ = await worker.start(worker.pod.containers[0], attempt: 1, backOffStep: 0)
    #expect(api.events.prefix(3) == ["Pulled", "Cancelled", "Created"])
  }

  @Test func `critical pods and possible drivers stop last at a shutdown`() async {
    let privileged = "'securityContext':{'privileged':true},"
    let cases: [(String, String, Set<String>, ShutdownStage)] = [
      ("", "", [], .ordinary), ("", "'priority':2000000000,", [], .critical), (privileged, "", [], .ordinary),
      (privileged, "", ["other"], .critical), (privileged, "'hostNetwork':true,", ["u"], .ordinary),
      ("", "'hostNetwork':true,", [], .hostNetwork),
    ]
    for (container, spec, mounting, expected) in cases {
      let stage = await pod(container, spec: spec).0.shutdownStage(mounting: mounting)
      #expect(stage == expected)
    }
  }
}

/// JSON with single quotes.
func json(_ text: String) -> Value { try! Value(json: Array(text.replacing("'", with: "\"").utf8)) }

extension PodWorker {
  fileprivate func decide() -> [PodLifecycle.Action] {
    lifecycle.decide(pod, environment.runtime.pods(), now: .wallClock()).actions
  }

  fileprivate func finishWork() async { for task in background.values { await task.value } }

  fileprivate func failPull() {
    lifecycle.startFailed("c", reason: PodLifecycle.pullError, message: "", now: .wallClock())
    lifecycle.failures["c"]?.image = "a:1"
  }
}
