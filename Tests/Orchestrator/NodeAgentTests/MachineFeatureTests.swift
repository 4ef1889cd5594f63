import Glibc
import KubeAPI
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import Linux

@Suite("What differs between machines") struct MachineFeatureTests {
  private func crun(_ version: String, without missing: String = "") -> CrunFeatures {
    let parts: [String] = ["+SYSTEMD", "+CAP", "+SECCOMP", "+EBPF"].filter { $0 != missing }
    return CrunFeatures(output: "crun version \(version)\ncommit: 0\nspec: 1.0.0\n\(parts.joined(separator: " "))\n")
  }

  @Test func `crun's versions compare by number`() {
    let all: [CrunFeatures] = ["0.17", "1.4.5", "1.14.1", "1.29.0.0.3-abcd", "UNKNOWN"].map { crun($0) }
    #expect(all.map(\.knowsRecursiveReadOnly) == [false, true, true, true, true])
    #expect(all.map(\.findsHomeOfExec) == [false, false, true, true, true])
    #expect(CrunFeatures(output: "").version == nil)
  }

  @Test func `a crun that can't confine containers is a problem of the node`() {
    #expect(crun("0.17").problem(on: .version2) == nil)
    #expect(crun("1.8", without: "+CAP").problem(on: .version1)?.contains("libcap") == true)
    #expect(crun("1.8", without: "+EBPF").problem(on: .version2)?.contains("eBPF") == true)
    #expect(crun("1.8", without: "+EBPF").problem(on: .version1) == nil)
  }

  @Test func `a restriction that the machine can't enforce refuses the container`() {
    func isRefused(_ crun: CrunFeatures, _ cgroups: Cgroups, _ change: (inout ContainerConfiguration) -> Void) -> Bool {
      var configuration = ContainerConfiguration(name: "c", image: Image(named: "r.io/app:1"), imageReference: "x")
      change(&configuration)
      return (try? crun.check(configuration, on: cgroups)) == nil
    }
    let (usual, bare) = (crun("1.8"), crun("1.8", without: "+SECCOMP"))
    let refusals: [Bool] = [
      isRefused(bare, .version2) { $0.security.filtersSystemCalls = true },
      isRefused(bare, .version2) { $0.security.systemCallProfile = ["defaultAction": "SCMP_ACT_LOG"] },
      isRefused(usual, .none) { $0.resources.memoryLimitBytes = 1 << 20 },
      isRefused(usual, .none) { $0.resources.podSpecification = ["limits": ["cpu": "1"]] },
      isRefused(bare, .none) { $0.resources.cpuShares = 1_024 },
      isRefused(usual, .hybrid) { ($0.security.filtersSystemCalls, $0.resources.cpuQuota) = (true, 1_000) },
    ]
    #expect(refusals == [true, true, true, true, false, false])
  }

  @Test func `an earlier release's shim gets rro only where it is needed and understood`() throws {
    func isRecursive(_ version: String, submounts: [String]) throws -> Bool {
      var mounts: [ContainerConfiguration.Mount] = [
        .init(source: "/v", target: "/data", isReadOnly: true, isReadOnlyBelow: true)
      ]
      try ReadOnlyTrees.leave(&mounts, to: crun(version)) { _ in submounts }
      return mounts[0].isReadOnlyBelow
    }
    #expect(try !isRecursive("0.17", submounts: []))
    #expect(try isRecursive("1.8.1", submounts: ["/v/disk"]))
    #expect(throws: RuntimeError.self) { try isRecursive("0.17", submounts: ["/v/disk"]) }
  }

  @Test func `a working directory is created in the root or in a writable volume`() {
    let mounts: Value = [
      ["destination": "/dev", "type": "tmpfs", "source": "tmpfs"],
      ["destination": "/data/", "type": "bind", "source": "/v", "options": ["rw"]],
      ["destination": "/data/fixed", "type": "bind", "source": "/w", "options": ["ro"]],
    ]
    let places: [String?] = ["/app/a", "/database", "/data/./a", "/", "/data", "/data/fixed/a", "/dev/a"].map { path in
      WorkingDirectory(["process": ["cwd": Value(path)], "mounts": mounts], rootFileSystem: "/root")
        .map { ([$0.root] + $0.names).joined(separator: "/") }
    }
    #expect(places == ["/root/app/a", "/root/database", "/v/a", nil, nil, nil, nil])
  }

  @Test func `a working directory never leaves its root by a link`() throws {
    let folder = TestFolder()
    let root: String = folder.path + "/root"
    try Disk.makeDirectories(root)
    try #require(symlink("..", root + "/up") == 0)
    try #require(WorkingDirectory(["process": ["cwd": "/up/a/b"]], rootFileSystem: root)).create(owner: nil)
    #expect(Disk.kind(root + "/a/b") == .directory && !Disk.exists(folder.path + "/a"))
  }

  @Test func `a running container's passwd is read only if it is a plain file`() throws {
    let folder = TestFolder()
    let path: String = folder.path + "/etc/passwd"
    try Disk.makeDirectories(folder.path + "/etc")
    try #require(mkfifo(path, 0o600) == 0)
    #expect(try UserLookup(runningIn: folder.path).home(of: 7) == nil)
    unlink(path)
    try Disk.write(Array("short:x:6:6\napp:x:7:7::/home/app:/bin/sh\n".utf8), to: path, isDurable: false)
    let users: UserLookup = try UserLookup(runningIn: folder.path)
    #expect([6, 7, 8].map(users.home) == [nil, "/home/app", nil])
  }

  @Test func `pods weigh as much as the processors that are not reserved`() {
    func weights(_ limits: NodeLimits) -> [String] {
      [Cgroups.version2, .version1].flatMap {
        limits.weighing(processors: 32).settings(ofParent: "/m", $0).map(\.value)
      }
    }
    var limits: NodeLimits = NodeLimits()
    #expect(weights(limits) == ["1250", "32768"])
    limits.milliCPU = 3_000
    #expect(weights(limits) == ["118", "3072"])
  }

  @Test func `a failed overlay trial names its cause`() {
    func text(_ number: Int32) -> String { KernelTrials.explain(SystemError("mount", number: number), in: "/tank") }
    #expect(text(EINVAL).hasPrefix("the file system at /tank can't carry overlayfs"))
    #expect(text(ENODEV).contains("modprobe overlay") && text(ENOSYS).contains("Linux 5.6"))
  }
}
