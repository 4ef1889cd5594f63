import CLinux
import Foundation
import HTTPServer
import KubeAPI
import Logging
import NIOPosix
import Primitives
import Synchronization
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import Linux

/// A runtime in a directory of its own, with busybox in its store, and what a test needs around it.
///
/// Pods have only their loopback: a bridge would be the machine's. (`NetworkTests` makes one in a
/// network namespace of its own.)
final class RuntimeFixture {
  let root: String
  let images: ImageStore
  let cgroupParent: String
  private(set) var runtime: CrunRuntime

  static let busyboxLayout: String = {
    let directory = NSTemporaryDirectory() + "martlet-busybox-\(getpid())"
    let script = Peers.repository + "/Scripts/prepare/make-busybox-image"
    try? Program(path: "/bin/bash").setUp([script, directory])
    return directory
  }()

  static var shimPath: String {
    // Beside the test bundle.
    let directory = Bundle.allBundles.map(\.bundlePath).first { $0.hasSuffix(".xctest") }
      .map { URL(fileURLWithPath: $0).deletingLastPathComponent().path }
    let candidates = [
      directory, URL(fileURLWithPath: CommandLine.arguments[0]).deletingLastPathComponent().path,
    ]
    .compactMap { $0.map { $0 + "/martlet-shim-fixture" } }
    return candidates.first { access($0, X_OK) == 0 } ?? candidates[0]
  }

  init(podCIDR: String? = nil) throws {
    root =
      NSTemporaryDirectory() + "martlet-runtime-\(getpid())-\(UInt32.random(in: 0...UInt32.max))"
    images = ImageStore(root: root + "/images")
    _ = try images.importLayout(Self.busyboxLayout)
    cgroupParent = "/martlet-test-\(getpid())-\(UInt32.random(in: 0...UInt32.max))"
    runtime = try Self.makeRuntime(root, images, cgroupParent, podCIDR)
  }

  private static func makeRuntime(
    _ root: String, _ images: ImageStore, _ cgroupParent: String, _ podCIDR: String?, limits: NodeLimits = .init()
  ) throws -> CrunRuntime {
    var settings = CrunRuntime.Settings(
      root: root + "/runtime", images: images, shimCommand: [shimPath])
    settings.podCIDR = podCIDR.flatMap(CIDR.init(v4Network:))
    settings.bridge = "mttest\(getpid() % 10_000)"
    settings.cgroupParent = cgroupParent
    settings.limits = limits
    return try CrunRuntime(
      settings, group: MultiThreadedEventLoopGroup.singleton,
      logger: Logger(label: "test"))
  }

  /// As if the agent had been restarted.
  func restart(limits: NodeLimits = .init()) async throws {
    await runtime.shutDown()
    runtime = try Self.makeRuntime(root, images, cgroupParent, nil, limits: limits)
    try await runtime.recover()
  }

  func container(_ name: String, _ script: String, attempt: Int = 0) async throws
    -> ContainerConfiguration
  {
    let image = try #require(try await runtime.imageStatus("busybox"))
    var configuration = ContainerConfiguration(name: name, image: image, imageReference: "busybox")
    configuration.command = ["sh", "-c", script]
    configuration.attempt = attempt
    configuration.logPath = "\(root)/logs/\(name)/\(attempt).log"
    return configuration
  }

  func status(_ id: ContainerID) -> ContainerStatus? {
    runtime.pods().flatMap(\.containers).first { $0.id == id }
  }

  func waitForExit(_ id: ContainerID, seconds: Double = 20) async throws -> ContainerStatus.Exit {
    let deadline = Date().addingTimeInterval(seconds)
    while Date() < deadline {
      if case .exited(let exit) = status(id)?.state { return exit }
      try await Task.sleep(for: .milliseconds(10))
    }
    Issue.record("container \(id) did not exit: \(String(describing: status(id)))")
    throw CancellationError()
  }

  func waitForLog(_ name: String, attempt: Int = 0, containing text: String) async throws -> String {
    let path = "\(root)/logs/\(name)/\(attempt).log"
    let deadline = Date().addingTimeInterval(20)
    var log = ""
    while Date() < deadline {
      log = (try? String(contentsOfFile: path, encoding: .utf8)) ?? ""
      if log.contains(text) { return log }
      try await Task.sleep(for: .milliseconds(10))
    }
    Issue.record("no \"\(text)\" in the log of \(name): \(log)")
    throw CancellationError()
  }

  /// Everything of this runtime that is still on the machine: processes, mounts, cgroups, files.
  func leftovers() -> [String] {
    var found: [String] = []
    for pid in Disk.names(in: "/proc") where Int(pid) != nil {
      let line = ((try? Disk.read("/proc/\(pid)/cmdline")) ?? []).split(separator: 0)
        .map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ")
      if line.contains(root) { found.append("process \(pid): \(line)") }
    }
    let mounts = String(decoding: (try? Disk.read("/proc/self/mounts")) ?? [], as: UTF8.self)
    found += mounts.split(separator: "\n").filter { $0.contains(root) }.map { "mount \($0)" }
    for directory in Cgroups.detect().directories(cgroupParent) where Disk.exists(directory) {
      found.append("cgroup \(directory)")
    }
    for name in Disk.names(in: root + "/runtime/sandboxes") { found.append("sandbox \(name)") }
    for name in Disk.names(in: root + "/runtime/crun") { found.append("crun state \(name)") }
    return found
  }

  func end() async throws {
    for pod in runtime.pods() { try await runtime.removePodSandbox(pod.id) }
    #expect(leftovers() == [])
    await runtime.shutDown()
    try? Disk.removeTree(root)
  }
}

@Suite(
  "Runtime on crun", .needs("containers"),
  .serialized)
struct RuntimeTests {
  fileprivate func sandbox(_ name: String) -> SandboxConfiguration {
    var configuration = SandboxConfiguration(name: name, namespace: "default", uid: "uid-\(name)")
    configuration.hostname = name
    return configuration
  }

  @Test func `two containers share localhost, and nothing is left`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("pair"))
    let server = try await runtime.createContainer(
      in: pod,
      fixture.container("server", "hostname; echo hello | nc -l -p 8080; sleep 1000"))
    try await runtime.startContainer(server)
    var caller = try await fixture.container(
      "client", "until nc 127.0.0.1 8080 </dev/null; do sleep 0.1; done; exit 3")
    caller.speaksByLog = true
    let client = try await runtime.createContainer(in: pod, caller)
    try await runtime.startContainer(client)

    let exit = try await fixture.waitForExit(client)
    #expect(exit.code == 3)
    #expect(exit.reason == "Error")
    #expect(exit.message.hasSuffix("hello\n"))
    let log = try await fixture.waitForLog("client", containing: "hello")
    // <time> <stream> F <line>
    let fields = log.split(separator: "\n").last!.split(separator: " ")
    #expect((try? Timestamp(String(fields[0]))) != nil)
    #expect(fields[1...] == ["stdout", "F", "hello"])
    _ = try await fixture.waitForLog("server", containing: "stdout F pair")

    // Asked to stop, a shell as process 1 ignores SIGTERM: the deadline kills it.
    try await runtime.stopContainer(server, timeout: .milliseconds(200))
    #expect(try await fixture.waitForExit(server).code == 137)
    try await fixture.end()
  }

  @Test func `a killed container is seen, and its log is complete`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("killed"))
    let id = try await runtime.createContainer(
      in: pod,
      fixture.container(
        "c",
        "i=0; while [ $i -lt 5000 ]; do echo line $i; i=$((i+1)); done; printf unended; echo printed >&2; sleep 1000")
    )
    try await runtime.startContainer(id)
    _ = try await fixture.waitForLog("c", containing: "stderr F printed")
    let processes =
      Cgroups.detect().directories("\(fixture.cgroupParent)/poduid-killed/\(id)")
      .compactMap { try? Disk.read($0 + "/cgroup.procs") }.first ?? []
    let pid = try #require(
      String(decoding: processes, as: UTF8.self).split(separator: "\n").compactMap { pid_t($0) }
        .first)
    kill(pid, SIGKILL)
    let exit = try await fixture.waitForExit(id)
    #expect(exit.code == 137)
    #expect(exit.reason == "Error")
    let log = try await fixture.waitForLog("c", containing: "unended")
    #expect(log.split(separator: "\n").count == 5002)
    #expect(log.contains(" stdout P unended\n"))
    try await fixture.end()
  }

  @Test func `a pod has kernel parameters of its own`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    var configuration = sandbox("tuned")
    configuration.sysctls = [
      "net.ipv4.ip_unprivileged_port_start": "81", "kernel/shm_rmid_forced": "1",
    ]
    let pod = try await runtime.runPodSandbox(configuration)
    let id = try await runtime.createContainer(
      in: pod,
      fixture.container(
        "c",
        "cd /proc/sys; echo $(cat net/ipv4/ip_unprivileged_port_start kernel/shm_rmid_forced) set"))
    try await runtime.startContainer(id)
    #expect(try await fixture.waitForLog("c", containing: "set").hasSuffix(" F 81 1 set\n"))
    // The node's own are nobody's to set.
    configuration.uid = "uid-greedy"
    configuration.sysctls = ["vm.swappiness": "60"]
    await #expect(throws: RuntimeError.self) { try await runtime.runPodSandbox(configuration) }
    try await fixture.end()
  }

  @Test(.enabled(if: Cgroups.detect() != Cgroups.none, "there are no writable cgroups"))
  func `a container over its memory limit was killed for that`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("oom"))
    var configuration = try await fixture.container(
      "hungry", "echo fed > /dev/termination-log; exec tail /dev/zero")
    configuration.resources.memoryLimitBytes = 32 << 20
    let id = try await runtime.createContainer(in: pod, configuration)
    try await runtime.startContainer(id)
    let exit = try await fixture.waitForExit(id)
    #expect(exit.code == 137)
    #expect(exit.reason == "OOMKilled")
    #expect(exit.message == "fed\n")
    try await fixture.end()
  }

  @Test(.enabled(if: Cgroups.detect() != Cgroups.none, "there are no writable cgroups"))
  func `a container was killed for its memory, too, if only a child of its program was`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("parent"))
    var configuration = try await fixture.container("c", "tail /dev/zero; exit 1")
    configuration.resources.memoryLimitBytes = 32 << 20
    let id = try await fixture.runtime.createContainer(in: pod, configuration)
    try await fixture.runtime.startContainer(id)
    #expect(try await fixture.waitForExit(id).reason == "OOMKilled")
    try await fixture.end()
  }

  @Test(.enabled(if: Cgroups.detect() != Cgroups.none, "there are no writable cgroups"))
  func `the node's limits hold for pods that have none, and go with their flags`() async throws {
    let cgroups = Cgroups.detect()
    let fixture = try RuntimeFixture()
    var limits = NodeLimits()
    (limits.milliCPU, limits.memoryBytes, limits.pids, limits.pidsPerPod) = (500, 128 << 20, 200, 10)
    try await fixture.restart(limits: limits)
    try await fixture.runtime.updateNodeLimits()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("greedy"))
    func run(_ name: String, _ script: String) async throws -> ContainerStatus.Exit {
      var configuration = try await fixture.container(name, script)
      configuration.resources.oomScoreAdjustment = 1_000
      let id = try await fixture.runtime.createContainer(in: pod, configuration)
      try await fixture.runtime.startContainer(id)
      return try await fixture.waitForExit(id)
    }
    let forks = try await run("forks", "for n in $(seq 20); do sleep 100 & echo $n >/dev/termination-log; done")
    #expect(forks.message == "9\n")
    #expect(try await run("eats", "exec dd if=/dev/zero of=/dev/null bs=200M count=1").reason == "OOMKilled")
    #expect(((64 << 20)...(128 << 20)).contains(try #require(fixture.runtime.memoryLeftForPods)))
    let settings = limits.settings(ofParent: fixture.cgroupParent, cgroups)
    for (file, value) in settings { #expect(Disk.readLine(Cgroups.root + file) == value) }

    try await fixture.restart()
    try await fixture.runtime.updateNodeLimits()
    for (file, value) in settings { #expect(Disk.readLine(Cgroups.root + file) != value) }
    #expect(try await run("fed", "exec dd if=/dev/zero of=/dev/null bs=200M count=1").code == 0)
    let weight = NodeLimits().weighing(processors: Machine.processors)
    for (file, value) in weight.settings(ofParent: fixture.cgroupParent, cgroups) {
      #expect(Disk.readLine(Cgroups.root + file) == value)
    }
    try await fixture.end()
  }

  @Test func `recursiveReadOnly holds for files and submounts, and a working directory is created`() async throws {
    let fixture = try RuntimeFixture()
    let volume: String = fixture.root + "/volume"
    try Disk.makeDirectories(volume + "/disk")
    try Disk.write([], to: volume + "/file", isDurable: false)
    try #require(clinux_mount("tmpfs", volume + "/disk", "tmpfs", 0, nil) == 0)
    let pod = try await fixture.runtime.runPodSandbox(sandbox("locked"))
    var configuration = try await fixture.container(
      "locked",
      "for p in /all/a /all/disk/a /file /top/a /top/disk/a .; do touch $p && echo $p; done >/dev/termination-log")
    configuration.workingDirectory = "/app/deep"
    configuration.mounts = [
      .init(source: volume, target: "/all", isReadOnly: true, isReadOnlyBelow: true),
      .init(source: volume + "/file", target: "/file", isReadOnly: true, isReadOnlyBelow: true),
      .init(source: volume, target: "/top", isReadOnly: true),
    ]
    let id = try await fixture.runtime.createContainer(in: pod, configuration)
    try await fixture.runtime.startContainer(id)
    #expect(try await fixture.waitForExit(id).message == "/top/disk/a\n.\n")
    _ = clinux_unmount_lazily(volume + "/disk")
    try await fixture.end()
  }

  @Test func `the machine passes its trials, unless the disk can't carry overlayfs`() async throws {
    let fixture = try RuntimeFixture()
    #expect(fixture.runtime.tryMachine() == nil)
    let root: String = fixture.root
    for name in ["lower", "upper", "work", "disk"] { try Disk.makeDirectories("\(root)/\(name)") }
    let options: String = "lowerdir=\(root)/lower,upperdir=\(root)/upper,workdir=\(root)/work"
    try #require(clinux_mount("overlay", root + "/disk", "overlay", 0, options) == 0)
    let problem: String? = try? KernelTrials.overlayProblem(scratch: root + "/disk/trial")
    #expect(problem?.contains("/disk can't carry overlayfs") == true)
    #expect(Disk.names(in: root + "/disk").isEmpty)
    _ = clinux_unmount_lazily(root + "/disk")
    try await fixture.end()
  }

  @Test func `a command in a container has the container's OOM score`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("score"))
    var configuration = try await fixture.container("c", "exec sleep 1000")
    configuration.resources.oomScoreAdjustment = 1_000
    let id = try await fixture.runtime.createContainer(in: pod, configuration)
    try await fixture.runtime.startContainer(id)
    let session = try await fixture.runtime.execute(id, ExecRequest(["cat", "/proc/self/oom_score_adj"]))
    #expect(try await output(of: session) == (.exited(0), "1000\n"))
    try await fixture.end()
  }

  @Test func `a container gets its terminal, however long the path of its directory`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("terminal"))
    var configuration = try await fixture.container("c", "test -t 0 && exit 7")
    configuration.hasTerminal = true
    let id = try await fixture.runtime.createContainer(in: pod, configuration)
    try await fixture.runtime.startContainer(id)
    #expect(try await fixture.waitForExit(id).code == 7)
    try await fixture.end()
  }

  @Test(.enabled(if: Cgroups.detect() == Cgroups.version2, "the memory controller is not in cgroup v2"))
  func `a container ends as a whole when its memory runs out`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("family"))
    var configuration = try await fixture.container("c", "tail /dev/zero & sleep 1000")
    configuration.resources.memoryLimitBytes = 32 << 20
    let id = try await fixture.runtime.createContainer(in: pod, configuration)
    try await fixture.runtime.startContainer(id)
    #expect(try await fixture.waitForExit(id).reason == "OOMKilled")
    try await fixture.end()
  }

  @Test func `a container that can't start has ended with code 128`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("nothing"))
    var configuration = try await fixture.container("c", "")
    configuration.command = ["/no/such/program"]
    let id = try await runtime.createContainer(in: pod, configuration)
    await #expect(throws: RuntimeError.self) { try await runtime.startContainer(id) }
    let exit = try await fixture.waitForExit(id)
    #expect(exit.code == 128)
    #expect(exit.reason == "StartError")
    #expect(exit.message.contains("/no/such/program"))
    try await runtime.removeContainer(id)
    try await fixture.end()
  }

  @Test func `pods survive a restart of the agent`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("steady"))
    let id = try await fixture.runtime.createContainer(
      in: pod, fixture.container("c", "while [ ! -e /tmp/go ]; do echo tick; sleep 0.1; done"))
    try await fixture.runtime.startContainer(id)
    let short = try await fixture.runtime.createContainer(
      in: pod, fixture.container("short", "sleep 0.5; exit 9"))
    try await fixture.runtime.startContainer(short)

    await fixture.runtime.shutDown()
    // While no agent runs, one container ends and the other goes on writing.
    try await Task.sleep(for: .seconds(1))
    try await fixture.restart()

    let status = try #require(fixture.runtime.pods().first)
    #expect(status.isReady)
    #expect(try await fixture.waitForExit(short).code == 9)
    guard case .running = fixture.status(id)?.state else {
      Issue.record("the container does not run: \(String(describing: fixture.status(id)))")
      return try await fixture.end()
    }
    try await fixture.runtime.stopContainer(id, timeout: .zero)
    #expect(try await fixture.waitForExit(id).code == 137)
    try await fixture.end()
  }

  @Test func `a sandbox that was never finished is none after a restart`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("half"))
    let mark = SandboxFiles.unfinished(fixture.runtime.directory(pod))
    #expect(!Disk.exists(mark))
    try Disk.write([], to: mark)
    try await fixture.restart()
    #expect(fixture.runtime.pods().map(\.isReady) == [false])
    try await fixture.end()
  }

  @Test func `how an ended sandbox's containers ended is known after a restart`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("ended"))
    let done = try await fixture.runtime.createContainer(in: pod, fixture.container("done", "exit 3"))
    try await fixture.runtime.startContainer(done)
    #expect(try await fixture.waitForExit(done).code == 3)
    let other = try await fixture.runtime.createContainer(in: pod, fixture.container("other", "sleep 1000"))
    try await fixture.runtime.startContainer(other)
    try await fixture.runtime.stopPodSandbox(pod)
    try await fixture.restart()

    #expect(fixture.runtime.pods().first?.isReady == false)
    #expect(try await fixture.waitForExit(done).code == 3)
    #expect(try await fixture.waitForExit(other).code == 137)
    try await fixture.end()
  }

  @Test func `a container whose status was lost has ended, unless its shim knows better`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("doubt"))
    var ids: [ContainerID] = []
    for name in ["emptied", "removed", "unstarted"] {
      ids.append(try await fixture.runtime.createContainer(in: pod, fixture.container(name, "sleep 1000")))
    }
    for id in ids.prefix(2) { try await fixture.runtime.startContainer(id) }
    func loseStatuses() throws {
      let files = ids.map { SandboxFiles.status(SandboxFiles.container(fixture.runtime.directory(pod), $0)) }
      try Disk.write([], to: files[0])
      unlink(files[1])
    }
    try loseStatuses()
    try await fixture.restart()
    for id in ids.prefix(2) {
      guard case .running? = fixture.status(id)?.state else { throw ProgramError("\(id) doesn't run") }
    }
    try await fixture.runtime.stopPodSandbox(pod)
    try loseStatuses()
    try await fixture.restart()
    for id in ids.prefix(2) { #expect(try await fixture.waitForExit(id).reason == "ContainerStatusUnknown") }
    #expect(fixture.status(ids[2])?.state == .created)
    try await fixture.end()
  }

  @Test func `a sandbox whose record is damaged does not run on unseen`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("damaged"))
    let id = try await fixture.runtime.createContainer(in: pod, fixture.container("c", "sleep 1000"))
    try await fixture.runtime.startContainer(id)
    let directory = fixture.runtime.directory(pod)
    let process = try #require(ProcessIdentity(file: SandboxFiles.process(SandboxFiles.container(directory, id))))
    let shim = try #require(ProcessIdentity(file: SandboxFiles.shim(directory)))
    try Disk.write([], to: SandboxFiles.record(directory))
    // This keeps the shim from writing the record again.
    try Disk.makeDirectories(SandboxFiles.record(directory) + ".new")
    try await fixture.restart()
    #expect(!process.isAlive && fixture.runtime.pods().isEmpty)
    shim.end(afterMilliseconds: 20_000)
    fixture.runtime.removeSharedParts()
    try await fixture.end()
  }

  @Test func `a shim without an agent ends with the machine, and takes nothing for done`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("alone"))
    let script = "trap 'exit 0' TERM; echo up; sleep 1000 & wait"
    let id = try await fixture.runtime.createContainer(in: pod, fixture.container("c", script))
    try await fixture.runtime.startContainer(id)
    _ = try await fixture.waitForLog("c", containing: "up")
    let shim = try #require(ProcessIdentity(file: SandboxFiles.shim(fixture.runtime.directory(pod))))
    // Not from init, so it means nothing: the shim still starts containers.
    kill(shim.pid, SIGTERM)
    let other = try await fixture.runtime.createContainer(in: pod, fixture.container("other", "true"))
    try await fixture.runtime.startContainer(other)
    _ = try await fixture.waitForExit(other)

    await fixture.runtime.shutDown()
    kill(shim.pid, SIGPWR)
    // A shim that had to be killed would leave the exit code unknown.
    shim.end(afterMilliseconds: 30_000)
    try await fixture.restart()
    #expect(try await fixture.waitForExit(id).code == 143)
    #expect(try await fixture.waitForExit(other).code == 0)
    try await fixture.end()
  }

  @Test(.needs("perl"))
  func `the default seccomp profile refuses what it doesn't know`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("seccomp"))
    let clone = Machine.architecture == "amd64" ? 56 : 220
    // AF_INET, AF_VSOCK, clone for a user namespace, clone3, io_uring_setup, and open_tree_attr of Linux 6.15.
    let calls = [
      "socket(A, 2, 1, 0) ? 0 : -1", "socket(B, 40, 1, 0) ? 0 : -1", "syscall(\(clone), 0x10000011, 0, 0, 0, 0)",
      "syscall(435, 0, 0)", "syscall(425, 0, 0)", "syscall(467, -1, 0, 0, 0, 0)",
    ]
    let program = calls.map { "print((\($0)) < 0 ? $! + 0 : 0, q( ));" }.joined()
    var configuration = try await fixture.container("c", "chroot /host perl -e '\(program)'; echo end")
    configuration.mounts = [.init(source: "/", target: "/host", isReadOnly: true)]
    configuration.security.filtersSystemCalls = true
    try await fixture.runtime.startContainer(fixture.runtime.createContainer(in: pod, configuration))
    let log = try await fixture.waitForLog("c", containing: "end")
    #expect(log.contains("F 0 \(EPERM) \(EPERM) \(ENOSYS) \(EPERM) \(ENOSYS) end"))
    try await fixture.end()
  }

  @Test func `without its shim and its holder a sandbox is lost, and nothing is left of it`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("lost"))
    let id = try await runtime.createContainer(in: pod, fixture.container("c", "sleep 1000"))
    try await runtime.startContainer(id)
    try #require(ProcessIdentity(file: SandboxFiles.holder(runtime.directory(pod)))).end()
    let shim = try Disk.readJSON(SandboxFiles.shim(runtime.directory(pod)))
    kill(pid_t(try #require(shim["pid"].int)), SIGKILL)
    let exit = try await fixture.waitForExit(id)
    #expect(exit.reason == "ContainerStatusUnknown")
    #expect(runtime.pods().first?.isReady == false)
    try await fixture.end()
  }
}

extension RuntimeTests {
  @Test func `containers that share their processes see and signal each other`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    var configuration = sandbox("shared")
    configuration.sharesProcesses = true
    let pod = try await runtime.runPodSandbox(configuration)
    let main = try await runtime.createContainer(
      in: pod, fixture.container("main", "trap 'exit 7' USR1; echo ready; while :; do sleep 0.05; done"))
    try await runtime.startContainer(main)
    _ = try await fixture.waitForLog("main", containing: "ready")
    // Process 2 is the first container's. This one leaves a child behind, which must not outlive it.
    let side = try await runtime.createContainer(
      in: pod,
      fixture.container(
        "side", "ps -o pid,args; sleep 1000 & kill -USR1 2"))
    try await runtime.startContainer(side)
    #expect(try await fixture.waitForExit(side).code == 0)
    #expect(try await fixture.waitForExit(main).code == 7)
    let log = try await fixture.waitForLog("side", containing: "exit 7")
    #expect(log.contains(" 1 /pause\n"))

    // The containers end with the process that holds the namespace, and so does the sandbox.
    let last = try await runtime.createContainer(in: pod, fixture.container("last", "sleep 1000"))
    try await runtime.startContainer(last)
    let first = SandboxFiles.processes(runtime.directory(pod)) + "/pid"
    kill(try #require(Disk.readLine(first).flatMap { pid_t($0) }), SIGKILL)
    #expect(try await fixture.waitForExit(last).code == 137)
    let deadline = Date().addingTimeInterval(20)
    while runtime.pods().first?.isReady == true, Date() < deadline {
      try await Task.sleep(for: .milliseconds(10))
    }
    #expect(runtime.pods().first?.isReady == false)
    try await fixture.end()
  }

  @Test func `a cancelled task still finishes what it began`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let configuration = SandboxConfiguration(name: "half", namespace: "default", uid: "uid-half")
    let task = Task {
      withUnsafeCurrentTask { $0?.cancel() }
      let pod = try await runtime.runPodSandbox(configuration)
      try await runtime.removePodSandbox(pod)
    }
    try await task.value
    try await fixture.end()
  }
}

/// Collects what a command's streams carry.
private actor Collected {
  private(set) var output = ""
  func add(_ bytes: [UInt8]) { output += String(decoding: bytes, as: UTF8.self) }
}

extension RuntimeTests {
  private func output(
    of command: some RunningCommand, _ act: @escaping @Sendable () async throws -> Void = {}
  ) async throws -> (ExecEnd, String) {
    let collected = Collected()
    async let acted: Void = act()
    let end = await command.pump { bytes, _ in await collected.add(bytes) }
    try await acted
    return (end, await collected.output)
  }

  @Test func `a program joins a container, with a terminal and without`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("joined"))
    var configuration = try await fixture.container("c", "sleep 1000")
    configuration.environment = [("MARK", "inherited")]
    let id = try await runtime.createContainer(in: pod, configuration)
    try await runtime.startContainer(id)

    let plain = try await runtime.execute(id, ExecRequest(["sh", "-c", "echo $MARK; exit 3"]))
    #expect(try await output(of: plain) == (.exited(3), "inherited\n"))

    // What is printed last counts however long it was silent before.
    let late = try await runtime.execute(id, ExecRequest(["sh", "-c", "sleep 0.7; echo late"]))
    #expect(try await output(of: late) == (.exited(0), "late\n"))

    var request = ExecRequest(["cat"])
    request.hasInput = true
    let copy = try await runtime.execute(id, request)
    #expect(
      try await output(of: copy) {
        try await copy.write(Array("in and out".utf8))
        copy.endInput()
      } == (.exited(0), "in and out"))

    request = ExecRequest(["sh", "-c", "read line; stty size; echo $line"])
    request.hasInput = true
    request.hasTerminal = true
    let terminal = try await runtime.execute(id, request)
    let (end, text) = try await output(of: terminal) {
      terminal.resize(columns: 77, rows: 33)
      try await terminal.write(Array("typed\n".utf8))
    }
    #expect(end == .exited(0))
    // The terminal echoes what is typed, and ends its lines as terminals do.
    #expect(text == "typed\r\n33 77\r\ntyped\r\n")

    let missing = try await runtime.execute(id, ExecRequest(["/no/such/program"]))
    guard case (.failed(let words), _) = try await output(of: missing) else {
      Issue.record("a missing program ran")
      return try await fixture.end()
    }
    #expect(words.contains("/no/such/program"))
    await #expect(throws: ExecTimeout.self) {
      try await runtime.run(
        ["sh", "-c", "sleep 1000 | sleep 1000"], in: id, timeout: .milliseconds(300), outputLimit: 10)
    }
    // Time for crun to begin is over, too, before it has started anything.
    await #expect(throws: ExecTimeout.self) {
      try await runtime.run(["sleep", "1000"], in: id, timeout: .milliseconds(1), outputLimit: 10)
    }
    // Process 1 reaps no orphans here; `ps` shows those without their arguments.
    var left = ""
    for _ in 0..<50 where left != "1\n" {
      try await Task.sleep(for: .milliseconds(100))
      let found = try await runtime.run(
        ["sh", "-c", "ps | grep -c '[s]leep '"], in: id, timeout: .seconds(10), outputLimit: 100)
      left = String(decoding: found.output, as: UTF8.self)
    }
    #expect(left == "1\n")
    try await fixture.end()
  }

  @Test func `a program outlives its client, and its children outlive the session`() async throws {
    let fixture: RuntimeFixture = try RuntimeFixture()
    let runtime: CrunRuntime = fixture.runtime
    let pod: SandboxID = try await runtime.runPodSandbox(sandbox("abandoned"))
    let id: ContainerID = try await runtime.createContainer(in: pod, fixture.container("c", "sleep 1000"))
    try await runtime.startContainer(id)
    func abandoned(_ command: [String], hasTerminal: Bool) async throws -> ExecEnd {
      var request: ExecRequest = ExecRequest(command)
      (request.hasInput, request.hasTerminal) = (hasTerminal, hasTerminal)
      let session: ExecSession = try await runtime.execute(id, request)
      session.abandon()
      return await session.pump { _, _ in throw CancellationError() }
    }
    for hasTerminal in [false, true] {
      let work: [String] = ["sh", "-c", "sleep 0.2; seq 20000 && exit 5"]
      #expect(try await abandoned(work, hasTerminal: hasTerminal) == .exited(5))
    }
    #expect(try await abandoned(["sh"], hasTerminal: true) == .exited(128 + SIGHUP))

    let script: String = "(until [ -e /go ]; do sleep 0.05; done; echo late && echo alive >/proc/1/fd/1) &"
    #expect(try await output(of: runtime.execute(id, ExecRequest(["sh", "-c", script]))) == (.exited(0), ""))
    _ = try await runtime.run(["touch", "/go"], in: id, timeout: .seconds(20), outputLimit: 0)
    _ = try await fixture.waitForLog("c", containing: "alive")
    try await fixture.end()
  }

  @Test func `clients attach to a container and reach its ports`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("attached"))
    var configuration = try await fixture.container("c", "while read x; do echo got $x; done; exit 6")
    configuration.hasInput = true
    configuration.closesInputOnce = true
    let id = try await runtime.createContainer(in: pod, configuration)
    let server = try await runtime.createContainer(
      in: pod, fixture.container("server", "while :; do echo hello | nc -l -p 8080; done"))
    for container in [id, server] { try await runtime.startContainer(container) }

    let client = try await runtime.attach(id, input: true)
    let watcher = try await runtime.attach(id, input: false)
    async let seen = output(of: watcher)
    let own = try await output(of: client) {
      try await client.write(Array("one\ntwo\n".utf8))
      client.endInput()
    }
    #expect(own == (.exited(0), "got one\ngot two\n"))
    #expect(try await seen.1 == "got one\ngot two\n")
    #expect(try await fixture.waitForExit(id).code == 6)
    _ = try await fixture.waitForLog("c", containing: "got two")
    await #expect(throws: RuntimeError.self) { try await runtime.attach(id, input: true) }

    var greeting: [UInt8] = []
    for _ in 0..<100 where greeting.isEmpty {
      guard let connection = try? await runtime.connect(to: pod, port: 8080) else {
        try await Task.sleep(for: .milliseconds(20))
        continue
      }
      while let piece = try? await connection.read() { greeting += piece }
      connection.close()
    }
    #expect(greeting == Array("hello\n".utf8))
    await #expect(throws: SystemError.self) { try await runtime.connect(to: pod, port: 1) }
    try await fixture.end()
  }

  @Test func `the end of a client's input means nothing to a container without input`() async throws {
    let fixture: RuntimeFixture = try RuntimeFixture()
    let pod: SandboxID = try await fixture.runtime.runPodSandbox(sandbox("deaf"))
    let script: String = "trap 'echo bye; exit' TERM; echo ready; while :; do sleep 0.05; done"
    let id: ContainerID = try await fixture.runtime.createContainer(in: pod, fixture.container("c", script))
    try await fixture.runtime.startContainer(id)
    _ = try await fixture.waitForLog("c", containing: "ready")
    let client: AttachSession = try await fixture.runtime.attach(id, input: true)
    let seen: (ExecEnd, String) = try await output(of: client) { [runtime = fixture.runtime] in
      client.endInput()
      try await runtime.stopContainer(id, timeout: .seconds(30))
    }
    #expect(seen.1.hasSuffix("bye\n"))
    try await fixture.end()
  }

  @Test func `an image may have as many layers as Docker's, and one of them twice`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("layers"))
    var configuration = try await fixture.container("c", "exit 5")
    configuration.image.layers += configuration.image.layers
    for number in configuration.image.layers.count..<ImageStore.Limits.layers {
      let digest = Digest(of: Array("\(number)".utf8))
      try Disk.makeDirectories(fixture.images.layerPath(digest))
      configuration.image.layers.append(digest)
    }
    let id = try await runtime.createContainer(in: pod, configuration)
    try await runtime.startContainer(id)
    #expect(try await fixture.waitForExit(id).code == 5)
    try await fixture.end()
  }

  @Test func `a client that reads late misses nothing`() async throws {
    let fixture = try RuntimeFixture()
    let runtime = fixture.runtime
    let pod = try await runtime.runPodSandbox(sandbox("late"))
    var configuration = try await fixture.container("c", "read x; head -c 4000000 /dev/zero")
    configuration.hasInput = true
    let id = try await runtime.createContainer(in: pod, configuration)
    try await runtime.startContainer(id)
    let client = try await runtime.attach(id, input: true)
    try await client.write(Array("go\n".utf8))
    // Time enough for the container to print it all, if it didn't have to wait.
    try await Task.sleep(for: .milliseconds(500))
    #expect(try await output(of: client).1.utf8.count == 4_000_000)
    try await fixture.end()
  }
}

extension RuntimeTests {
  @Test func `containers outlive their shim, with and without an agent`() async throws {
    let fixture = try RuntimeFixture()
    var configuration = sandbox("orphans")
    let memory = fixture.root + "/memory"
    configuration.memoryVolumes = [.init(path: memory, sizeBytes: nil)]
    configuration.sharesProcesses = true
    let pod = try await fixture.runtime.runPodSandbox(configuration)
    func start(_ name: String, _ script: String) async throws -> ContainerID {
      var container = try await fixture.container(name, script)
      container.mounts = [.init(source: memory, target: "/m", isReadOnly: false)]
      let id = try await fixture.runtime.createContainer(in: pod, container)
      try await fixture.runtime.startContainer(id)
      return id
    }
    let counter = try await start(
      "counter", "echo kept > /m/note; i=0; until [ -e /m/end ]; do echo $i; i=$((i+1)); sleep 0.01; done; exit 7")
    _ = try await fixture.waitForLog("counter", containing: "F 1\n")
    let file = SandboxFiles.shim(fixture.runtime.directory(pod))
    let first = try #require(ProcessIdentity(file: file))
    if Cgroups.detect() != .none {
      #expect(Disk.readLine("/proc/\(first.pid)/cgroup")?.contains(fixture.cgroupParent + "/shims") == true)
    } else {
      reportSkip(of: "The check of the shim's cgroup", because: "there are no writable cgroups")
    }
    first.end()
    for _ in 0..<2_000 where fixture.runtime.state.withLock({ $0.sandboxes[pod]?.shim?.pid }) == first.pid {
      try await Task.sleep(for: .milliseconds(10))
    }
    let next = try await start("next", "exit 4")
    #expect(try await fixture.waitForExit(next).code == 4)

    await fixture.runtime.shutDown()
    try #require(ProcessIdentity(file: file)).end()
    try await Task.sleep(for: .milliseconds(100))
    try await fixture.restart()
    #expect(fixture.runtime.pods().map(\.isReady) == [true])
    _ = try await start("late", "echo $(hostname) $(cat /m/note) $(stat -c %a /m); touch /m/end")
    _ = try await fixture.waitForLog("late", containing: "F orphans kept 1755\n")
    // Older kernels don't tell the code of another's child.
    let code = try await fixture.waitForExit(counter).code
    #expect(code == 7 || code == 255)
    let log = try await fixture.waitForLog("counter", containing: "F 5\n")
    let numbers = log.split(separator: "\n").compactMap { $0.split(separator: " ").last.flatMap { Int($0) } }
    // A shim may die between reading a line and writing it.
    #expect(numbers == numbers.sorted() && numbers.count + 2 > (numbers.last ?? 0))
    try await fixture.end()
  }

  @Test func `an image's volumes have its files, and can be written`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("volumes"))
    var container = try await fixture.container(
      "c",
      "touch /etc/a /root/a /new/data/a /tmp/a && ! touch /a && grep nobody /etc/passwd && cat /etc/hostname "
        + "&& stat -c 'tmp %a %u' /tmp && cat /home/own/note")
    let declared: Value = ["/etc": [:], "/root/": [:], "/new/data": [:], "/tmp": [:], "/home/own": [:], "/": [:]]
    let document = (["config": ["Volumes": declared]] as Value).json
    container.image.id = Digest(of: document)
    try Disk.write(document, to: fixture.images.blobPath(container.image.id))
    try Disk.makeDirectories(fixture.root + "/claim/own")
    try Disk.write(Array("the pod's\n".utf8), to: fixture.root + "/claim/own/note", mode: 0o644)
    container.mounts = [.init(source: fixture.root + "/claim", target: "/home", isReadOnly: false)]
    container.security.hasReadOnlyRoot = true
    container.security.userID = 1_000
    let id = try await fixture.runtime.createContainer(in: pod, container)
    try await fixture.runtime.startContainer(id)
    #expect(try await fixture.waitForExit(id).code == 0)
    let log = try await fixture.waitForLog("c", containing: "F the pod's\n")
    #expect(log.contains("F nobody:x:") && log.contains("F volumes\n") && log.contains("F tmp 1777 0\n"))

    // On a full disk all that goes, and what is known of its end stays.
    #expect(try await fixture.runtime.removeFilesOfEndedContainers() == 3)
    try await fixture.restart()
    #expect(try await fixture.waitForExit(id).code == 0)
    try await fixture.end()
  }

  @Test func `a shutdown waits for who hears the signal, and takes nothing for done`() async throws {
    let fixture = try RuntimeFixture()
    let pod = try await fixture.runtime.runPodSandbox(sandbox("shutdown"))
    var ids: [ContainerID] = []
    for (name, script) in [
      ("polite", "trap 'sleep 0.1; echo saved; exit 0' TERM; echo up; while :; do sleep 0.05; done"),
      ("deaf", "echo up; exec sleep 1000"),
    ] {
      ids.append(try await fixture.runtime.createContainer(in: pod, fixture.container(name, script)))
      try await fixture.runtime.startContainer(ids[ids.count - 1])
      _ = try await fixture.waitForLog(name, containing: "up")
    }
    let began = ContinuousClock.now
    await fixture.runtime.stopAllPods(grace: .seconds(60))
    #expect(ContinuousClock.now - began < .seconds(50))
    _ = try await fixture.waitForLog("polite", containing: "saved")
    try await fixture.restart()
    #expect(try await fixture.waitForExit(ids[0]).code == 143)
    #expect(try await fixture.waitForExit(ids[1]).code == 137)
    try await fixture.end()
  }
}
