import KubeAPI
import Primitives

/// The seats and queues of one priority level. Pure: the caller keeps the time and wakes the waiters.
///
/// # The problem
/// A client that floods the server must not keep the others of its level waiting.
///
/// # The design
/// A request runs at once while a seat is free. Otherwise it waits in a queue, or is refused where the level has none.
///
/// *Shuffle sharding.* Each flow is dealt a hand of the queues, always the same, and joins the shortest of them. A flood
/// fills its own hand. Another flow is hit only if its whole hand lies within that one.
///
/// *Fair queuing.* Each queue counts the seconds for which its requests had seats. A free seat goes to the queue with
/// the lowest count. A queue that was idle begins at the level's clock, so it builds up no credit.
///
/// # Worked example
/// There is one seat. Flow A has 100 requests waiting in its 6 queues, flow B brings one. B's is the first of a seventh
/// queue, and runs after at most 6 of A's.
///
/// # What is left out
/// Every request takes one seat, a long list too. Requests that never waited count for no queue.
///
/// Source: Kubernetes, "API Priority and Fairness".
struct PriorityLevel: Sendable {
  enum Limits {
    /// Maximum waiting requests per level, even if its queues allow more. The defaults allow 6,400.
    static let waiting = 10_000
    /// Queues in a hand; dealing is quadratic.
    static let handSize = 64
  }

  struct Queuing: Sendable, Equatable {
    var queues: Int
    var handSize: Int
    var lengthLimit: Int
  }

  /// Why a request gets no seat, as the metrics name it.
  enum Refusal: String, Error, CaseIterable {
    case concurrencyLimit = "concurrency-limit"
    case queueFull = "queue-full"
    case timeOut = "time-out"
    case cancelled
  }

  struct Queue {
    /// Oldest first.
    var waiting: [UInt64] = []
    var executing = 0
    /// Seconds of service, counted on from the level's clock.
    var served = 0.0
  }

  /// What a request is taken to cost until it has ended, in seconds.
  static let estimate = 0.003

  /// Nil means unlimited. Lowering the number doesn't affect running requests. After a change, call `dispatch`.
  var seats: Int?
  /// Nil if requests are refused instead of queued. After a change, waiting requests stay in their queues.
  var queuing: Queuing?
  private(set) var executing = 0
  private(set) var waiting = 0
  /// Only the queues that have waiting or running requests.
  private(set) var queues: [Int: Queue] = [:]
  /// The service that a queue would have had with a fair share.
  private var clock = 0.0
  /// The most requests that wanted a seat at one time, since `takeDemand`.
  private var demand = 0

  /// A level without seats serves one request at a time, as in Kubernetes.
  private var hasFreeSeat: Bool { seats.map { executing < max($0, 1) } ?? true }

  /// Gives a request a seat if it needn't wait. O(1).
  mutating func takeSeat() -> Bool {
    demand = max(demand, executing + waiting + 1)
    guard waiting == 0, hasFreeSeat else { return false }
    executing += 1
    return true
  }

  /// Queues a request until `dispatch` returns it.
  ///
  /// - Parameter request: an ID greater than all earlier ones.
  /// - Returns: its queue.
  mutating func enqueue(_ request: UInt64, flow: UInt64) throws(Refusal) -> Int {
    guard let queuing else { throw .concurrencyLimit }
    func load(_ index: Int) -> (Int, Int) { (queues[index]?.waiting.count ?? 0, queues[index]?.executing ?? 0) }
    guard let index = Self.hand(of: flow, queuing).min(by: { load($0) < load($1) }),
      load(index).0 < queuing.lengthLimit, waiting < Limits.waiting
    else { throw .queueFull }
    var queue = queues.removeValue(forKey: index) ?? Queue()
    if queue.waiting.isEmpty { queue.served = max(queue.served, clock) }
    queue.waiting.append(request)
    queues[index] = queue
    waiting += 1
    return index
  }

  /// Takes out a request that waits no longer.
  mutating func withdraw(_ request: UInt64, from queue: Int) {
    guard let place = queues[queue]?.waiting.firstIndex(of: request) else { return }
    queues[queue]?.waiting.remove(at: place)
    waiting -= 1
    dropIfIdle(queue)
  }

  /// Frees a seat; call `dispatch` then.
  ///
  /// - Parameter queue: where the request waited; nil if it didn't.
  mutating func finish(from queue: Int?, after seconds: Double) {
    executing -= 1
    guard let queue else { return }
    clock += seconds / Double(max(queues.count, 1))
    queues[queue]?.served += seconds - Self.estimate
    queues[queue]?.executing -= 1
    dropIfIdle(queue)
  }

  /// Gives the free seats to requests that wait. O(queues in use) for each.
  mutating func dispatch() -> [UInt64] {
    var chosen: [UInt64] = []
    while waiting > 0, hasFreeSeat {
      var best = (served: Double.infinity, request: UInt64.max, index: 0)
      for (index, queue) in queues {
        guard let first = queue.waiting.first, (queue.served, first) < (best.served, best.request) else { continue }
        best = (queue.served, first, index)
      }
      queues[best.index]?.waiting.removeFirst()
      queues[best.index]?.executing += 1
      queues[best.index]?.served += Self.estimate
      clock = max(clock, best.served)
      waiting -= 1
      executing += 1
      chosen.append(best.request)
    }
    return chosen
  }

  /// The most requests that wanted a seat at one time since the last call.
  mutating func takeDemand() -> Int {
    defer { demand = executing + waiting }
    return demand
  }

  private mutating func dropIfIdle(_ index: Int) {
    if let queue = queues[index], queue.waiting.isEmpty, queue.executing == 0 { queues[index] = nil }
  }

  /// The queues that a flow may use, none twice.
  static func hand(of flow: UInt64, _ queuing: Queuing) -> [Int] {
    var random = RandomSource(seed: flow)
    var hand: [Int] = []
    for dealt in 0..<max(0, min(queuing.handSize, queuing.queues, Limits.handSize)) {
      // Draw an index among the queues not yet dealt.
      var card = Int(random.below(UInt64(queuing.queues - dealt)))
      for taken in hand.sorted() where taken <= card { card += 1 }
      hand.append(card)
    }
    return hand
  }
}

extension PriorityLevel.Queuing {
  /// - Returns: nil for a PriorityLevelConfiguration that doesn't queue.
  init?(_ level: Value) {
    let response = level["spec"]["limited"]["limitResponse"]
    guard response["type"] == "Queue" else { return nil }
    let given = response["queuing"]
    self.init(
      queues: given["queues"].int ?? 64, handSize: given["handSize"].int ?? 8,
      lengthLimit: given["queueLengthLimit"].int ?? 50)
  }
}
