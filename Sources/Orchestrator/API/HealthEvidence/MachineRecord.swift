import KubeAPI

/// What a machine says about all that it supervises.
///
/// # The problem
///
/// A list of known faults misses the next one. So a machine is healthy only while it keeps proving that it works.
///
/// # The design
///
/// The supervisor sends this record to every API server, and gets a ``MachinePlan`` back that says what to try next.
/// Each server keeps the newest records in memory, on a ``MachineBoard``, and times them by its own clock. So a record
/// costs no write to a disk, needs no quorum, and holds no time that another machine must interpret.
///
///     supervisor ── ProcessHistory, CheckLedger ─▶ MachineRecord ─▶ MachineBoard ─▶ Verdict
///         ▲                                                             │
///         └───────────────────────── MachinePlan ◀──────────────────────┘
///
/// # What is left out
///
/// History. A server that has just started knows no record, and calls the machines unknown until they have reported.
public struct MachineRecord: Sendable, Equatable {
  public enum Limits {
    /// The pause between two records, at rest and while a check doesn't pass.
    public static let interval: (quiet: Duration, eager: Duration) = (.seconds(10), .seconds(2))
    /// A record that is older proves nothing. Two records in a row may be lost.
    public static let staleAfter: Duration = .seconds(35)
    /// Enough for a machine of 64 nodes.
    public static let bytes: Int = 256 << 10
    static let entries: Int = 512
    static let textBytes: Int = 300
  }

  /// Where an API server takes records.
  public static let path: String = "/ui/machine"
  /// The ConfigMap in `kube-system` that names the bucket to which a machine has uploaded the cluster's backups.
  public static let bucketMapName: String = "martlet-backup-bucket"

  public struct Process: Sendable, Equatable {
    public var name: String
    public var runs: Bool
    public var restarts: Int
    /// How its last run ended; nil if this is its first.
    public var lastError: String?

    public init(name: String, runs: Bool, restarts: Int, lastError: String?) {
      (self.name, self.runs, self.restarts, self.lastError) = (name, runs, restarts, lastError)
    }
  }

  /// Something that the machine has tried.
  public struct Check: Sendable, Equatable {
    public enum State: String, Sendable {
      case passing, failing, skipped
      /// The check has not passed yet, and has time left.
      case pending
    }

    public var name: String
    public var state: State
    /// What went wrong, or why the check is skipped, as the rest of a sentence that begins with `name`.
    public var detail: String?
    /// The other machine that is to blame if the check fails.
    public var peer: String?
    /// The port of `peer` that the check tries.
    public var port: Int?
    /// Whether the check tries an address that any server may answer, so that a failure may be another machine's fault.
    public var isShared: Bool

    public init(
      name: String, state: State, detail: String? = nil, peer: String? = nil, port: Int? = nil, isShared: Bool = false
    ) {
      (self.name, self.state, self.detail) = (name, state, detail)
      (self.peer, self.port, self.isShared) = (peer, port, isShared)
    }
  }

  public var name: String
  public var nodes: [String] = []
  public var processes: [Process] = []
  public var checks: [Check] = []
  /// The pods' ports at which nothing listens, as ``MachinePlan/Endpoint/place`` names them.
  public var closedEndpoints: [String] = []
  /// The reasons why the machine's backups are failing.
  public var backupProblems: [BackupProblem] = []
  /// Whether the machine has a bucket for its backups. Nil from a worker, from a rehearsal and from release 0.4.
  public var uploadsBackups: Bool?
  /// The cluster's virtual IP, if this machine may take it.
  public var virtualIP: String?
  public var holdsVirtualIP: Bool = false

  public struct BackupProblem: Sendable, Equatable {
    public var headline: String
    public var cause: String

    public init(headline: String, cause: String) { (self.headline, self.cause) = (headline, cause) }
  }

  public init(name: String) { self.name = name }

  /// Reads what a machine has sent, within the limits. A state that this release doesn't know counts as failing.
  public init?(_ value: Value) {
    func text(_ value: Value) -> String? { value.string?.keepingEnds(within: Limits.textBytes) }
    func list(_ key: String) -> ArraySlice<Value> { value[key].elements.prefix(Limits.entries) }
    guard let name = text(value["name"]), !name.isEmpty else { return nil }
    self.name = name
    (nodes, closedEndpoints) = (list("nodes").compactMap(text), list("closedEndpoints").compactMap(text))
    processes = list("parts").map {
      Process(
        name: text($0["name"]) ?? "", runs: $0["runs"] == true, restarts: $0["restarts"].int ?? 0,
        lastError: text($0["lastError"]))
    }
    checks = list("checks").map {
      Check(
        name: text($0["name"]) ?? "", state: Check.State(rawValue: $0["state"].string ?? "") ?? .failing,
        detail: text($0["detail"]), peer: text($0["peer"]), port: $0["port"].int, isShared: $0["shared"] == true)
    }
    backupProblems = list("backupProblems").map {
      BackupProblem(headline: text($0["headline"]) ?? "", cause: text($0["cause"]) ?? "")
    }
    uploadsBackups = value["uploadsBackups"].bool
    (virtualIP, holdsVirtualIP) = (text(value["virtualIP"]), value["holdsVirtualIP"] == true)
  }

  /// The checks that don't pass come first, so that the limit drops none of them.
  public var value: Value {
    func text(_ text: String?) -> Value { Value(text?.keepingEnds(within: Limits.textBytes)) }
    let sorted: [Check] = checks.filter { $0.state != .passing } + checks.filter { $0.state == .passing }
    let tried: [Value] = sorted.prefix(Limits.entries).map {
      [
        "name": Value($0.name), "state": Value($0.state.rawValue), "detail": text($0.detail), "peer": Value($0.peer),
        "port": $0.port.map { Value($0) } ?? .null, "shared": $0.isShared ? true : .null,
      ]
    }
    let uploads: Value = uploadsBackups.map { Value($0) } ?? .null
    return [
      "name": Value(name), "nodes": Value(nodes), "parts": parts, "checks": .array(tried),
      "closedEndpoints": Value(closedEndpoints.prefix(Limits.entries)),
      "backupProblems": .array(backupProblems.map { ["headline": Value($0.headline), "cause": text($0.cause)] }),
      "uploadsBackups": uploads,
      "virtualIP": Value(virtualIP), "holdsVirtualIP": Value(holdsVirtualIP),
    ]
  }

  var parts: Value {
    .array(
      processes.map {
        [
          "name": Value($0.name), "runs": Value($0.runs), "restarts": Value($0.restarts),
          "lastError": Value($0.lastError?.keepingEnds(within: Limits.textBytes)),
        ]
      })
  }
}
