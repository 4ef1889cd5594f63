import EtcdWire
import Primitives

/// The requests of a kube-apiserver whose cluster starts and deletes pods, for one connection.
///
/// Each concurrent request slot is a worker that takes one pod after another through `life`. The first connection also
/// lists and compacts. `Benchmarks/README.md` has the recording that the mix and the sizes come from.
struct KubernetesMix {
  struct Plan: Sendable {
    /// What all keys begin with.
    var prefix: String
    var compacts: Bool

    func prefix(of resource: Resource) -> String { "\(prefix)\(resource)/" }
    /// kube-apiserver doesn't cache events.
    var watched: [[UInt8]] { [.pods, .nodes, .leases].map { Array(prefix(of: $0).utf8) } }
    /// The keys of the pods that exist during the whole run.
    var standingKeys: KeySpace {
      KeySpace(keySize: prefix(of: .pods).utf8.count + KeySpace.maximumDigits, filler: prefix(of: .pods))
    }
  }

  enum Resource: Int { case pods, nodes, leases, events }

  enum Step {
    /// Creates or updates.
    case write(Resource)
    case get
    case delete
    /// The second deletion of a pod, which kube-apiserver decides on an outdated cache.
    case staleDelete
    case grant
    case list(from: [UInt8], revision: Int64)
    case compact(Int64)
  }

  struct Worker {
    let id: UInt64 = .random(in: .min ... .max)
    /// Steps of `life` taken so far, over all pods.
    var position: Int = 0
    /// The step under way, and the next page of a list.
    var step: Step = .get
    var nextPage: Step?
    /// The mod revisions of its objects, by `Resource`; zero where there is none.
    var revisions: [Int64] = [0, 0, 0, 0]
    var lease: (id: Int64, usableUntil: UInt64) = (0, 0)
  }

  static let standingPods: UInt64 = 2_000
  private static let life: [Step] = [
    .write(.pods), .write(.pods), .write(.events), .write(.pods), .write(.leases), .get, .write(.pods), .write(.nodes),
    .get, .write(.pods), .get, .delete, .staleDelete,
  ]
  /// Bytes of a value by `Resource`, unless the run's values are shorter.
  private static let sizes: [Int] = [.max, 1_300, 310, 580]
  private static let pageSize: Int64 = 500
  private static let revisionsPerList: Int64 = 5_000
  private static let revisionsPerCompaction: Int64 = 20_000
  /// Like kube-apiserver, a worker attaches a minute's events to one lease. The lease expires sooner than
  /// kube-apiserver's, which lasts an hour.
  private static let leaseReuseSeconds: UInt64 = 60

  private let plan: Plan
  private let isFirst: Bool
  /// The newest revision seen, and what it was at the last list and the last compaction.
  private var revision: Int64 = 0
  private var listedAt: Int64 = 0
  private var compactedAt: Int64 = 0

  init(_ plan: Plan, isFirst: Bool) {
    self.plan = plan
    self.isFirst = isFirst
  }

  // MARK: Requests

  /// The worker's next request.
  mutating func request(of worker: inout Worker, value: [UInt8]) -> (kind: Workload.Kind, message: [UInt8]) {
    worker.step = nextStep(of: &worker)
    switch worker.step {
    case .write(let resource):
      var value: [UInt8] = Array(value.prefix(Self.sizes[resource.rawValue]))
      ValueSource.vary(&value, seed: worker.id &+ UInt64(worker.position))
      let lease: Int64 = resource == .events ? worker.lease.id : 0
      return (.update, Self.swap(key(resource, worker), at: worker.revisions[resource.rawValue], value, lease: lease))
    case .delete: return (.update, Self.swap(key(.pods, worker), at: worker.revisions[Resource.pods.rawValue], nil))
    case .staleDelete: return (.update, Self.swap(key(.pods, worker), at: 1, nil))
    case .get: return (.get, Self.range(from: key(.pods, worker), to: [], revision: 0))
    case .list(let start, let revision):
      // "0" follows "/".
      return (.get, Self.range(from: start, to: Array("\(plan.prefix)pods0".utf8), revision: revision))
    case .grant:
      var request = LeaseGrantRequest()
      request.timeToLive = Int64(2 * Self.leaseReuseSeconds)
      return (.grant, request.encoded())
    case .compact(let revision):
      var request = CompactionRequest()
      request.revision = revision
      return (.compact, request.encoded())
    }
  }

  private mutating func nextStep(of worker: inout Worker) -> Step {
    if let page = worker.nextPage.take() { return page }
    if isFirst, revision >= listedAt + Self.revisionsPerList {
      listedAt = revision
      return .list(from: Array(plan.prefix(of: .pods).utf8), revision: 0)
    }
    if isFirst, plan.compacts, revision >= compactedAt + Self.revisionsPerCompaction {
      return .compact(exchange(&compactedAt, with: revision))
    }
    let step: Step = Self.life[worker.position % Self.life.count]
    if case .write(.events) = step, monotonicNanoseconds() > worker.lease.usableUntil { return .grant }
    return step
  }

  private func key(_ resource: Resource, _ worker: Worker) -> [UInt8] {
    let number: Int = resource == .pods || resource == .events ? worker.position / Self.life.count : 0
    return Array("\(plan.prefix(of: resource))default/web-\(String(worker.id, radix: 36))-\(number)".utf8)
  }

  /// If the key is at `revision`, puts the value, or deletes the key for nil; else reads the key.
  private static func swap(_ key: [UInt8], at revision: Int64, _ value: [UInt8]?, lease: Int64 = 0) -> [UInt8] {
    var message: [UInt8] = []
    key.withUnsafeBytes { key in
      (value ?? []).withUnsafeBytes { bytes in
        var (put, deletion) = (PutRequest(), DeleteRangeRequest())
        (put.key, put.value, put.lease, deletion.key) = (key, bytes, lease, key)
        let change = RequestOp(value == nil ? .deleteRange(deletion) : .put(put))
        RequestTemplates.appendSwap(of: key, at: revision, change, to: &message)
      }
    }
    return message
  }

  private static func range(from start: [UInt8], to end: [UInt8], revision: Int64) -> [UInt8] {
    start.withUnsafeBytes { start in
      end.withUnsafeBytes { end in
        var request = RangeRequest()
        (request.key, request.rangeEnd, request.revision) = (start, end, revision)
        request.limit = end.isEmpty ? 1 : pageSize
        return request.encoded()
      }
    }
  }

  // MARK: Responses

  /// A request that failed has no message, and its worker repeats the step.
  mutating func received(
    _ message: UnsafeRawBufferPointer, for worker: inout Worker, recorder: inout Recorder
  ) throws(WireError) {
    switch worker.step {
    case .write(let resource): swapped(try TxnResponse(message), resource, &worker, &recorder)
    case .delete, .staleDelete: swapped(try TxnResponse(message), .pods, &worker, &recorder)
    case .get:
      if try RangeResponse(message).keyValues.first == nil { recorder.record(error: "a stored pod was not found") }
      worker.position += 1
    case .grant:
      worker.lease = (
        try LeaseGrantResponse(message).id, monotonicNanoseconds() + Self.leaseReuseSeconds * 1_000_000_000
      )
    case .list(_, let revision):
      let page = try RangeResponse(message)
      guard page.more, let last = Array(page.keyValues).last else { return }
      worker.nextPage = .list(
        from: Array(last.key) + [0], revision: revision > 0 ? revision : page.header?.revision ?? 0)
    case .compact: break
    }
  }

  private mutating func swapped(
    _ response: TxnResponse, _ resource: Resource, _ worker: inout Worker, _ recorder: inout Recorder
  ) {
    var current: Int64 = response.header?.revision ?? 0
    if revision == 0 { (listedAt, compactedAt) = (current, current) }
    revision = max(revision, current)
    worker.position += 1
    if case .range(let found)? = response.responses.first?.response {
      recorder.recordConflict()
      current = found.keyValues.first?.modRevision ?? 0
    } else if resource != .events {
      recorder.watchedWrites += 1
    }
    if resource != .events { worker.revisions[resource.rawValue] = current }
  }
}
