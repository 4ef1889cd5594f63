import ClusterPlan
import Diagnostics
import Foundation
import KubeClient
import Primitives
import RequestHandlers

/// Carries out a `RotationPlan`, on any one control-plane machine. All its state is in the cluster.
public final class CertificateRotation {
  private typealias Order = RotationRecords.Order

  private enum Limits {
    static let pause: Duration = .milliseconds(500)
    /// After this long without progress the command says what it waits for.
    static let quiet: Duration = .seconds(20)
    /// The maximum number of machines that one message names.
    static let names: Int = 20
  }

  /// How long to wait without progress.
  public var timeout: Duration = .seconds(180)
  /// Machines not to wait for: nodes by name, and API servers without a store member by address.
  public var skipped: [String] = []

  private let directory: String
  private let address: String
  private let records: RotationRecords
  /// Nil for an external store, whose members are no control-plane machines.
  private let membership: StoreMembership?
  /// The order as it was last read or written.
  private var stored: Order?
  /// The nodes' names by their addresses, for messages.
  private var names: [String: String] = [:]
  /// The machines that took the last step with a release that can't follow a change of the token key.
  private var outdated: [String] = []

  public init(directory: String) throws {
    self.directory = directory
    let (endpoints, state) = (try DataDirectory.storeEndpoints(directory), try MachineState(directory: directory))
    guard
      let records = RotationRecords(directory: directory, endpoints: endpoints, isOwnStore: true, timeout: .seconds(5))
    else {
      throw StartFailure("certificates can't be rotated through an external store with TLS")
    }
    self.records = records
    address = Self.address(state.apiServerURL.flatMap { Kubeconfig.Server(url: $0)?.host } ?? "127.0.0.1")
    membership = state.storeURL == nil ? nil : try StoreMembership(endpoints: endpoints)
  }

  /// The subcommand that finishes a rotation that has stopped halfway; nil where none has.
  public func unfinished() async throws -> String? {
    guard let order = try await records.order(isSerializable: true),
      try order.serial >= RotatingKeys(directory: directory).serial
    else { return nil }
    if RotationPlan.isReplacingCA(order.step, isFinished: order.isFinished) { return "rotate-ca" }
    return order.isFinished ? nil : "rotate"
  }

  public func run(to goal: RotationPlan.Step) async throws {
    let own = try RotatingKeys(directory: directory)
    // Refuses an expired CA, and says what to do.
    do { _ = try ClusterPKI(directory: directory) } catch { throw StartFailure(cause: error) }
    try await wait { [self] in
      stored = try await records.order()
      return []
    }
    // After a restore, the stored order may be older than the key files.
    let last = stored.flatMap { $0.serial < own.serial ? nil : $0 }
    let (steps, resumes) = try RotationPlan.steps(to: goal, last: last?.step, isFinished: last?.isFinished ?? true)
    // The private key stays in this process until `trust`, when the former administrator is locked out.
    let tokenKey: TokenKeyFile? = goal == .renew || resumes ? nil : try await newTokenKey()
    let keepsTokenKey: Bool = resumes && last?.step != .drop && !own.tokenKeys.trustsOthers
    for step in steps {
      if step != .renew, !keepsTokenKey { try checkReleases() }
      printNow("Step '\(step)': \(Self.summary(of: step)).")
      if resumes, let last, step == last.step {
        try await carryOut(Order(step: step, serial: last.serial, sealedKeys: last.sealedKeys, admitted: last.admitted))
        continue
      }
      let keys = try RotatingKeys(directory: directory)
      // The serial is based on the clock, so that workers see it as new even after a restore from a snapshot.
      let serial = max(Int64(Date().timeIntervalSince1970), keys.serial + 1, (stored?.serial ?? 0) + 1)
      let next = try keys.taking(step, serial: serial, now: Date(), tokenKey: tokenKey)
      try await carryOut(Order(step: step, serial: serial, sealedKeys: keys.seal(next)))
    }
    guard goal == .drop else { return }
    guard !keepsTokenKey else {
      throw StartFailure(
        "the CAs are replaced, but the key that signs tokens is not, because an earlier release began this rotation: "
          + "run 'martlet certificate rotate-ca' once more")
    }
    try await replaceEncryptionKey()
  }

  private func newTokenKey() async throws -> TokenKeyFile {
    // Every verifier of tokens knows RSA, so that is the choice if the API is broken.
    try .generate(isRSA: (try? await RotationObjects(directory: directory).signsWithRSA()) ?? true)
  }

  private func checkReleases() throws {
    guard !outdated.isEmpty else { return }
    throw StartFailure(
      "the administrator's credentials in \(directory)/kubeconfig are new, but the CAs and the key that signs tokens "
        + "can't be replaced while machines run an earlier release: upgrade \(outdated.joined(separator: ", ")), and "
        + "run the command again. No machine is locked out")
  }

  /// A snapshot also holds the keys of encrypted Secrets.
  private func replaceEncryptionKey() async throws {
    do {
      var encryption: SecretsEncryption = try SecretsEncryption(dataDirectory: directory)
      guard encryption.file.encryptsSecrets, let provider = encryption.file.providers.first else { return }
      printNow("Replacing the key that encrypts Secrets.")
      encryption.timeout = timeout
      encryption.report = { printNow("  " + $0) }
      try await encryption.catchUp()
      try await encryption.introduceKey(cipher: String(provider.prefix { $0 != ":" }))
      try await encryption.rewriteSecrets()
    } catch {
      throw StartFailure(
        "the CAs and the key that signs tokens are replaced, and \(directory)/kubeconfig is new, but "
          + "'martlet secrets-encrypt rotate-keys' remains to be run", cause: error)
    }
  }

  private static func summary(of step: RotationPlan.Step) -> String {
    switch step {
    case .renew: "new certificates, and new credentials for the administrator"
    case .trust: "machines and pods trust the new CAs beside the old ones, and a new key signs tokens"
    case .sign: "the new CAs sign all certificates"
    case .drop: "the old CAs and the old key of tokens are no longer trusted"
    }
  }

  private func carryOut(_ first: Order) async throws {
    var order = first
    // Best effort: the holder of a leaked credential must not be able to block the first step by breaking the API.
    let before = try? RotationObjects(directory: directory)
    names = (try? await before?.nodeNames()) ?? names
    let servers = ((try? await before?.apiServers()) ?? []).filter { !skipped.contains($0) }
    var ownNodes: [String] = []
    do {
      try await wait { try await advanceControlPlane(&order, servers: servers, ownNodes: &ownNodes) }
    } catch  where order.step == .renew {
      // Admit all machines, so that the absent ones lock out the former administrator as soon as they can.
      order.admitsAll = true
      try? await save(order)
      try? await RotationObjects(directory: directory).deleteJoinTokens()
      throw error
    }
    order.admitsAll = true
    if order.step == .renew { printNow("  Every API server refuses the former administrator's certificate and token.") }
    let objects = try RotationObjects(directory: directory)
    try await wait {
      try await save(order)
      if order.step != .trust { try await objects.deleteJoinTokens() }
      // End all web sessions: a session doesn't record which CA issued the certificate that opened it.
      if order.step == .drop { try await records.delete(folder: "/registry/websessions") }
      return order.step == .renew ? [] : try await objects.outdatedPodBundles(except: skipped)
    }
    try await wait {
      // `sign` catches the tokens that a server issued before its turn in `trust`.
      if [.trust, .sign].contains(order.step) { try await objects.replaceStoredTokens() }
      return []
    }
    try await wait { try await objects.advanceWorkers(in: order.step, except: ownNodes + skipped) }
    try await wait {
      outdated += try await objects.nodesWithOldTokens(except: ownNodes + skipped).map { "the node \($0)" }
      return []
    }
    order.isFinished = true
    try await wait {
      try await save(order)
      try await records.delete(folder: RotationRecords.reportFolder)
      return []
    }
  }

  /// - Returns: a line for each machine that holds up the step; empty once the control plane has finished it.
  private func advanceControlPlane(
    _ order: inout Order, servers: [String], ownNodes: inout [String]
  ) async throws -> [String] {
    try await save(order)
    guard try await records.order()?.call == order.call else { throw RotationRecords.Conflict() }
    let reports = try await records.reports(answering: order)
    ownNodes = reports.flatMap(\.nodes)
    outdated = reports.filter { $0.replacesTokenKey != true }.map { name($0.address) }
    let members = try await membership?.list().members.filter { !$0.isOnLoopback }.map(\.host) ?? []
    let unknown = servers.filter { server in !reports.contains { $0.externalAddress == server } }
    let others = Set((members + unknown + reports.map(\.address)).map(Self.address)).subtracting([address])
    let machines = ([address] + others.sorted()).map { address -> RotationPlan.Machine in
      guard let report = reports.first(where: { $0.address == address }) else {
        return .init(address: address, state: .silent)
      }
      let open: RotationPlan.Machine.State = report.failure.map { .failed($0) } ?? .waiting
      return .init(address: address, state: report.serial == order.serial ? .done : open)
    }
    switch RotationPlan.next(in: order.step, machines: machines, admitted: order.admitted) {
    case .finish: return []
    case .admit(let address):
      printNow("  Restarting \(name(address)).")
      order.admitted.append(address)
      try await save(order)
      return ["\(name(address)) has not finished its restart"]
    case .wait(let machines):
      let risk = order.step == .renew ? ", and may still accept the former administrator's credentials" : ""
      return machines.map { machine in
        switch machine.state {
        case .silent:
          "\(name(machine.address)) is unreachable or runs an earlier release\(risk): start or upgrade it, or "
            + "remove it with 'martlet remove'"
        case .failed(let reason): "\(name(machine.address)) has failed\(risk): \(reason)"
        case .waiting, .done: "\(name(machine.address)) has not finished its restart"
        }
      }
    }
  }

  private func save(_ order: Order) async throws {
    guard order != stored else { return }
    try await records.write(order, replacing: stored)
    stored = order
  }

  /// Repeats `round` until it names no obstacle. Errors count as obstacles: store and API server restart meanwhile.
  private func wait(_ round: () async throws -> [String]) async throws {
    var (progress, hasPrinted) = (ContinuousClock.now, false)
    var known: [String] = []
    while true {
      var problem: String?
      do {
        let obstacles = try await round()
        if obstacles.isEmpty { return }
        if obstacles != known { (known, progress, hasPrinted) = (obstacles, .now, false) }
      } catch is RotationRecords.Conflict {
        throw StartFailure("another 'martlet certificate' command has taken over")
      } catch { problem = "a request to the cluster failed (is 'martlet up' running here?): \(error)" }
      let more = known.count > Limits.names ? "\(known.count - Limits.names) more" : nil
      let text = (known.prefix(Limits.names) + [more, problem].compactMap { $0 }).joined(separator: "; ")
      guard .now - progress < timeout else {
        throw StartFailure("the rotation is not finished: \(text). No machine is locked out; run the command again")
      }
      if !hasPrinted, .now - progress > Limits.quiet {
        printNow("  Waiting: \(text).")
        hasPrinted = true
      }
      try await Task.sleep(for: Limits.pause)
    }
  }

  private func name(_ address: String) -> String {
    "the control-plane machine " + (names[address].map { "\($0) (\(address))" } ?? address)
  }

  /// Normalizes a URL's host or an IP address, so that the two can be compared.
  private static func address(_ host: String) -> String {
    IPAddress(host.filter { $0 != "[" && $0 != "]" })?.description ?? host
  }
}
