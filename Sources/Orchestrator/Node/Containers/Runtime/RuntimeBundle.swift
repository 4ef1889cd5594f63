import Glibc
import Images
import KubeAPI
import Primitives

/// Writes an OCI runtime configuration (`config.json`) for a container.
///
/// Pure: everything comes by parameter, the golden transcripts show the outcome. The rules are those that
/// users know from Kubernetes with containerd: the pod's `command` replaces entrypoint *and* command of
/// the image, `args` only the command; the pod's environment wins over the image's; Docker's fourteen
/// capabilities by default; the usual parts of `/proc` and `/sys` masked; a device list that allows
/// only the harmless ones.
struct RuntimeBundle {
  var configuration: ContainerConfiguration
  var identity: UserLookup.Identity
  var hostname: String
  var usesHostPID: Bool
  /// Paths of the namespaces that the sandbox holds, by OCI type.
  var namespaces: [(type: String, path: String)]
  var cgroups: Cgroups
  var cgroupPath: String
  /// Files mounted from the sandbox: hosts, hostname, resolv.conf, and the shared memory.
  var sandboxDirectory: String
  var containerDirectory: String
  /// The agent's own capabilities as the kernel numbers them: more it can't give.
  var heldCapabilities: UInt64 = .max
  var leastOOMScoreAdjustment: Int64 = -1_000
  /// What a privileged container finds in `/dev` besides the usual.
  var hostDevices: [Value] = []
  /// The configuration's devices, as entries of `linux.devices`.
  var devices: [(entry: Value, permissions: String)] = []
  /// Where the container sees its ``ImageVolumes``.
  var imageVolumes: [String] = []
  var usesHostIPC: Bool = false
  /// Whether cgroups of version 1 count swap, which a memory limit then includes.
  var limitsSwap: Bool = false
  /// What is masked on this machine besides the usual.
  var maskedPaths: [String] = []

  static let defaultPath = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

  static let usualMaskedPaths: [String] = [
    "/proc/acpi", "/proc/asound", "/proc/kcore", "/proc/keys", "/proc/latency_stats",
    "/proc/timer_list", "/proc/timer_stats", "/proc/sched_debug", "/proc/scsi", "/sys/firmware",
    "/sys/devices/virtual/powercap", "/proc/interrupts",
  ]
  static let readOnlyPaths: [String] = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"]

  static let defaultCapabilities = [
    "CAP_AUDIT_WRITE", "CAP_CHOWN", "CAP_DAC_OVERRIDE", "CAP_FOWNER", "CAP_FSETID", "CAP_KILL",
    "CAP_MKNOD", "CAP_NET_BIND_SERVICE", "CAP_NET_RAW", "CAP_SETFCAP", "CAP_SETGID", "CAP_SETPCAP",
    "CAP_SETUID", "CAP_SYS_CHROOT",
  ]

  /// All that Linux knows, in the order of their numbers; a kernel that lacks the last ones has them
  /// dropped by crun.
  static let allCapabilities =
    [
      "CHOWN", "DAC_OVERRIDE", "DAC_READ_SEARCH", "FOWNER", "FSETID", "KILL", "SETGID", "SETUID",
      "SETPCAP", "LINUX_IMMUTABLE", "NET_BIND_SERVICE", "NET_BROADCAST", "NET_ADMIN", "NET_RAW",
      "IPC_LOCK", "IPC_OWNER", "SYS_MODULE", "SYS_RAWIO", "SYS_CHROOT", "SYS_PTRACE", "SYS_PACCT",
      "SYS_ADMIN", "SYS_BOOT", "SYS_NICE", "SYS_RESOURCE", "SYS_TIME", "SYS_TTY_CONFIG", "MKNOD",
      "LEASE", "AUDIT_WRITE", "AUDIT_CONTROL", "SETFCAP", "MAC_OVERRIDE", "MAC_ADMIN", "SYSLOG",
      "WAKE_ALARM", "BLOCK_SUSPEND", "AUDIT_READ", "PERFMON", "BPF", "CHECKPOINT_RESTORE",
    ].map { "CAP_" + $0 }

  /// The arguments of the process: entrypoint and command, merged.
  static func arguments(_ configuration: ContainerConfiguration) -> [String] {
    let image = configuration.image.configuration
    if let command = configuration.command, !command.isEmpty {
      return command + (configuration.arguments ?? [])
    }
    if let arguments = configuration.arguments, !arguments.isEmpty {
      return image.entrypoint + arguments
    }
    return image.entrypoint + image.command
  }

  /// `NAME=value` each, no name twice, the later value winning in the earlier one's place.
  static func environment(
    _ configuration: ContainerConfiguration, hostname: String
  ) -> [String] {
    var names: [String] = []
    var values: [String: String] = [:]
    func put(_ name: String, _ value: String) {
      if values.updateValue(value, forKey: name) == nil { names.append(name) }
    }
    for entry in [defaultPath, "HOSTNAME=\(hostname)"]
      + configuration.image.configuration.environment
    {
      let parts = entry.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      put(String(parts[0]), parts.count == 2 ? String(parts[1]) : "")
    }
    if configuration.hasTerminal { put("TERM", "xterm") }
    for (name, value) in configuration.environment { put(name, value) }
    return names.map { "\($0)=\(values[$0] ?? "")" }
  }

  /// crun takes a missing `HOME` from `/etc/passwd`, but leaves it unset for a user who isn't listed there.
  private var environment: [String] {
    let entries = Self.environment(configuration, hostname: hostname)
    let mayBeListed =
      identity.isListed || configuration.mounts.contains { ["/etc", "/etc/passwd"].contains($0.target) }
    return mayBeListed || entries.contains { $0.hasPrefix("HOME=") } ? entries : entries + ["HOME=/"]
  }

  static func capabilities(
    _ security: ContainerConfiguration.Security, held: UInt64 = .max
  ) -> [String] {
    let all = allCapabilities.enumerated().filter { held & (1 << UInt64($0.offset)) != 0 }.map { $0.element }
    if security.isPrivileged { return all }
    func full(_ name: String) -> String {
      let name = name.uppercased()
      return name.hasPrefix("CAP_") ? name : "CAP_" + name
    }
    let added = security.addedCapabilities.map(full)
    let dropped = Set(security.droppedCapabilities.map(full))
    // As in containerd: `ALL` first sets the ground, then names are added, then dropped.
    var result = added.contains("CAP_ALL") ? all : defaultCapabilities
    if dropped.contains("CAP_ALL") { result = [] }
    for name in added where name != "CAP_ALL" && !result.contains(name) { result.append(name) }
    // runc skips a name that it doesn't know. crun before 0.19 and since 1.29 refuses the container.
    return result.filter { !dropped.contains($0) && allCapabilities.contains($0) }
  }

  /// The document that crun reads.
  func json() throws -> Value {
    let arguments = Self.arguments(configuration)
    guard !arguments.isEmpty else {
      throw RuntimeError(.invalidConfiguration, "no command specified")
    }
    let security = configuration.security
    let capabilities = Self.capabilities(security, held: heldCapabilities)
    let directory =
      configuration.workingDirectory.flatMap { $0.isEmpty ? nil : $0 }
      ?? configuration.image.configuration.workingDirectory
    guard directory.isEmpty || directory.isAbsolutePath else {
      throw RuntimeError(.invalidConfiguration, "working directory \(directory) is not absolute")
    }
    var process: Value = [
      "terminal": Value(configuration.hasTerminal),
      "user": ["uid": Value(identity.user), "gid": Value(identity.group)],
      "args": Value(arguments),
      "env": Value(environment),
      "cwd": Value(directory.isEmpty ? "/" : directory),
      "capabilities": [
        "bounding": Value(capabilities), "effective": Value(capabilities), "permitted": Value(capabilities),
      ],
      "noNewPrivileges": Value(!security.allowsPrivilegeEscalation && !security.isPrivileged),
    ]
    if let profile = security.appArmorProfile { process["apparmorProfile"] = Value(profile) }
    // The first is named again, as Kubernetes' other runtimes do: a program may ask for the list alone.
    let primary = Int64(identity.group)
    let ofImage = security.joinsGroupsOfImage ? identity.groups.map(Int64.init) : []
    var seen: Set<Int64> = []
    let groups = ([primary] + ofImage + security.supplementalGroups).filter { seen.insert($0).inserted }
    process["user"]["additionalGids"] = .array(groups.map { Value($0) })
    if let adjustment = configuration.resources.oomScoreAdjustment {
      process["oomScoreAdj"] = Value(max(adjustment, leastOOMScoreAdjustment))
    }

    var spaces: [Value] = [["type": "mount"]]
    if !usesHostPID, !namespaces.contains(where: { $0.type == "pid" }) {
      spaces.append(["type": "pid"])
    }
    // Privileged monitors and nested runtimes expect the node's whole hierarchy.
    if cgroups == .version2, !security.isPrivileged { spaces.append(["type": "cgroup"]) }
    for (type, path) in namespaces { spaces.append(["type": Value(type), "path": Value(path)]) }
    var linux: Value = ["namespaces": .array(spaces), "resources": resources]
    if cgroups != .none { linux["cgroupsPath"] = Value(cgroupPath) }
    // Otherwise crun cuts the whole tree off before it mounts anything.
    let propagations = configuration.mounts.map(\.propagation)
    if propagations.contains(.both) {
      linux["rootfsPropagation"] = "rshared"
    } else if propagations.contains(.fromNode) {
      linux["rootfsPropagation"] = "rslave"
    }
    for entry in hostDevices where !devices.contains(where: { $0.entry["path"] == entry["path"] }) {
      linux["devices"].append(entry)
    }
    for device in devices { linux["devices"].append(device.entry) }
    if !security.isPrivileged {
      if let profile = security.systemCallProfile {
        linux["seccomp"] = profile
      } else if security.filtersSystemCalls {
        linux["seccomp"] = SeccompProfile.json(capabilities)
      }
    }
    if !security.isPrivileged, !security.hasUnmaskedProc {
      linux["maskedPaths"] = Value(Self.usualMaskedPaths + maskedPaths)
      linux["readonlyPaths"] = Value(Self.readOnlyPaths)
    }
    var document: Value = [
      "ociVersion": "1.0.2",
      "process": process,
      "root": ["path": "rootfs", "readonly": Value(security.hasReadOnlyRoot)],
      "mounts": .array(mounts),
      "linux": linux,
    ]
    for (key, value) in configuration.annotations.sorted(by: <) { document["annotations"][key] = Value(value) }
    return document
  }

  private var resources: Value {
    var devices: [Value]
    if configuration.security.isPrivileged {
      devices = [["allow": true, "access": "rwm"]]
    } else {
      func allow(_ major: Int, _ minor: Int?) -> Value {
        var rule: Value = [
          "allow": true, "type": "c", "major": Value(major), "access": "rwm",
        ]
        if let minor { rule["minor"] = Value(minor) }
        return rule
      }
      // null, zero, full, random, urandom, tty, ptmx and the pseudo-terminals behind it, net/tun; and every
      // device may be made, which is harmless where it may not be opened.
      devices = [
        ["allow": false, "access": "rwm"],
        ["allow": true, "type": "c", "access": "m"], ["allow": true, "type": "b", "access": "m"],
        allow(1, 3), allow(1, 5), allow(1, 7), allow(1, 8), allow(1, 9), allow(5, 0), allow(5, 2),
        allow(136, nil), allow(10, 200),
      ]
      for (entry, permissions) in self.devices {
        devices.append([
          "allow": true, "type": entry["type"], "major": entry["major"], "minor": entry["minor"],
          "access": Value(permissions.isEmpty ? "rwm" : permissions),
        ])
      }
    }
    var value: Value = ["devices": .array(devices)]
    let limits = configuration.resources
    if let memory = limits.memoryLimitBytes { value["memory"]["limit"] = Value(memory) }
    if let memory = limits.memoryLimitBytes, limitsSwap { value["memory"]["swap"] = Value(memory) }
    for (size, bytes) in limits.hugePageLimits.sorted(by: <) {
      value["hugepageLimits"].append(["pageSize": Value(size), "limit": Value(bytes)])
    }
    if let shares = limits.cpuShares { value["cpu"]["shares"] = Value(shares) }
    // crun converts shares by another formula since version 1.23. A resize, which writes the weight itself, could then
    // lower the weight of a container that asks for more.
    if cgroups == .version2, let weight = limits.cpuWeight { value["unified"]["cpu.weight"] = Value("\(weight)") }
    if let quota = limits.quotaPerPeriod {
      value["cpu"]["quota"] = Value(quota)
      value["cpu"]["period"] = Value(limits.cpuPeriod)
    }
    return value
  }

  private var mounts: [Value] {
    func mount(_ target: String, _ type: String, _ source: String, _ options: [String]) -> Value {
      [
        "destination": Value(target), "type": Value(type), "source": Value(source),
        "options": Value(options),
      ]
    }
    let access = configuration.security.isPrivileged ? "rw" : "ro"
    var mounts = [
      mount("/proc", "proc", "proc", ["nosuid", "noexec", "nodev"]),
      mount("/dev", "tmpfs", "tmpfs", ["nosuid", "strictatime", "mode=755", "size=65536k"]),
      mount(
        "/dev/pts", "devpts", "devpts",
        ["nosuid", "noexec", "newinstance", "ptmxmode=0666", "mode=0620", "gid=5"]),
      mount("/dev/mqueue", "mqueue", "mqueue", ["nosuid", "noexec", "nodev"]),
      mount("/sys", "sysfs", "sysfs", ["nosuid", "noexec", "nodev", access]),
    ]
    if cgroups != .none {
      mounts.append(
        mount(
          "/sys/fs/cgroup", "cgroup", "cgroup", ["nosuid", "noexec", "nodev", "relatime", access]))
    }
    func bind(_ source: String, _ target: String, _ options: [String], propagation: String = "rprivate") -> Value {
      mount(target, "bind", source, ["rbind", propagation] + options)
    }
    // First, so that they never hide a volume of the pod.
    for (index, path) in imageVolumes.enumerated() {
      mounts.append(bind(ImageVolumes.directory(index, in: containerDirectory), path, ["rw"]))
    }
    let targets = Set(configuration.mounts.map { "/" + $0.target.pathSegments.joined(separator: "/") })
    // A volume replaces the usual mount at its place. The node's `/dev` brings its own terminals and queues.
    mounts.removeAll { mount in
      let place = mount["destination"].string ?? ""
      return targets.contains(place) || targets.contains("/dev") && place.hasPrefix("/dev/")
    }
    let memory = bind(usesHostIPC ? "/dev/shm" : sandboxDirectory + "/shm", "/dev/shm", ["rw"])
    var binds = targets.contains("/dev/shm") ? [] : [(target: "/dev/shm", mount: memory)]
    for (name, target) in [
      ("hosts", "/etc/hosts"), ("hostname", "/etc/hostname"), ("resolv.conf", "/etc/resolv.conf"),
    ] where !targets.contains(target) {
      let root = configuration.security.hasReadOnlyRoot && name != "hosts" ? "ro" : "rw"
      binds.append((target, bind("\(sandboxDirectory)/\(name)", target, [root])))
    }
    let message = configuration.terminationMessagePath
    if message.isAbsolutePath, !targets.contains(message) {
      binds.append((message, bind(containerDirectory + "/termination-log", message, ["rw"])))
    }
    let parts = Self.parts(of: configuration, in: containerDirectory)
    for volume in configuration.mounts {
      var source = parts[volume.target]?.place ?? volume.source
      // In a sandbox that shares the node's root, a shared copy covers `/`, and only `/..` leads into that copy.
      // crun 0.17 can't mount the two on top of each other.
      if source.pathSegments.isEmpty, configuration.mounts.contains(where: { $0.propagation == .both }) {
        source = "/.."
      }
      let access: [String] = !volume.isReadOnly ? ["rw"] : volume.isReadOnlyBelow ? ["ro", "rro"] : ["ro"]
      let options = access + volume.options
      binds.append(
        (volume.target, bind(source, volume.target, options, propagation: Self.option(volume.propagation))))
    }
    // Parents before what lies in them: a volume at `/etc` has the pod's own `hosts`, too.
    return mounts + binds.sorted { depth($0.target) < depth($1.target) }.map(\.mount)
  }

  private static func option(_ propagation: ContainerConfiguration.MountPropagation) -> String {
    switch propagation {
    case .separate: "rprivate"
    case .fromNode: "rslave"
    case .both: "rshared"
    }
  }

  private func depth(_ path: String) -> Int { path.pathSegments.count }

  /// The parts of volumes that a container mounts, by where it sees them.
  static func parts(
    of configuration: ContainerConfiguration, in containerDirectory: String
  ) -> [String: VolumePart] {
    var parts: [String: VolumePart] = [:]
    for (index, mount) in configuration.mounts.enumerated() where !mount.part.isEmpty {
      parts[mount.target] = VolumePart(
        volume: mount.source, path: mount.part, place: "\(containerDirectory)/parts/\(index)")
    }
    return parts
  }
}
