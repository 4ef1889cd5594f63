import EtcdProto
import Foundation
import Primitives
import Verification

/// Clients and checks for an empty cluster that another program runs, until standard input ends.
struct ObservedRun {
  let target: RecordedCluster
  let clients: Int
  let rate: Int
  let seed: UInt64
  let recorder = Recorder()

  func run() async throws {
    var random = RandomSource(seed: seed)
    var load = RecordedLoad(on: target, clients: clients, rate: rate, recorder: recorder, random: &random)
    load.start()
    _ = try await onThread { try FileHandle.standardInput.readToEnd() }
    await load.stopClients()
    let revision = try await readWhenLeasesHaveEnded()
    try await load.stopWatchers(at: revision)
    let checked = try RunChecks(recorder).check(finalRevision: revision)
    report(checked.description(of: recorder.counts))
    let writes = recorder.history.calls.compactMap { call -> UInt64? in
      if case .put = call.request, case .answered = call.outcome { call.end } else { nil }
    }.sorted()
    report("longest time without a write: \((zip(writes.dropFirst(), writes).map(-).max() ?? 0) / 1_000_000) ms")
  }

  /// Reads all keys until no leased key is left. The last response is recorded and checked like all the others.
  private func readWhenLeasesHaveEnded() async throws -> Int64 {
    var connections = MemberConnections(target)
    let request = ModelRequest.range(ModelRange([0], end: [0]))
    for _ in 0..<60 {
      let call = recorder.begin(request, client: -2)
      let answer: Etcdserverpb_RangeResponse = try await connections.call("KV/Range", request.range, to: 0)
      recorder.finish(call, .answered(ModelResponse(answer), revision: answer.header.revision))
      if !answer.kvs.contains(where: { $0.key.starts(with: "lease/".utf8) }) { return answer.header.revision }
      try await Task.sleep(for: .milliseconds(300))
    }
    throw FaultRunFailure("leases outlive their time, though nobody renews them")
  }
}
