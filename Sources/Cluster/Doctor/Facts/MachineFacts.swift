import Foundation

struct KernelFacts {
  enum Feature: String, CaseIterable, Sendable {
    case namespaces, overlay, seccomp, bridge, veth, vxlan, nftables
    case bridgeFilter = "nf_tables_bridge"

    private static let nftablesModules: String =
      "nf_tables nft_ct nft_nat nft_masq nft_numgen nft_fib_ipv4 nft_reject_ipv4"

    fileprivate var remedy: String {
      switch self {
      case .namespaces: "run on the machine itself or in a privileged container, and see 'sysctl user' for limits"
      case .seccomp: "boot a kernel with CONFIG_SECCOMP_FILTER"
      case .bridgeFilter: "boot a kernel with CONFIG_NF_TABLES_BRIDGE"
      default:
        "run 'modprobe -a \(self == .nftables ? Self.nftablesModules : rawValue)'. "
          + "If that fails, install this kernel's modules, or reboot after a kernel upgrade"
      }
    }
  }

  /// The programs that a node runs, each with the package that provides it.
  static let programs: [String: String] = ["crun": "crun", "nft": "nftables"]

  var release: String
  /// Only root can try namespaces, links and rules.
  var isRoot: Bool = true
  var missingPrograms: [String] = []
  var errors: [Feature: String] = [:]
  /// Why the installed crun can run no container.
  var crunProblem: String?
  var crunLacksSeccomp: Bool = false
  /// Why the node's disk can hold no container's root.
  var diskProblem: String?

  var findings: [Finding] {
    var found: [Finding] = missingPrograms.map {
      .failure("ProgramMissing", "'\($0)' is not installed", remedy: "install the package \(Self.programs[$0] ?? $0)")
    }
    let installCrun: String = "install your distribution's package crun"
    if let crunProblem { found.append(.failure("ProgramUnusable", crunProblem, remedy: installCrun)) }
    if crunLacksSeccomp {
      let cause: String = "crun was built without libseccomp, so the node refuses containers with a seccomp profile"
      found.append(.warning("SeccompUnsupported", cause, remedy: installCrun))
    }
    // Without the right to mount, the trial says nothing about the disk.
    if let diskProblem, errors[.namespaces] == nil {
      found.append(
        .failure("OverlayUnusable", diskProblem, remedy: "give Martlet a --data-dir on which it can mount overlayfs"))
    }
    for feature in Feature.allCases {
      guard let error = errors[feature] else { continue }
      // Pods run without these two: direct routes may replace VXLAN, and only the guard within a node is lost.
      let effect: String = feature == .bridgeFilter ? ", so pods on one node can forge each other's addresses" : ""
      found.append(
        Finding(
          status: [.vxlan, .bridgeFilter].contains(feature) ? .warning : .failure, reason: "KernelFeatureMissing",
          cause: "cannot use \(feature.rawValue)\(effect): \(error)", remedy: feature.remedy))
    }
    if !isRoot { found.append(.needsRoot(to: "try namespaces, links and nftables")) }
    return found.orOK("Linux \(release) has \(Feature.allCases.map(\.rawValue).listed)")
  }
}

struct CgroupFacts {
  static let needed: [String] = ["cpu", "memory", "pids"]

  var version: Int
  var controllers: [String]
  var isReadOnly: Bool = false

  var findings: [Finding] {
    guard !controllers.isEmpty, !isReadOnly else {
      return [
        .failure(
          "CgroupsUnusable",
          "/sys/fs/cgroup \(isReadOnly ? "is read-only" : "has no controllers"): pods with limits are refused",
          remedy: "mount the cgroups there, writable: mount -t cgroup2 cgroup2 /sys/fs/cgroup")
      ]
    }
    return Self.needed.filter { !controllers.contains($0) }.map {
      Finding.failure(
        "CgroupControllerMissing", "the \($0) controller is missing, so pods' \($0) limits are not enforced",
        remedy: "boot without cgroup_disable=\($0) (Raspberry Pi: with cgroup_enable=\($0)); "
          + "in a container, delegate the controller")
    }.orOK("version \(version) with \(Self.needed.listed)")
  }
}

struct DiskFacts {
  /// Every write to the cluster waits for a sync.
  private static let slowSync: Duration = .milliseconds(10)
  /// The store's election timeout.
  private static let stall: Duration = .seconds(1)
  /// The free space that a first start needs.
  private static let leastFreeBytes: Int64 = 1 << 30

  var path: String
  var freeBytes: Int64
  var isInMemory: Bool = false
  var syncTimes: [Duration] = []
  /// The reason why the write test ended early.
  var obstacle: Finding?

  var findings: [Finding] {
    func text(_ time: Duration) -> String { String(format: "%.1f ms", time / .milliseconds(1)) }
    let sorted = syncTimes.sorted()
    let (median, slowest) = (sorted.dropFirst(sorted.count / 2).first ?? .zero, sorted.last ?? .zero)
    let times = "a synced write to \(path) takes \(text(median)), and \(text(slowest)) at worst"
    var found = [obstacle].compactMap(\.self)
    if median > Self.slowSync || slowest >= Self.stall {
      found.append(
        Finding(
          status: median >= Self.stall ? .failure : .warning, reason: "DiskSlow", cause: times,
          remedy: "put --data-dir on an SSD that no other program keeps busy"))
    }
    if freeBytes < Self.leastFreeBytes {
      found.append(
        .failure("DiskFull", "\(path) has \(freeBytes >> 20) MiB free", remedy: "free at least 1 GiB on that disk"))
    }
    if isInMemory {
      found.append(
        .warning("DiskVolatile", "\(path) is a tmpfs: a reboot loses all data", remedy: "put --data-dir on a disk"))
    }
    return found.orOK("\(times); \(freeBytes >> 30) GiB free")
  }
}

struct ClockFacts {
  /// One request for another machine's time.
  struct Reading: Sendable {
    var server: String
    /// When the request was sent, by this machine's clock.
    var sent: Date
    var received: Date
    /// The server's time, rounded down to seconds.
    var time: Date

    /// The smallest clock skew that fits this reading, at whatever point of the request the server read its clock.
    /// Positive if this machine is ahead, negative if it is behind.
    var skewSeconds: Double {
      max(0, sent.timeIntervalSince(time) - 1) + min(0, received.timeIntervalSince(time))
    }
  }

  private static let toleratedSeconds: Double = 2
  /// At this skew or more, tokens just issued by another machine may be refused.
  private static let harmfulSeconds: Double = 60
  private static let remedy: String = "run 'timedatectl set-ntp true', or set the time by 'date --set'"

  var now: Date
  /// Times that must lie in the past: when the program was built and when the machine's certificates were issued.
  var past: [String: Date] = [:]
  var readings: [Reading] = []
  /// Nil where the system doesn't say.
  var isSynchronized: Bool?

  var findings: [Finding] {
    var found: [Finding] = []
    if let (name, time) = past.max(by: { ($0.value, $0.key) < ($1.value, $1.key) }), time > now {
      found.append(
        .failure(
          "ClockBehind", "the clock says \(now.ISO8601Format()), but \(name) dates from \(time.ISO8601Format())",
          remedy: Self.remedy))
    }
    for reading in readings where abs(reading.skewSeconds) > Self.toleratedSeconds {
      let skew = reading.skewSeconds
      found.append(
        Finding(
          status: abs(skew) > Self.harmfulSeconds ? .failure : .warning, reason: "ClockSkew",
          cause: "the clock is \(Int(abs(skew))) s \(skew > 0 ? "ahead of" : "behind") that of \(reading.server)",
          remedy: "on the machine whose clock is wrong, " + Self.remedy))
    }
    if isSynchronized == false {
      found.append(.warning("ClockNotSynchronized", "no time service synchronizes the clock", remedy: Self.remedy))
    }
    if found.isEmpty, readings.isEmpty, isSynchronized == nil {
      found.append(
        .skipped(
          "NoReferenceClock", "neither 'timedatectl' nor another machine's API server has answered",
          remedy: "compare \(now.ISO8601Format()) with a clock that you trust"))
    }
    return found.orOK(
      readings.isEmpty ? "a time service synchronizes the clock" : "agrees with \(readings.map(\.server).listed)")
  }
}

struct CertificateFacts {
  struct Certificate: Sendable {
    var path: String
    var start: Date
    var end: Date
    var isCA: Bool

    /// A short-lived certificate is renewed before the last tenth of its life. Replacing a CA takes planning.
    fileprivate var noticeSeconds: Double {
      isCA ? 90 * 86_400 : min(30 * 86_400, end.timeIntervalSince(start) / 10)
    }
  }

  var now: Date
  var certificates: [Certificate]
  var unreadable: [String] = []
  var isWorker: Bool = false
  /// Names a key that the machine has lost, and says how to get it back.
  var lostKey: String?

  var findings: [Finding] {
    let rejoin = "run a new join command on this machine"
    var found: [Finding] = unreadable.map {
      .failure(
        "CertificateUnreadable", "cannot read a certificate in \($0)",
        remedy: isWorker
          ? rejoin : "restore a CA file from a snapshot; delete any other certificate and restart Martlet")
    }
    if let lostKey {
      found.append(
        .failure("KeyMissing", lostKey, remedy: "put the current file back; backups and the next start need it"))
    }
    let sorted = certificates.sorted { ($0.end, $0.path) < ($1.end, $1.path) }
    for certificate in sorted {
      let (path, end, kind) = (certificate.path, certificate.end, certificate.isCA ? "CA" : "Certificate")
      if end <= now {
        let renewal =
          certificate.isCA
          ? "run 'martlet certificate renew-ca' on each control-plane machine, and restart Martlet"
          : "restart Martlet, which renews it"
        found.append(
          .failure(
            kind + "Expired", "\(path) expired at \(end.ISO8601Format())",
            remedy: "if the clock is right, " + (isWorker ? rejoin : renewal)))
      } else if certificate.start > now {
        found.append(
          .failure(
            "CertificateNotYetValid", "\(path) is valid from \(certificate.start.ISO8601Format())",
            remedy: "set the clock of this machine, or of the one that issued the certificate"))
      } else if end.timeIntervalSince(now) < certificate.noticeSeconds {
        found.append(
          .warning(
            kind + "ExpiresSoon", "\(path) expires at \(end.ISO8601Format())",
            remedy: "run 'martlet certificate rotate\(certificate.isCA ? "-ca" : "")' on a control-plane machine"))
      }
    }
    guard let first = sorted.first else {
      let none = Finding.skipped(
        "NoCertificates", "the data directory has no certificates", remedy: "give the --data-dir of 'martlet up'")
      return found.isEmpty ? [none] : found
    }
    return found.orOK(
      "\(sorted.count) certificates are valid; \(first.path) expires first, at \(first.end.ISO8601Format())")
  }
}
