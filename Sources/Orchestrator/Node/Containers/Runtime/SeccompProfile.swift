import Glibc
import KubeAPI

/// The seccomp profile `RuntimeDefault`: an allow list, which lets through what containerd's does.
///
/// | call | result |
/// |---|---|
/// | ``ordinary``, and those that the container has the capability for | allowed |
/// | `socket`, `clone`, `personality` | allowed with harmless arguments |
/// | known to reach out of the container, or into parts of the kernel that containers have no use for | `EPERM` |
/// | all others, future ones included | `ENOSYS`, on which programs fall back to older calls |
///
/// Source: Kubernetes, "Restrict a Container's Syscalls with seccomp"; capabilities(7).
enum SeccompProfile {
  /// Calls, and the capabilities of which one is enough.
  private static let rules: [(calls: [String], capabilities: Set<String>)] = [
    (
      [
        "_sysctl", "add_key", "create_module", "get_kernel_syms", "io_uring_enter", "io_uring_register",
        "io_uring_setup", "kexec_file_load", "kexec_load", "keyctl", "migrate_pages", "move_pages", "nfsservctl",
        "pivot_root", "query_module", "request_key", "swapoff", "swapon", "sysfs", "uselib", "userfaultfd", "ustat",
        "vm86", "vm86old",
      ], []
    ),
    (
      [
        "fanotify_init", "fsconfig", "fsmount", "fsopen", "fspick", "lookup_dcookie", "mount", "mount_setattr",
        "move_mount", "open_tree", "quotactl", "quotactl_fd", "setdomainname", "sethostname", "setns", "umount",
        "umount2", "unshare",
      ], [administrator]
    ),
    (["bpf"], [administrator, "CAP_BPF"]), (["perf_event_open"], [administrator, "CAP_PERFMON"]),
    (["syslog"], [administrator, "CAP_SYSLOG"]), (["acct"], ["CAP_SYS_PACCT"]),
    (["open_by_handle_at"], ["CAP_DAC_READ_SEARCH"]), (["reboot"], ["CAP_SYS_BOOT"]),
    (["delete_module", "finit_module", "init_module"], ["CAP_SYS_MODULE"]),
    (["get_mempolicy", "mbind", "set_mempolicy", "set_mempolicy_home_node"], ["CAP_SYS_NICE"]),
    (["kcmp", "pidfd_getfd", "process_madvise"], ["CAP_SYS_PTRACE"]), (["chroot"], ["CAP_SYS_CHROOT"]),
    (["ioperm", "iopl"], ["CAP_SYS_RAWIO"]),
    (["clock_settime", "clock_settime64", "settimeofday", "stime"], ["CAP_SYS_TIME"]),
    (["vhangup"], ["CAP_SYS_TTY_CONFIG"]),
  ]
  private static let administrator = "CAP_SYS_ADMIN"

  /// The address families that Linux has. Each is named: the kernel ignores the upper half of the argument, so a test
  /// for "all but these" could be passed with a refused one.
  private static let families: ClosedRange<Int> = 0...45
  /// AF_ALG, the kernel's cryptography, and AF_VSOCK, which leads to the hypervisor past all network namespaces.
  private static let refusedFamilies: Set<Int> = [38, 40]
  /// Linux, 32-bit Linux, both with a 2.6 version number, and the query. None turns off address randomization.
  private static let personalities: [Int] = [0, 0x8, 0x2_0000, 0x2_0008, 0xFFFF_FFFF]
  /// The flags of `clone` for new mount, cgroup, UTS, IPC, user, PID and network namespaces.
  private static let namespaceFlags: [Int] = [17, 25, 26, 27, 28, 29, 30].map { 1 << $0 }

  #if arch(arm64)
    private static let architectures: Value = ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"]
  #else
    private static let architectures: Value = ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"]
  #endif

  /// The calls that a process with these capabilities may make, with any arguments.
  static func allowed(_ capabilities: [String]) -> [String] {
    // The flags of `clone3` lie in memory, where a filter can't see them. On ENOSYS programs use `clone`.
    ordinary + rules.filter { !$0.capabilities.isDisjoint(with: capabilities) }.flatMap(\.calls)
      + (capabilities.contains(administrator) ? ["clone", "clone3"] : [])
  }

  /// The calls that fail with EPERM for a process with these capabilities.
  static func refused(_ capabilities: [String]) -> [String] {
    rules.filter { $0.capabilities.isDisjoint(with: capabilities) }.flatMap(\.calls)
  }

  /// The part `linux.seccomp` of an OCI configuration.
  static func json(_ capabilities: [String]) -> Value {
    /// With a condition: where the first argument, or the bits `mask` of it, equal `value`.
    func rule(_ calls: [String], allows: Bool, value: Int? = nil, mask: Int? = nil) -> Value {
      var rule: Value = ["names": Value(calls), "action": allows ? "SCMP_ACT_ALLOW" : "SCMP_ACT_ERRNO"]
      if !allows { rule["errnoRet"] = Value(EPERM) }
      if let value, let mask {
        rule["args"] = [["index": 0, "value": Value(mask), "valueTwo": Value(value), "op": "SCMP_CMP_MASKED_EQ"]]
      } else if let value {
        rule["args"] = [["index": 0, "value": Value(value), "op": "SCMP_CMP_EQ"]]
      }
      return rule
    }
    var calls = [rule(allowed(capabilities), allows: true), rule(refused(capabilities), allows: false)]
    calls += families.map { rule(["socket"], allows: !refusedFamilies.contains($0), value: $0) }
    calls += personalities.map { rule(["personality"], allows: true, value: $0) }
    if !capabilities.contains(administrator) {
      calls.append(rule(["clone"], allows: true, value: 0, mask: namespaceFlags.reduce(0, |)))
      calls += namespaceFlags.map { rule(["clone"], allows: false, value: $0, mask: $0) }
      // crun 0.17 ignores `defaultErrnoRet`, and after EPERM glibc starts no thread.
      calls.append(["names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": Value(ENOSYS)])
    }
    return [
      "defaultAction": "SCMP_ACT_ERRNO", "defaultErrnoRet": Value(ENOSYS), "architectures": architectures,
      "syscalls": .array(calls),
    ]
  }
}
