import ClusterHealth
import KubeAPI

/// The newest record of each machine, as one API server has received it, and what follows for the verdict.
public struct MachineBoard: Sendable {
  private enum Limits {
    /// A stale record is kept so long, to say since when its machine is silent.
    static let memory: Duration = .seconds(3_600)
    /// While the virtual IP moves, two machines may claim it for so long.
    static let handover: Duration = .seconds(5)
  }

  private struct Entry {
    let record: MachineRecord
    /// Times of the server's own clock, which is never set.
    let received: Duration
    let holdingSince: Duration?
  }

  private var entries: [String: Entry] = [:]

  public init() {}

  public mutating func receive(_ record: MachineRecord, at now: Duration) {
    let former: Entry? = entries[record.name]
    if former == nil { entries = entries.filter { now - $0.value.received < Limits.memory } }
    let since: Duration? = former.flatMap { Self.isFresh($0, at: now) ? $0.holdingSince : nil }
    entries[record.name] = Entry(
      record: record, received: now, holdingSince: record.holdsVirtualIP ? since ?? now : nil)
  }

  private static func isFresh(_ entry: Entry, at now: Duration) -> Bool {
    now - entry.received <= MachineRecord.Limits.staleAfter
  }

  private func fresh(at now: Duration) -> [Entry] {
    entries.values.filter { Self.isFresh($0, at: now) }.sorted { $0.record.name < $1.record.name }
  }

  /// The machines that owe a record and have no fresh one.
  public func silent(among owing: Set<String>, at now: Duration) -> [String] {
    owing.filter { name in entries[name].map { !Self.isFresh($0, at: now) } ?? true }.sorted()
  }

  /// The pods' ports at which nothing listens, by the pods' nodes.
  public func closedEndpoints(at now: Duration) -> [String: Set<String>] {
    var closed: [String: Set<String>] = [:]
    for entry in entries.values where Self.isFresh(entry, at: now) && !entry.record.closedEndpoints.isEmpty {
      for node in entry.record.nodes { closed[node, default: []].formUnion(entry.record.closedEndpoints) }
    }
    return closed
  }

  /// The ports of a machine at which other machines fail, and none succeeds. One that fails alone may be the sick one.
  public func unreachedPorts(of machine: String, at now: Duration) -> Set<Int> {
    var (failed, reached): (Set<Int>, Set<Int>) = ([], [])
    for entry in entries.values where Self.isFresh(entry, at: now) {
      for check in entry.record.checks {
        guard let port = check.port, check.peer == machine else { continue }
        if check.state == .failing { failed.insert(port) } else if check.state == .passing { reached.insert(port) }
      }
    }
    return failed.subtracting(reached)
  }

  /// - Parameters:
  ///   - owing: the machines whose silence makes the verdict unknown.
  ///   - bucket: where the cluster's backups have gone, unless the operator has given that up.
  public func judge(owing: Set<String>, bucket: String? = nil, at now: Duration, into verdict: inout Verdict) {
    let (fresh, silent): ([Entry], [String]) = (fresh(at: now), silent(among: owing, at: now))
    let records: [MachineRecord] = fresh.map(\.record)
    let failing: Set<String> = Self.addChecks(of: records, to: &verdict)
    let headline: String = Verdict.count(silent.count, "machine does", "machines do") + " not report"
    verdict.add(
      faults: silent.map { name in
        let since: String = entries[name].map { "for \((now - $0.received).components.seconds) s" } ?? "yet"
        return ClusterFault(
          headline: headline,
          cause: "\(name) has not reported \(since). If that machine is up, run 'martlet doctor' there.", machine: name,
          isUnknown: true)
      })
    verdict.add(
      faults: records.flatMap { record in
        record.backupProblems.map {
          ClusterFault(headline: $0.headline, cause: "On \(record.name): \($0.cause)", machine: record.name)
        }
      })
    if let bucket { Self.addUploads(to: bucket, by: records, isComplete: silent.isEmpty, to: &verdict) }
    Self.addVirtualIP(of: fresh, to: &verdict)
    let pending: Set<String> = Set(records.filter { $0.checks.contains { $0.state == .pending } }.map(\.name))
    if case let count = pending.subtracting(failing).count, count > 0 {
      verdict.add(wait: Verdict.count(count, "machine is", "machines are") + " not ready yet")
    }
    guard !records.isEmpty || !silent.isEmpty else { return }
    let ranks: [String] = ["failing", "unknown", "starting", "healthy"]
    let states: [(rank: Int, name: String)] =
      silent.map { (1, $0) }
      + records.map {
        (failing.contains($0.name) || !$0.backupProblems.isEmpty ? 0 : pending.contains($0.name) ? 2 : 3, $0.name)
      }
    let items: [Value] = states.sorted { $0 < $1 }.prefix(Verdict.listed).map { rank, name in
      let record: MachineRecord? = rank == 1 ? nil : entries[name]?.record
      let waits: [String] = (record?.checks ?? []).filter { $0.state == .pending }.map(Self.sentence)
      return ["name": Value(name), "state": Value(ranks[rank]), "parts": record?.parts ?? [], "waits": Value(waits)]
    }
    verdict.note("machines", ["total": Value(states.count), "reporting": Value(records.count), "items": .array(items)])
  }

  private static func sentence(_ check: MachineRecord.Check) -> String { "\(check.name) \(check.detail ?? "fails")" }

  /// - Returns: the machines that are to blame for failing checks.
  private static func addChecks(of records: [MachineRecord], to verdict: inout Verdict) -> Set<String> {
    var machines: [String: String] = [:]
    for record in records { for node in record.nodes { machines[node] = record.name } }
    var (own, seen): ([(machine: String, cause: String)], [(machine: String, cause: String)]) = ([], [])
    var shared: [(machine: String, cause: String)] = []
    var (reported, skipped): (Set<String>, [String: Set<String>]) = ([], [:])
    for record in records {
      for check in record.checks {
        if check.state == .skipped { skipped[check.detail ?? "", default: []].insert(check.name) }
        guard check.state == .failing else { continue }
        if let peer = check.peer {
          // Every machine sees the same dead API server.
          guard reported.insert(check.name).inserted else { continue }
          seen.append((machines[peer] ?? peer, "From \(record.name), \(sentence(check))"))
        } else if check.isShared {
          shared.append((record.name, "On \(record.name), \(sentence(check))"))
        } else {
          own.append((record.name, "On \(record.name), \(sentence(check))"))
        }
      }
    }
    // A check that one machine must skip may be another's to try.
    let tried: Set<String> =
      skipped.isEmpty ? [] : Set(records.flatMap(\.checks).filter { $0.state != .skipped }.map(\.name))
    for (why, names) in skipped.sorted(by: { $0.key < $1.key }) {
      verdict.skip(names.subtracting(tried).sorted(), why: why)
    }
    // A machine that fails only at shared addresses is a witness, unless no other machine is known to be at fault.
    let culprits: Set<String> = Set((own + seen).map(\.machine))
    let failing: Set<String> = culprits.isEmpty ? Set(shared.map(\.machine)) : culprits
    own += shared.filter { failing.contains($0.machine) }
    let headline: String = Verdict.count(failing.count, "machine is", "machines are") + " failing"
    // One fault shows on many machines, so the first causes of each come before the further causes of any.
    var counts: [String: Int] = [:]
    let ranked: [(rank: Int, fault: ClusterFault)] = (own + seen).map { machine, cause in
      counts[machine, default: 0] += 1
      return (counts[machine] ?? 0, ClusterFault(headline: headline, cause: cause, machine: machine))
    }
    let witnessed: [ClusterFault] = shared.filter { !failing.contains($0.machine) }.map {
      ClusterFault(headline: headline, cause: $0.cause)
    }
    verdict.add(faults: ranked.sorted { $0.rank < $1.rank }.map(\.fault) + witnessed)
    return failing
  }

  /// - Parameter isComplete: whether all machines have reported.
  private static func addUploads(
    to bucket: String, by records: [MachineRecord], isComplete: Bool, to verdict: inout Verdict
  ) {
    // A machine of release 0.4 doesn't say where its snapshots go.
    let mayUpload: Bool = records.contains { $0.uploadsBackups ?? $0.processes.contains { $0.name == "snapshots" } }
    guard !mayUpload, records.contains(where: { $0.uploadsBackups == false }) else { return }
    let cause: String =
      "Backups went to \(bucket), but no machine that reports has a bucket. Add the --etcd-s3 flags to 'martlet up' "
      + "on a control-plane machine. To give the bucket up, run 'kubectl delete configmap -n kube-system "
      + "\(MachineRecord.bucketMapName)'"
    verdict.add(faults: [ClusterFault(headline: "No machine uploads backups", cause: cause, isUnknown: !isComplete)])
  }

  private static func addVirtualIP(of entries: [Entry], to verdict: inout Verdict) {
    guard let address = entries.compactMap(\.record.virtualIP).first else { return }
    let claims: [Entry] = entries.filter { $0.holdingSince != nil && $0.record.virtualIP == address }
    // A machine that has lost power can't withdraw its claim, so only a claim that was repeated after the newest
    // counts.
    let newest: Duration = claims.compactMap(\.holdingSince).max() ?? .zero
    let holders: [Entry] = claims.filter { $0.received >= newest }
    verdict.note("virtualIP", ["address": Value(address), "holders": Value(holders.map(\.record.name))])
    let rivals: [String] = holders.filter { $0.received - newest >= Limits.handover }.map(\.record.name)
    guard rivals.count > 1 else { return }
    let cause: String =
      "\(rivals.joined(separator: ", ")) all hold \(address), so they don't hear each other's keepalived. Their "
      + "firewalls must admit VRRP, IP protocol 112: 'martlet doctor firewall' there prints the commands."
    verdict.add(faults: [ClusterFault(headline: "The virtual IP is on \(rivals.count) machines", cause: cause)])
  }
}
