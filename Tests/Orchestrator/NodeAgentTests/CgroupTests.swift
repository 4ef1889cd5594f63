import Foundation
import Glibc
import Linux
import Testing

@testable import Containers
@testable import NodeAgent

@Suite("What the kernel's files tell") struct CgroupTests {
  @Test func `hierarchies are mounted as the kernel has them`() {
    #expect(
      Cgroups.hierarchies(in: "3:cpu,cpuacct:/a:b\n1:name=systemd:/\n0::/init.scope") == [
        Cgroups.Hierarchy(name: "cpu,cpuacct", type: "cgroup", options: "cpu,cpuacct"),
        Cgroups.Hierarchy(name: "systemd", type: "cgroup", options: "none,name=systemd"),
        Cgroups.Hierarchy(name: "unified", type: "cgroup2", options: ""),
      ])
  }

  @Test func `both versions count what went to a disk`() {
    let expected = ["8:0": ContainerDetail.Traffic(reads: 3, writes: 4, readBytes: 100, writtenBytes: 200)]
    #expect(ContainerDetail.disks(statistics: "8:0 rbytes=100 wbytes=200 rios=3 wios=4 dbytes=9 dios=1") == expected)
    let old = ContainerDetail.disks(
      operations: "8:0 Read 3\n8:0 Write 4\n8:0 Total 7\nTotal 7", bytes: "8:0 Read 100\n8:0 Write 200\nTotal 300")
    #expect(old == expected)
  }

  @Test func `only a first process that doesn't listen discards a signal`() {
    func discards(pid: Int = 1, caught: String = "0002", blocked: String = "0", waitsIn: String = "do_wait") -> Bool {
      let status = "State:\tS (sleeping)\nNSpid:\t4711\t\(pid)\nSigBlk:\t\(blocked)\nSigCgt:\t\(caught)"
      return CrunRuntime.discards(SIGTERM, status: status, waitsIn: waitsIn)
    }
    #expect(discards())
    #expect(!discards(pid: 7) && !discards(caught: "4002") && !discards(blocked: "4000"))
    #expect(!discards(waitsIn: "do_sigtimedwait.isra.0") && !discards(waitsIn: "0"))
  }

  @Test func `a cleanup leaves the operator's disks mounted`() {
    #expect(NodeCleanup.isOperatorsDisk("images") && NodeCleanup.isOperatorsDisk("volumes/pvc-1"))
    #expect(!NodeCleanup.isOperatorsDisk("pods/1/volumes/a") && !NodeCleanup.isOperatorsDisk("volumes/pvc-1/inner"))
  }

  @Test func aPlainFileOfPidsKillsNobody() throws {
    let bystander = try ChildProcess("/bin/sleep", ["1"]).spawn()
    let folder = "/dev/shm/martlet-\(UUID())"
    try Disk.makeDirectories(folder)
    defer { try? Disk.removeTree(folder) }
    try Disk.write(Array("\(bystander)".utf8), to: folder + "/cgroup.procs")
    Cgroups.killTree(folder)
    var status: Int32 = -1
    waitpid(bystander, &status, 0)
    #expect(status == 0)
  }

  @Test func `only a first or smaller memory limit has to fit the usage`() {
    for (old, new, lowers) in [(0, 1, true), (2, 1, true), (1, 1, false), (1, 2, false), (0, 0, false)] {
      let limits = [old, new].map { json("{'limits':{'memory':'\($0)'}}") }
      #expect(Cgroups.lowersMemory(limits[0], to: limits[1]) == lowers)
    }
  }
}
