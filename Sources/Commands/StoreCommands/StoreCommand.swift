import ArgumentParser
import DeclaredFlags
import Diagnostics
import Glibc
import Linux
import Logging
import Primitives
import Replica
import StoreMember
import TransportSecurity

#if canImport(Glibc)
  import Glibc
#endif

/// `martlet store`: one member of the replicated store.
struct StoreCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "store",
    abstract: "Run one member of the replicated key-value store (etcd's v3 API).",
    discussion: """
      With --config-file FILE, the member reads etcd's YAML file and ignores other flags and the environment.

      The command takes etcd's flags, written with one dash or two, and with a space or '=' before the value. Each \
      flag is also read from the environment, for example --data-dir from ETCD_DATA_DIR. To run a single member:

        martlet store

      To run the first member of a cluster of three:

        martlet store --name m1 \\
          --listen-client-urls http://10.0.0.1:2379 \\
          --advertise-client-urls http://10.0.0.1:2379 \\
          --listen-peer-urls http://10.0.0.1:2380 \\
          --initial-advertise-peer-urls http://10.0.0.1:2380 \\
          --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,...
      """,
    // Scripts that look for etcd's release read this line.
    version: "etcd Version: \(Version.etcd)\nMartlet Version: \(Version.martlet)")

  static let usualClusterToken = "etcd-cluster"

  @Option(help: "Human-readable name of this member.")
  var name = "default"

  @Option(help: "Directory of the WAL and the snapshots (default: NAME.martlet).")
  var dataDir: String?

  @Option(help: "Dedicated WAL directory (default: wal in the data directory).")
  var walDir: String?

  @Option(help: "URLs to listen on for clients, separated by commas.")
  var listenClientUrls = "http://localhost:2379"

  @Option(help: "Client URLs to advertise to the cluster and clients (default: those listened on).")
  var advertiseClientUrls: String?

  @Option(help: "URLs to listen on for the other members.")
  var listenPeerUrls = "http://localhost:2380"

  @Option(help: "Peer URLs to advertise to the cluster.")
  var initialAdvertisePeerUrls = "http://localhost:2380"

  @Option(help: "All members when the cluster starts: NAME=URL, separated by commas.")
  var initialCluster: String?

  @Option(help: "'new' to bootstrap a cluster, 'existing' to join a running one.")
  var initialClusterState = "new"

  @Option(help: "Token that distinguishes clusters started with the same URLs.")
  var initialClusterToken = usualClusterToken

  @Option(help: "Domain whose SRV records name the members, instead of --initial-cluster.")
  var discoverySrv: String?

  @Option(help: "SRV service name suffix (_etcd-server-NAME._tcp).")
  var discoverySrvName: String?

  @Option(
    help: "Start a one-member cluster from this member's data, removing all other members. For disaster recovery.")
  var forceNewCluster = false

  @Option(
    help: ArgumentHelp(
      "New peer URLs of other members, separated by commas. Use this if so many members have changed their "
        + "addresses that 'member update' has no quorum.",
      valueName: "id=url"))
  var peerHints: String?

  @Option(help: "Log entries between snapshots (default: decided by the size of the log).")
  var snapshotCount: UInt64?

  @Option(help: "Milliseconds between a leader's heartbeats.")
  var heartbeatInterval: UInt64 = 100

  @Option(help: "Milliseconds without a leader after which a member stands for election.")
  var electionTimeout: UInt64 = 1000

  @Option(
    help: .init(
      """
      How many milliseconds, from 0 to 100, a request may be delayed so that it can be batched with others. This \
      applies to concurrent writes, and to reads on a busy member. By default, requests are delayed by up to 6 ms, and \
      only while the CPU is the bottleneck.
      """, valueName: "milliseconds"))
  var groupCommitInterval: UInt64?

  @Option(help: "debug, info, warn, error, panic or fatal.")
  var logLevel = "info"

  @Option(
    help: "Store size in bytes above which writes are refused (0: 2 GiB, as in etcd; below 0: no limit)."
  )
  var quotaBackendBytes: Int64 = 0

  @Option(help: "Bytes of memory that the member may use (0: its cgroup's limit, or the machine's memory).")
  var memoryBudgetBytes: Int = 0

  @Option(help: "Number of CPU cores to plan the threads for (0: the cgroup's CPU quota, or the machine's cores).")
  var cores: Int = 0

  @Option(help: "Maximum client request size, in bytes.")
  var maxRequestBytes = 1_572_864

  @Option(help: "Maximum operations in a transaction.")
  var maxTxnOps = 128

  @OptionGroup(title: "Operation")
  var operation: StoreOperationFlags

  @OptionGroup(title: "Security")
  var security: StoreSecurityFlags

  @OptionGroup(title: "Backups")
  var backups: StoreBackupFlags

  @OptionGroup(title: "Moving in from a running etcd")
  var move: StoreMoveFlags

  /// Starts on the main thread, so that no other thread takes a malloc arena before the number of arenas is set.
  @MainActor func run() async throws {
    try await run(StoreConfiguration(self))
  }

  @MainActor func run(_ configuration: StoreConfiguration) async throws {
    configuration.threads.configureProcess()
    try await serve(configuration)
  }

  private func serve(_ configuration: StoreConfiguration) async throws {
    let outputs = try StoreLogOutputs(operation)
    let level: Logger.Level = try level()
    let handler = try outputs.open()
    LoggingSystem.bootstrap { RationedLogHandler(base: handler($0)) }
    var log = Logger(label: "store")
    log.logLevel = level
    var member = try MemberServer(configuration, log: log)
    do {
      // A signal during the recovery simply ends the process.
      switch try await member.run(onRecovery: TerminationSignal.install, until: TerminationSignal.wait) {
      case .stopped: return
      case .removed: break
      case .damaged:
        log.warning("restarting to repair a damaged file")
        try Self.restart()
      }
    } catch {
      let isRetired = Supervision.isSupervised && error.firstCause(ReplicaFailure.self)?.isRemoval == true
      // A rethrown error reaches only standard error, so log it if there is a log file or it won't be rethrown.
      if outputs.hasFile || isRetired {
        log.critical("{error}", metadata: ["msg": "the member failed", "error": "\(error)"])
      }
      guard isRetired else { throw error }
    }
    // Without a supervisor, a removed member exits with the same status as etcd.
    if Supervision.isSupervised { Glibc.exit(ExitStatus.removed.rawValue) }
  }

  /// Replaces the process by a new one with the same id and arguments. `martlet up` restarts its parts itself.
  private static func restart() throws -> Never {
    if !Supervision.isSupervised, TerminationSignal.received == nil {
      for descriptor in Disk.names(in: "/proc/self/fd").compactMap({ Int32($0) }) where descriptor > STDERR_FILENO {
        _ = fcntl(descriptor, F_SETFD, FD_CLOEXEC)
      }
      // The new process inherits this thread's signal mask.
      var none: sigset_t = sigset_t()
      pthread_sigmask(SIG_SETMASK, &none, nil)
      // Try the executable's own path first: it preserves the process name, but may be gone after an upgrade.
      for path in [Executable.ownPath ?? "", "/proc/self/exe"] { execv(path, CommandLine.unsafeArgv) }
    }
    throw StartFailure("the member stopped at a damaged file, which its next start repairs")
  }

  fileprivate func level() throws -> Logger.Level {
    if let level: Logger.Level = Self.logLevels[logLevel.lowercased()] { return level }
    throw UsageFailure("--log-level must be debug, info, warn, error, panic or fatal, not '\(logLevel)'")
  }

  private static let logLevels: [String: Logger.Level] = [
    "debug": .debug, "info": .info, "warn": .warning, "error": .error, "dpanic": .critical,
    "panic": .critical, "fatal": .critical,
  ]
}

extension StoreCommand: CheckedPart {
  func checkValues() throws {
    _ = (try StoreLogOutputs(operation), try level())
    _ = try MemberServer(StoreConfiguration(self), log: Logger(label: "store") { _ in SwiftLogNoOpLogHandler() })
  }

  /// Reads the TLS files that the member would read. It ignores those for clients unless a URL asks for TLS.
  func checkFiles() throws {
    func check(_ certificate: String, _ key: String, ca: String = "") throws {
      if Disk.exists(certificate), Disk.exists(key) { _ = try TLSFile.pair(certificate: certificate, key: key) }
      if Disk.exists(ca) { _ = try TLSFile.certificates(ca) }
    }
    let urls: [String?] = [listenClientUrls, operation.listenClientHttpUrls, operation.listenMetricsUrls]
    if !security.autoTls, urls.contains(where: { $0?.contains("https://") == true }) {
      try check(security.certFile, security.keyFile, ca: security.trustedCaFile)
    }
    guard !security.peerAutoTls, !security.peerCertFile.isEmpty else { return }
    try check(security.peerCertFile, security.peerKeyFile, ca: security.peerTrustedCaFile)
    try check(security.peerClientCertFile, security.peerClientKeyFile)
  }
}
