import KubeAPI

/// The program and the OCI configuration of the pause container, which owns a pod's shared process namespace
/// (`spec.shareProcessNamespace`).
///
/// A process namespace lives and dies with its process 1, which is also who inherits its orphans. That
/// can't be a container's, since containers come and go, and it must not be the shim: every container
/// sees process 1 in its `/proc`, and one that may trace others (`CAP_SYS_PTRACE`) could go through
/// `/proc/1/root` to the node's files. So it is a container too, with a root directory that holds nothing
/// but a program of 152 bytes that sleeps, run as nobody and without a capability. Kubernetes' `pause`
/// does the same, and goes by the same name in `ps`.
enum PauseContainer {
  /// An ELF executable for this machine, or nil for an architecture that was not thought of.
  static var program: [UInt8]? {
    #if arch(x86_64)
      executable(machine: 62, amd64)
    #elseif arch(arm64)
      executable(machine: 183, arm64)
    #else
      nil
    #endif
  }

  /// Ignores SIGCHLD, by which the kernel buries the children by itself, and sleeps for good:
  ///
  /// ```
  ///       push 0; push 0; push 0; push 1     struct sigaction {SIG_IGN}
  ///       mov  rsi, rsp
  ///       push 17; pop rdi                   SIGCHLD
  ///       xor  edx, edx
  ///       push 8; pop r10
  ///       push 13; pop rax; syscall          rt_sigaction
  /// again: push 34; pop rax; syscall         pause
  ///       jmp  again
  /// ```
  private static let amd64: [UInt8] = [
    0x6a, 0x00, 0x6a, 0x00, 0x6a, 0x00, 0x6a, 0x01, 0x48, 0x89, 0xe6, 0x6a, 0x11, 0x5f, 0x31, 0xd2,
    0x6a, 0x08, 0x41, 0x5a, 0x6a, 0x0d, 0x58, 0x0f, 0x05, 0x6a, 0x22, 0x58, 0x0f, 0x05, 0xeb, 0xf9,
  ]

  /// The same; without `pause`, which this architecture lacks, it waits in `ppoll` for nothing.
  ///
  /// ```
  ///       mov  x0, #1                        struct sigaction {SIG_IGN}
  ///       stp  x0, xzr, [sp, #-32]!
  ///       stp  xzr, xzr, [sp, #16]
  ///       mov  x0, #17                       SIGCHLD
  ///       mov  x1, sp
  ///       mov  x2, #0
  ///       mov  x3, #8
  ///       mov  x8, #134                      rt_sigaction
  ///       svc  #0
  /// again: mov x0, #0; … mov x3, #0
  ///       mov  x8, #73                       ppoll
  ///       svc  #0
  ///       b    again
  /// ```
  private static let arm64: [UInt8] = [
    0x20, 0x00, 0x80, 0xd2, 0xe0, 0x7f, 0xbe, 0xa9, 0xff, 0x7f, 0x01, 0xa9, 0x20, 0x02, 0x80, 0xd2,
    0xe1, 0x03, 0x00, 0x91, 0x02, 0x00, 0x80, 0xd2, 0x03, 0x01, 0x80, 0xd2, 0xc8, 0x10, 0x80, 0xd2,
    0x01, 0x00, 0x00, 0xd4, 0x00, 0x00, 0x80, 0xd2, 0x01, 0x00, 0x80, 0xd2, 0x02, 0x00, 0x80, 0xd2,
    0x03, 0x00, 0x80, 0xd2, 0x28, 0x09, 0x80, 0xd2, 0x01, 0x00, 0x00, 0xd4, 0xfa, 0xff, 0xff, 0x17,
  ]

  /// The ELF header, one program header that maps the whole file, and the code.
  private static func executable(machine: UInt16, _ code: [UInt8]) -> [UInt8] {
    let headers = 64 + 56
    let base: UInt64 = 0x40_0000
    let size = UInt64(headers + code.count)
    var file: [UInt8] = [0x7f, 0x45, 0x4c, 0x46, 2, 1, 1, 0, 0, 0, 0, 0, 0, 0, 0, 0]
    func put<Number: FixedWidthInteger>(_ numbers: Number...) {
      for number in numbers { withUnsafeBytes(of: number.littleEndian) { file += $0 } }
    }
    put(2 as UInt16, machine)  // An executable.
    put(1 as UInt32)
    put(base + UInt64(headers), 64, 0)  // Entry, program headers, no sections.
    put(0 as UInt32)
    put(64 as UInt16, 56, 1, 0, 0, 0)
    put(1 as UInt32, 5)  // To be loaded, read and executed.
    // The last number is the largest page size of both architectures.
    put(0 as UInt64, base, base, size, size, 0x1_0000)
    return file + code
  }

  static func bundle(_ cgroups: Cgroups, cgroupPath: String) -> Value {
    var spaces: Value = [["type": "mount"], ["type": "pid"]]
    if cgroups == .version2 { spaces.append(["type": "cgroup"]) }
    var linux: Value = ["namespaces": spaces]
    if cgroups != .none { linux["cgroupsPath"] = Value(cgroupPath) }
    return [
      "ociVersion": "1.0.2",
      "process": [
        "user": ["uid": 65_534, "gid": 65_534], "args": ["/pause"], "cwd": "/",
        "capabilities": [:], "noNewPrivileges": true,
      ],
      "root": ["path": "rootfs", "readonly": true],
      // Without them crun would make devices in the directory.
      "mounts": [
        [
          "destination": "/proc", "type": "proc", "source": "proc",
          "options": ["nosuid", "noexec", "nodev"],
        ],
        [
          "destination": "/dev", "type": "tmpfs", "source": "tmpfs",
          "options": ["nosuid", "mode=755", "size=64k"],
        ],
      ],
      "linux": linux,
    ]
  }
}
