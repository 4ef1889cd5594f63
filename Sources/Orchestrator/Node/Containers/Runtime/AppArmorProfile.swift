import CLinux
import Glibc
import Linux
import Logging
import Synchronization

/// The AppArmor profile `RuntimeDefault`. It forbids mounts, writing to the kernel's settings, and signals or tracing
/// that leave the profile. Source: apparmor.d(5).
public enum AppArmorProfile {
  public static let name: String = "martlet-default"
  /// Stands for no profile, not even the default.
  public static let unconfined: String = "unconfined"

  public static var isEnabled: Bool { Disk.readLine("/sys/module/apparmor/parameters/enabled") == "Y" }

  static let text: String = """
    profile \(name) flags=(attach_disconnected,mediate_deleted) {
      capability,
      file,
      network,
      unix,
      umount,
      deny mount,

      # crun and the shim stop containers, whatever profile the machine gives them.
      signal (receive),
      signal (send) peer=\(name),
      ptrace (readby,tracedby),
      ptrace (read,trace) peer=\(name),
      # Where crun has a profile, as on Debian 13, it stacks the two. The kernel sorts their names.
      signal (send) peer=crun//&\(name),
      ptrace (read,trace) peer=crun//&\(name),

      deny /proc/{kcore,sysrq-trigger} rwlk,
      deny /proc/* w,
      deny /proc/{acpi,bus,fs,irq,scsi}/** w,
      deny /proc/sys/{abi,debug,dev,fs,kernel,user,vm}/** w,
      deny /sys/{block,bus,class,dev,devices,kernel,module,power}/** w,
      deny /sys/{firmware,kernel/security,devices/virtual/powercap}/** rwlk,
    }

    """

  private static let isLoaded: Mutex<Bool> = Mutex(false)

  private static let hasWarned: Atomic<Bool> = Atomic(false)

  /// The profile that a container runs under. One that names none gets the default if the machine can load it. Blocks.
  static func prepare(for security: ContainerConfiguration.Security, _ logger: Logger) throws -> String? {
    if let asked = security.appArmorProfile {
      if asked == name { try load() }
      return asked == unconfined ? nil : asked
    }
    guard isEnabled, !security.isPrivileged else { return nil }
    do {
      try load()
      return name
    } catch {
      if !hasWarned.exchange(true, ordering: .relaxed) {
        logger.warning("containers get no default AppArmor profile: {error}", metadata: ["error": "\(error)"])
      }
      return nil
    }
  }

  /// Loads the profile into the kernel, once in the life of this process. Blocks.
  private static func load() throws {
    try isLoaded.withLock { isLoaded in
      guard !isLoaded else { return }
      guard let parser = Executable.find("apparmor_parser") else {
        throw PreparationError("Cannot enforce AppArmor: apparmor_parser is not installed (apt-get install apparmor)")
      }
      var ends: [Int32] = [-1, -1]
      try SystemError.check(clinux_pipe_for_input(&ends), "create a pipe")
      defer { close(ends[0]) }
      // The text is smaller than a pipe's buffer.
      try Descriptor(owning: ends[1]).writeAll(Array(text.utf8))
      var program = ChildProcess(parser, ["--replace", "--skip-cache"])
      program.input = ends[0]
      program.error = STDERR_FILENO
      guard ChildProcess.wait(for: try program.start()) == 0 else {
        throw PreparationError("Cannot enforce AppArmor: apparmor_parser failed; the node's log says why")
      }
      isLoaded = true
    }
  }
}
