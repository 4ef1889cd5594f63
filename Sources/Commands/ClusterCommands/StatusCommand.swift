import ArgumentParser
import ClusterPlan
import Diagnostics
import KubeAPI
import KubeClient
import KubeSchema
import Machines
import Primitives

/// `martlet status`: the cluster's verdict on one screen.
struct StatusCommand: AsyncParsableCommand {
  enum Output: String, ExpressibleByArgument, CaseIterable {
    case text, json
  }

  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "status", abstract: "Show the cluster's machines, store and backups, and what is failing.",
    discussion: """
      Exits with 1 if something is failing, if a machine doesn't report, or if the API can't be reached. Applications \
      that are still starting don't count as failing. \(KubeconfigFlags.fallbackHelp)

        martlet status
        martlet status -n shop -o json
      """)

  @Option(name: [.short, .long], help: "Check only the applications in this namespace (default: all namespaces).")
  var namespace: String?

  @Option(name: [.short, .long], help: "Output format.")
  var output: Output = .text

  @OptionGroup var cluster: KubeconfigFlags

  /// How long the kubeconfig's server has before this machine's own is asked too.
  private static let headStart: Duration = .seconds(2)

  func run() async throws {
    let found: Kubeconfig = try cluster.find()
    async let claim: HistoryClaim? = Self.claim(of: found)
    var status: Value
    do { status = try await ask(found, orElse: ownServer(beside: found)) } catch {
      var headlines: [String] = [Self.reason(for: error)]
      if let directory = try? cluster.findAdministrator().directory {
        if (try? MachineState(directory: directory))?.wasRemoved == true {
          headlines.insert("This machine was removed from the cluster. \(MachineRemoved.hint)", at: 0)
        } else {
          headlines += await Self.headlines(ofStoreIn: directory)
        }
      }
      status = ["verdict": "unknown", "headlines": Value(headlines)]
    }
    addHistory(await claim, to: &status)
    if output == .json {
      print(String(decoding: status.json, as: UTF8.self))
    } else {
      for line in Self.lines(of: status, now: .wallClock()) { print(LogLines.escaped(line)) }
    }
    guard status["verdict"] == "healthy" || status["verdict"] == "starting" else { throw ExitCode.failure }
  }

  /// This machine's API server, if the kubeconfig is this machine's. That may name a virtual IP, whose fault is to be
  /// reported.
  private func ownServer(beside found: Kubeconfig) -> Kubeconfig? {
    guard cluster.kubeconfig == nil, let path = try? cluster.findAdministrator().kubeconfig,
      var own = try? Kubeconfig(path: path), own.servers == found.servers, own.certificatePEM == found.certificatePEM
    else { return nil }
    own.servers = own.servers.map { Kubeconfig.Server(host: "127.0.0.1", port: $0.port) }
    return own.servers == found.servers ? nil : own
  }

  /// Returns the first verdict that arrives, or throws the error of the first server.
  private func ask(_ first: Kubeconfig, orElse second: Kubeconfig?) async throws -> Value {
    let target: String = try URLPath("ui", "data", "status").target([("namespace", namespace ?? "")])
    return try await withThrowingTaskGroup(of: Value?.self) { group in
      defer { group.cancelAll() }
      group.addTask { try await APIClient(first, userAgent: "martlet-status").get(target) }
      if let second {
        group.addTask {
          try? await Task.sleep(for: Self.headStart)
          return try? await APIClient(second, userAgent: "martlet-status").get(target)
        }
      }
      var failure: any Error = CancellationError()
      while let result = await group.nextResult() {
        switch result {
        case .success(let verdict): if let verdict { return verdict }
        case .failure(let error as StatusError) where error.code < 500: throw error
        case .failure(let error): failure = error
        }
      }
      throw failure
    }
  }

  private static func claim(of kubeconfig: Kubeconfig) async -> HistoryClaim? {
    func text(_ bytes: [UInt8]?) -> String { String(decoding: bytes ?? [], as: UTF8.self) }
    let keys: HistoryProbe.Keys = HistoryProbe.Keys(
      caBundle: text(kubeconfig.authorityPEM), client: (text(kubeconfig.certificatePEM), text(kubeconfig.keyPEM)),
      token: kubeconfig.token)
    return await HistoryProbe { keys }.ask(kubeconfig.servers.prefix(1).map(\.description), quietFor: HistoryClaim())
      .first?.claim
  }

  /// Puts first that this machine has stood down, or that the cluster is split or a rehearsal.
  private func addHistory(_ served: HistoryClaim?, to status: inout Value) {
    let directory: String = (try? cluster.findAdministrator())?.directory ?? DataDirectory.system
    let (record, advice): (HistoryRecord?, HistoryAdvice) = (
      (try? HistoryPlan(directory: directory))?.record, HistoryAdvice(directory: directory)
    )
    // In a split, the kubeconfig's address may lead to the other side.
    let claim: HistoryClaim = (record?.claim.isSplit == true ? nil : served) ?? record?.claim ?? HistoryClaim()
    let fault: (cause: String, remedy: String)? =
      record?.replacedBy.map(advice.stoodDown) ?? (claim.isSplit ? advice.split(claim) : nil)
    guard let text = fault ?? (claim.isRehearsal ? advice.rehearsal : nil) else { return }
    status["headlines"] = Value(
      [text.cause.prefix(1).uppercased() + text.cause.dropFirst()] + status["headlines"].strings)
    status["history"] = ["rehearsal": Value(claim.isRehearsal), "remedy": Value(text.remedy)]
    if fault != nil { status["verdict"] = "failing" }
  }

  /// The API server starts only once the store has a leader, as after a power cut.
  private static func headlines(ofStoreIn directory: String) async -> [String] {
    guard (try? DataDirectory.checkStoreRuns(directory)) != nil else {
      return ["No cluster is running in \(directory)"]
    }
    guard let store = await StoreMembership.leaderlessReport(directory: directory) else { return [] }
    let absent: String = store.silent.isEmpty ? "" : ", and no answer from " + store.silent.joined(separator: ", ")
    return ["The store has no leader" + absent] + store.errors.map { "Store member \($0)" }
  }

  private static func reason(for error: any Error) -> String {
    guard let status = error as? StatusError else {
      return "The API can't be reached: \(error). Run 'martlet doctor' on a control-plane machine"
    }
    switch status.code {
    case 404: return "The API server gives no status: it is an older release, or not Martlet's"
    case 403: return "\(status.message). Choose a namespace with -n"
    default: return "The API server answered: \(status.message)"
    }
  }

  private static func lines(of status: Value, now: Timestamp) -> [String] {
    var lines: [String] = [status["headlines"].strings.joined(separator: ". ") + "."]
    func section(_ title: String, _ rows: [String]) {
      if lines.count == 1 { lines.append("") }
      for (index, row) in rows.enumerated() { lines.append((index == 0 ? title : "").padded(to: 14) + row) }
    }
    if let remedy = status["history"]["remedy"].string { section("Restore", [remedy]) }
    if !status["faults"].isEmpty { section("Cluster", status["faults"].elements.map { $0["cause"].shown }) }
    if case let nodes = status["nodes"], !nodes.isNull {
      let items: [String] = nodes["items"].elements.map {
        "\($0["name"].shown): " + $0["states"].strings.joined(separator: ", ")
          + ($0["cause"].isEmpty ? "" : " (\($0["cause"].shown))")
      }
      let silent: [String] = nodes["silent"].strings
      let count: String = "\((nodes["ready"].int ?? 0) - silent.count) of \(nodes["total"].shown) nodes ready"
      section("Machines", [count] + items + silent.map { "\($0): no answer" } + rows(ofMachines: status["machines"]))
    }
    if let address = status["virtualIP"]["address"].string {
      let holders: [String] = status["virtualIP"]["holders"].strings
      section(
        "Virtual IP",
        [address + (holders.isEmpty ? ", on no machine that reports" : " on " + holders.joined(separator: ", "))])
    }
    if !status["store"].isNull { section("Store", rows(ofStore: status["store"]["members"].elements)) }
    if !status["backups"].isNull { section("Backups", rows(ofBackups: status["backups"], now: now)) }
    if !status["trash"].isNull { section("Trash", rows(ofTrash: status["trash"])) }
    if status["upgrade"]["recent"] == true { section("Upgrade", [status["upgrade"]["summary"].shown]) }
    if !status["applications"].isNull { section("Applications", rows(ofApplications: status["applications"])) }
    if !status["warnings"].isEmpty { section("Warnings", status["warnings"].strings) }
    if !status["notChecked"].isEmpty {
      section("Not checked", status["notChecked"].elements.map { "\($0["what"].shown) (\($0["why"].shown))" })
    } else if !status["unchecked"].isEmpty {
      section("Not checked", [status["unchecked"].strings.joined(separator: ", ") + " (no permission)"])
    }
    return lines
  }

  private static func rows(ofMachines machines: Value) -> [String] {
    guard !machines.isNull else { return [] }
    var rows: [String] = ["\(machines["reporting"].shown) of \(machines["total"].shown) machines reporting"]
    for machine in machines["items"].elements {
      let restarted: [String] = machine["parts"].elements.filter { $0["restarts"].int ?? 0 > 0 }.map {
        "\($0["name"].shown) restarted \($0["restarts"].shown) time\($0["restarts"] == 1 ? "" : "s")"
      }
      let notes: [String] =
        (machine["state"] == "healthy" ? [] : [machine["state"].shown]) + machine["waits"].strings + restarted
      if !notes.isEmpty { rows.append("\(machine["name"].shown): " + notes.joined(separator: "; ")) }
    }
    return rows
  }

  private static func rows(ofStore members: [Value]) -> [String] {
    guard !members.isEmpty else { return ["no member answers"] }
    return members.sorted { $0["name"].shown < $1["name"].shown }.map { member in
      let name: String = member["name"].string ?? member["id"].shown
      guard member["role"] != "silent" else { return "\(name): no answer" }
      let role: String = member["learner"] == true ? "learner" : member["role"].shown
      let size: String = "\(((member["size"].integer ?? 0) + (1 << 20) - 1) >> 20) MiB"
      return (["\(name): \(role)", "revision \(member["revision"].shown)", size] + member["errors"].strings).joined(
        separator: ", ")
    }
  }

  private static func rows(ofBackups backups: Value, now: Timestamp) -> [String] {
    guard backups["scheduled"] == true else { return ["none are scheduled on the API server's machine"] }
    var rows: [String] = []
    if let destination = backups["destination"].string {
      let last: String =
        backups["lastSuccess"].timestamp.map { "last \(humanDuration(now.since($0))) ago" } ?? "none yet"
      let next: String = backups["overdue"] == true ? "overdue since" : "next at"
      rows.append("\(last), to \(destination); \(next) \(backups["due"].shown)")
    }
    rows += [backups["error"].string].compactMap(\.self)
    for archive in backups["archives"].elements {
      rows.append(archive["summary"].shown + (archive["overdue"] == true ? "; overdue" : ""))
      if case let gap = archive["gap"], !gap.isNull {
        rows.append("  with a gap from \(gap["from"].shown) to \(gap["to"].shown)")
      }
      if let error = archive["error"].string { rows.append("  " + error) }
      if let summary = archive["verification"].string { rows.append("  " + summary) }
      if let error = archive["verificationError"].string { rows.append("  the last trial restore failed: " + error) }
    }
    return rows
  }

  private static func rows(ofTrash trash: Value) -> [String] {
    func amount(_ part: Value) -> String {
      let size: String = GoText.size(UInt64(clamping: part["bytes"].integer ?? 0))
      return "\(part["volumes"].shown) deleted volume\(part["volumes"] == 1 ? "" : "s"), \(size)"
    }
    let nodes: [Value] = trash["items"].elements
    let rows: [String] = nodes.map { "\($0["name"].shown): \(amount($0))" }
    return nodes.count == 1 ? rows : [amount(trash)] + rows
  }

  private static func rows(ofApplications applications: Value) -> [String] {
    let items: [Value] = applications["items"].elements
    guard !items.isEmpty else { return ["all are ready"] }
    var rows: [String] = []
    for item in items {
      let scope: String = item["namespace"].isEmpty ? "" : item["namespace"].shown + "/"
      let name: String = "\(item["kind"].shown) \(scope)\(item["name"].shown)"
      rows.append("\(name): \(item["summary"].shown)\(item["failing"] == true ? "" : ", starting")")
      if let cause = item["cause"].string {
        rows.append("  " + cause.split(whereSeparator: \.isNewline).joined(separator: " ").prefix(600))
      }
    }
    let more: Int = (applications["failing"].int ?? 0) + (applications["starting"].int ?? 0) - items.count
    return more > 0 ? rows + ["and \(more) more; choose a namespace with -n"] : rows
  }
}

extension Value {
  fileprivate var shown: String { string ?? integer.map(String.init) ?? "" }
}
