import KubeAPI

/// The seccomp profile `RuntimeDefault`: the system calls that a container may not make.
///
/// Refused are calls that reach out of the container, or into parts of the kernel that programs in containers have no use
/// for. Where a capability is what permits a call, whoever has it may make it.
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
    (
      ["kcmp", "pidfd_getfd", "process_madvise", "process_vm_readv", "process_vm_writev"], ["CAP_SYS_PTRACE"]
    ),
    (["ioperm", "iopl"], ["CAP_SYS_RAWIO"]),
    (["clock_settime", "clock_settime64", "settimeofday", "stime"], ["CAP_SYS_TIME"]),
    (["vhangup"], ["CAP_SYS_TTY_CONFIG"]),
  ]
  private static let administrator = "CAP_SYS_ADMIN"

  #if arch(arm64)
    private static let architectures: Value = ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"]
  #else
    private static let architectures: Value = ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86", "SCMP_ARCH_X32"]
  #endif

  /// The calls that are refused to a process with these capabilities.
  static func refused(_ capabilities: [String]) -> [String] {
    rules.filter { $0.capabilities.isDisjoint(with: capabilities) }.flatMap(\.calls)
  }

  /// The part `linux.seccomp` of an OCI configuration.
  static func json(_ capabilities: [String]) -> Value {
    func refuse(_ calls: [String], _ error: Int) -> Value {
      ["names": Value(calls), "action": "SCMP_ACT_ERRNO", "errnoRet": Value(error)]
    }
    let (notPermitted, notImplemented) = (1, 38)
    var calls = [refuse(refused(capabilities), notPermitted)]
    if !capabilities.contains(administrator) {
      // In user namespaces of their own processes would have all capabilities again.
      let newUsers = 0x1000_0000
      var clone = refuse(["clone"], notPermitted)
      clone["args"] = [
        ["index": 0, "value": Value(newUsers), "valueTwo": Value(newUsers), "op": "SCMP_CMP_MASKED_EQ"]
      ]
      // Its flags can't be seen; programs fall back to `clone` where it is missing.
      calls += [clone, refuse(["clone3"], notImplemented)]
    }
    return [
      "defaultAction": "SCMP_ACT_ALLOW", "architectures": architectures, "syscalls": .array(calls),
    ]
  }
}
