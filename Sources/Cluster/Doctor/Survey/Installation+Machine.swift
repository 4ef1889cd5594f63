import CLinux
import Containers
import Foundation
import Linux
import Machines
import Primitives

extension Installation {
  func kernel() async throws -> KernelFacts {
    var facts = KernelFacts(release: Disk.readLine("/proc/sys/kernel/osrelease") ?? "", isRoot: geteuid() == 0)
    facts.missingPrograms = KernelFacts.programs.keys.sorted().filter { Executable.find($0) == nil }
    let folders: [String] = ((try? nodes.get()) ?? []).map { $0.directory + "/runtime" }
    let usesCrun: Bool = !folders.contains { Disk.exists($0 + "/cri.json") }
    if !usesCrun {
      facts.missingPrograms.removeAll { $0 == "crun" }
    } else if !facts.missingPrograms.contains("crun") {
      do {
        let (crun, cgroups): (CrunFeatures, Cgroups) = try await blocking { (try CrunFeatures.ask(), .detect()) }
        facts.crunProblem = crun.problem(on: cgroups)
        facts.crunLacksSeccomp = crun.lacksSeccomp
      } catch { facts.crunProblem = "\(error)" }
    }
    func has(_ word: String, in path: String) -> Bool { NodeFiles.text(path)?.contains(word) == true }
    if !has("\toverlay\n", in: "/proc/filesystems"),
      !has("/overlay.ko", in: "/lib/modules/\(facts.release)/modules.dep")
    {
      facts.errors[.overlay] = "it is neither in the kernel nor among its modules"
    }
    if !has("Seccomp:", in: "/proc/self/status") { facts.errors[.seccomp] = "the kernel was built without it" }
    guard facts.isRoot else { return facts }
    if usesCrun, facts.errors[.overlay] == nil, (try? nodes.get())?.isEmpty != true {
      let place: String = Self.nearestExisting(folders.first ?? directory + "/node/runtime")
      // The check `disk` reports a disk that can't be written.
      facts.diskProblem = try? await blocking {
        try KernelTrials.overlayProblem(scratch: "\(place)/.martlet-doctor-\(UUID().uuidString)")
      }
    }
    // A child process holds the test namespaces, so everything created in them disappears when it exits.
    guard let sleep = Executable.find("sleep") else { throw StartFailure("'sleep' is not installed") }
    var holder = ChildProcess(sleep, ["\(timeout.components.seconds)"])
    holder.namespaces = CLINUX_NEW_NETWORK | CLINUX_NEW_MOUNT | CLINUX_NEW_IPC | CLINUX_NEW_UTS
    do {
      let pid = try holder.spawn()
      defer {
        kill(pid, SIGKILL)
        ChildProcess.wait(for: pid)
      }
      facts.errors.merge(try await blocking(inNetworkOf: pid) { try Self.tryNetworkFeatures(beside: pid) }) { $1 }
    } catch { facts.errors[.namespaces] = "\(error)" }
    return facts
  }

  /// Tries each feature, because the kernel's configuration wouldn't reveal a module that can't be loaded.
  private static func tryNetworkFeatures(beside pid: Int32) throws -> [KernelFacts.Feature: String] {
    var errors: [KernelFacts.Feature: String] = [:]
    func attempt(_ feature: KernelFacts.Feature, _ use: () throws -> Void) {
      do { try use() } catch { errors[feature] = "\(error)" }
    }
    var socket = try RouteSocket()
    let hardwareAddress: [UInt8] = [2, 0, 0, 0, 0, 1]
    attempt(.bridge) { try socket.createBridge("trial0") }
    attempt(.veth) {
      try socket.createPair(
        "trial1", peer: "trial2", peerHardwareAddress: hardwareAddress, mtu: 1_500, inNamespaceOf: pid)
    }
    attempt(.vxlan) {
      try socket.createVXLAN("trial3", id: 1, port: 8_472, local: .loopback, hardwareAddress: hardwareAddress)
    }
    let rules = """
      table ip trial {
        chain before { type nat hook prerouting priority 0; numgen random mod 2 0 dnat to 127.0.0.1; }
        chain after { type nat hook postrouting priority 0; ct state new masquerade; }
        chain refuse { type filter hook forward priority 0; fib daddr type local reject; }
      }
      """
    guard Executable.find("nft") != nil else { return errors }
    attempt(.nftables) { try SystemProgram("nft").run(["--check", rules]) }
    let bridgeRules: String = "table bridge trial { chain sources { type filter hook prerouting priority 0; }; }"
    attempt(.bridgeFilter) { try SystemProgram("nft").run(["--check", bridgeRules]) }
    return errors
  }

  func cgroups() -> CgroupFacts {
    let root = "/sys/fs/cgroup"
    func isReadOnly(_ path: String) -> Bool {
      var status = statvfs()
      return statvfs(path, &status) == 0 && status.f_flag & UInt(ST_RDONLY) != 0
    }
    if let list = Disk.readLine(root + "/cgroup.controllers") {
      return CgroupFacts(
        version: 2, controllers: list.split(separator: " ").map(String.init), isReadOnly: isReadOnly(root))
    }
    let found = CgroupFacts.needed.filter { Disk.exists("\(root)/\($0)/cgroup.procs") }
    return CgroupFacts(version: 1, controllers: found, isReadOnly: found.contains { isReadOnly("\(root)/\($0)") })
  }

  /// A part may have a disk of its own, and the data directory may not exist yet.
  private static func nearestExisting(_ path: String) -> String {
    var place: URL = URL(filePath: path)
    while !Disk.exists(place.path) { place.deleteLastPathComponent() }
    return place.path
  }

  /// Overwrites a page and syncs it, as the store does with its log: 50 times, or for a second.
  func disk() throws -> DiskFacts {
    let path = Self.nearestExisting(directory + "/store")
    guard let capacity = Disk.capacity(of: path) else { throw SystemError("measure", path) }
    var facts = DiskFacts(
      path: path, freeBytes: capacity.available, isInMemory: clinux_file_system_type(path) == CLINUX_FILE_SYSTEM_TMPFS)
    do throws(SystemError) {
      let name = "\(path)/.martlet-doctor-\(UUID().uuidString)"
      let file = try Descriptor(opening: name, O_WRONLY | O_CREAT | O_EXCL)
      unlink(name)
      while facts.syncTimes.count < 50, facts.syncTimes.count < 3 || facts.syncTimes.reduce(.zero, +) < .seconds(1) {
        let start = ContinuousClock.now
        lseek(file.number, 0, SEEK_SET)
        try file.writeAll([UInt8](repeating: .random(in: 1...255), count: 4_096))
        guard fdatasync(file.number) == 0 else { throw SystemError("sync") }
        facts.syncTimes.append(.now - start)
      }
    } catch {
      facts.obstacle =
        error.number == EACCES && geteuid() != 0
        ? .needsRoot(to: "write to \(path)")
        : .failure(
          "DiskNotWritable", "cannot write to \(path): \(errorText(error.number))",
          remedy: "look for disk errors in 'dmesg', and check that the file system is writable and has room")
    }
    return facts
  }

  func certificates() throws -> CertificateFacts {
    let lostKey: String? = self.lostKey()
    guard try Self.isPresent(directory + "/pki") else {
      _ = try nodes.get()
      return CertificateFacts(now: .now, certificates: [], lostKey: lostKey)
    }
    let inventory = CertificateInventory(directory: directory)
    return CertificateFacts(
      now: .now,
      certificates: inventory.entries.map { .init(path: $0.path, start: $0.start, end: $0.end, isCA: $0.isCA) },
      unreadable: inventory.unreadable, isWorker: lostKey == nil && !Disk.exists(directory + "/pki/ca.key"),
      lostKey: lostKey)
  }
}
