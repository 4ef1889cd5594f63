import Foundation
import Images
import KubeAPI
import Linux
import Logging
import Testing

@testable import Containers
@testable import Devices

/// The rules that the node cases can't reach, or only slowly.
@Suite final class DeviceTests {
  private static let gpu: String = "example.com/gpu"
  private let request: DeviceLedger.Request = .init(
    pod: "p", container: "c", resource: gpu, count: 1, keepsRunning: true)
  private let directory: URL = URL.temporaryDirectory.appending(path: "martlet-devices-\(UUID())")

  init() throws { try Disk.makeDirectories(directory.path) }
  deinit { try? Disk.removeTree(directory.path) }

  private func ledger(_ ids: String...) -> DeviceLedger {
    DeviceLedger(devices: [Self.gpu: ids.reduce(into: [:]) { $0[$1] = .init(isHealthy: true) }])
  }

  @Test func `a preference can't name a device twice, or one that is taken`() {
    let chosen = DeviceLedger.choose(3, reused: ["a"], free: ["b", "c", "d"], preferred: ["taken", "d", "d", "a"])
    #expect(chosen == ["a", "d", "b"])
  }

  @Test func `after a reboot a pod keeps its device, unless that is lost`() {
    var before = ledger("a", "b")
    before.record(.init(request: request, ids: ["b"], access: Data([1]), needsPreStart: true))
    let checkpoint = before.checkpoint(bootID: "first")
    #expect(DeviceLedger(checkpoint: checkpoint, bootID: "first").assignments == before.assignments)
    var after = DeviceLedger(checkpoint: checkpoint, bootID: "second")
    #expect(after.healthy(Self.gpu).isEmpty && after.assignments.map(\.access) == [nil])
    for (present, expected) in [(ledger("a", "b"), ["b"]), (ledger("a"), ["a"])] {
      after.devices = present.devices
      after.forgetLostDevices(of: "p", resource: Self.gpu)
      let (reused, free) = after.candidates(for: request)
      #expect(reused + free == expected)
    }
  }

  private struct IdleHost: DeviceHost {
    func activePods() -> [Value] { [] }
    func hold(ofPod uid: String) -> DeviceHold { .ended }
    func devicesChanged() {}
    func warnOfDevices(reason: String, message: String) { Issue.record("\(message)") }
  }

  @Test func `a resource whose plug-in stays away is withdrawn, then left to the operator`() async throws {
    let path = directory.path + "/devices.json"
    try Disk.write(ledger("a", "b").checkpoint(bootID: ""), to: path, isDurable: false)
    let manager = DeviceManager(
      directory: directory.path, checkpointPath: path, resolve: { $0 }, logger: Logger(label: ""))
    await manager.recover(host: IdleHost())
    var status = await manager.advertising(in: [:], now: .now - .seconds(3_600))
    #expect(status["capacity"][Self.gpu] == "2" && status["allocatable"][Self.gpu] == "0")
    for _ in 0..<2 {
      status = await manager.advertising(in: status, now: .now + DeviceManager.Limits.withdrawal)
      #expect(status["capacity"][Self.gpu] == "0")
    }
    status["capacity"][Self.gpu] = "7"
    #expect(await manager.advertising(in: status) == status)
  }

  @Test(arguments: ["cpu", "kubernetes.io/x", "a.kubernetes.io/x", "requests.a.com/x", "a.com/x y", "a.com/", "a/b/c"])
  func `a plug-in can't take any name`(name: String) { #expect(!DeviceManager.isExtendedResource(name)) }

  @Test func `a container gets its own huge pages, or its pod's, or none`() {
    var pages = HugePages()
    pages.pools = [64 << 10: 0, 2 << 20: 8, 1 << 30: 1]
    let pod = PodView(["spec": ["resources": ["limits": ["hugepages-2Mi": "8Mi"]]]])
    #expect(pages.limits(of: [:], in: pod) == ["2MB": 8 << 20, "1GB": 0])
    #expect(pages.limits(of: ["resources": ["limits": ["hugepages-2Mi": "2Mi"]]], in: pod)["2MB"] == 2 << 20)
  }

  // MARK: CDI

  /// - Parameter files: the edits of the device `a.com/b=0`, by file.
  private func inject(_ files: [String: String], into bundle: Value = [:]) throws -> Value {
    let directories = ["etc", "run"].map { "\(directory.path)/\($0)" }
    for path in directories { try Disk.makeDirectories(path) }
    for (file, edits) in files {
      let text = "cdiVersion: 1.0.0\nkind: a.com/b\ndevices: [{name: 0, containerEdits: {\(edits)}}]"
      try Disk.write(Array(text.utf8), to: "\(directory.path)/\(file).yaml", isDurable: false)
    }
    return try CDIRegistry(directories).inject(["a.com/b=0"], into: bundle)
  }

  @Test func `two files conflict, unless a later directory overrides them`() throws {
    let error = #expect(throws: RuntimeError.self) { try inject(["etc/a": "env: [A=1]", "etc/b": "env: [A=2]"]) }
    #expect(String(describing: error).contains("is defined in both"))
    let bundle = try inject(["run/a": "env: [A=3]"], into: ["process": ["env": ["A=0", "AB=0"]]])
    #expect(bundle["process"]["env"] == ["AB=0", "A=3"])
  }

  @Test func `the default HOME comes last`() throws {
    let bundle = try inject(["etc/a": "env: [A=1]"], into: ["process": ["env": ["B=0", "HOME=/"]]])
    #expect(bundle["process"]["env"] == ["B=0", "A=1", "HOME=/"])
  }

  @Test func `a missing minor number allows one device, and a mount hides no other`() throws {
    let edits = "deviceNodes: [{path: /dev/x, type: c, major: 60}], mounts: [{hostPath: /h, containerPath: /lib}]"
    let bundle = try inject(["etc/a": edits], into: ["mounts": [["destination": "/dev"], ["destination": "/lib/x"]]])
    #expect(bundle["linux"]["resources"]["devices"].elements.map { $0["minor"] } == [0])
    #expect(bundle["mounts"].elements.map { $0["destination"] } == ["/dev", "/lib", "/lib/x"])
  }

  @Test(arguments: [
    ("intelRdt: {closID: a}", "intelRdt"), ("netDevices: [{name: a}]", "netDevices is not supported"),
    ("env: [A]", "NAME=VALUE"), ("hooks: [{hookName: soon, path: /a}]", "unknown"),
    ("deviceNodes: [{path: dev/x}]", "not absolute"), ("deviceNodes: [{path: /dev/null, type: b}]", "expected type"),
    ("deviceNodes: [{path: /dev/null, permissions: x}]", "letters of rwm"),
  ])
  func `an edit that can't be made fails the container`(edits: String, reason: String) {
    let message = String(describing: #expect(throws: RuntimeError.self) { try inject(["etc/a": edits]) })
    #expect(message.contains(reason) && message.contains("etc/a.yaml"))
  }
}
