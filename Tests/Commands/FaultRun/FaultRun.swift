import Foundation
import Primitives

/// One run: a cluster, clients, faults, and in the end the checks.
struct FaultRun {
  private let options: FaultRunOptions
  private let recorder = Recorder()
  private let random: RandomSource

  init(_ options: FaultRunOptions) throws {
    self.options = options
    random = RandomSource(seed: options.seed)
  }

  /// - Returns: whether everything was as promised; what wasn't was printed.
  func run() async -> Bool {
    report(
      "seed \(options.seed): \(options.members) members, \(options.clients) clients, \(Int(options.seconds)) s")
    do {
      try await measure()
      return true
    } catch {
      report("FAILED (seed \(options.seed)): \(error)")
      for (reason, count) in recorder.reasons.sorted(by: { $0.value > $1.value }).prefix(12) {
        report("  \(count) calls failed with \(reason)")
      }
      return false
    }
  }

  private func measure() async throws {
    var random = random
    var load = RecordedLoad(
      on: .own(members: options.members), clients: options.clients, rate: options.rate, recorder: recorder,
      random: &random)
    let injector = Handed(try FaultInjector(options, recorder: recorder, random: random.split()))
    try await onThread { try injector.value.begin() }
    load.start()
    // Whatever happens, clients and watchers come to their end before this returns.
    let faults = await Result.of {
      try await onThread {
        try injector.value.makeFaults()
        try injector.value.heal()
      }
    }
    await load.stopClients()
    let final = await Result.of { try await onThread { try EndOfRun(injector.value).settle() } }
    let watched = await Result.of { try await load.stopWatchers(at: (try? final.get()) ?? 0) }
    try faults.get()
    let revision = try final.get()
    try watched.get()
    let checked = try RunChecks(recorder).check(finalRevision: revision)
    summarise(injector.value, checked)
  }

  private func summarise(_ injector: FaultInjector, _ checked: RunChecks.Summary) {
    report(checked.description(of: recorder.counts))
    let made = injector.made.sorted { $0.key.rawValue < $1.key.rawValue }
    report("faults: " + made.map { "\($0.key.rawValue) \($0.value)" }.joined(separator: ", "))
    report("repairs: \(injector.repairs)")
    report(String(format: "slowest recovery: %.1f s; checks took %.1f s", injector.slowestRecovery, checked.seconds))
    for (fault, reason) in injector.skipped.sorted(by: { $0.key.rawValue < $1.key.rawValue }) {
      report("skipped: \(fault.rawValue): \(reason)")
    }
    if !injector.cluster.network.hasNetem {
      report("skipped: delays by netem, which this kernel hasn't; slow links were narrow ones")
    }
    if !injector.cluster.hasClockOffsets { report("skipped: clock offsets: no time namespaces here") }
  }
}

/// Runs something that blocks on a thread of its own.
func onThread<Value: Sendable>(_ body: @escaping @Sendable () throws -> Value) async throws -> Value {
  try await withCheckedThrowingContinuation { continuation in
    Thread.detachNewThread { continuation.resume(with: Result { try body() }) }
  }
}

/// Goes from thread to thread: each ends before the next begins.
private final class Handed<Value>: @unchecked Sendable {
  let value: Value
  init(_ value: Value) { self.value = value }
}

extension Result where Failure == any Error {
  fileprivate static func of(_ body: () async throws -> Success) async -> Self {
    do { return .success(try await body()) } catch { return .failure(error) }
  }
}
