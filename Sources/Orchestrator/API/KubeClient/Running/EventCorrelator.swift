import HostEnvironment
import KubeAPI

/// Decides what becomes of an event: a new object, a higher count of one that there is, or nothing.
///
/// The rules are those of Kubernetes' own clients, so that an object that fails a thousand times is told of without a
/// thousand writes:
///
/// - The same thing said again raises the first event's count.
/// - More than `similarEvents` events of one object that differ in their message alone are told as one,
///   `(combined from similar events): …`, while they keep coming.
/// - One source may write `burst` events of each type about one object, and one more each `refill`. So Normal events
///   never crowd out Warnings. A repetition that is dropped still shows in the next count.
///
/// Source: Kubernetes, client-go's package `tools/record`, "EventCorrelator".
struct EventCorrelator: Sendable {
  enum Limits {
    static let burst = 25.0
    static let refill = Duration.seconds(300)
    static let similarEvents = 10
    static let similarInterval = Duration.seconds(600)
    /// Objects and events remembered; the older half is forgotten when there are more.
    static let remembered = 4_096
    /// How long the API keeps an event after its last write, by default.
    static let eventLifetime: Duration = .seconds(3_600)
    /// Between two searches for entries that no longer matter.
    static let expiryInterval: Duration = .seconds(60)
  }

  /// What tells events apart.
  struct Subject: Hashable, Sendable {
    var component: String
    var uid: String
    var field: String
    var kind: String
    var reason: String
    var message: String
  }

  enum Outcome: Equatable, Sendable {
    case create(message: String)
    case raise(name: String, count: Int, message: String)
    case drop
  }

  private struct Written: Sendable {
    var name: String
    var count: Int
    var at: MonotonicTime?
  }
  /// Everything but the message, or only the source, the object and the type.
  private struct Group: Hashable, Sendable {
    var component: String
    var uid: String
    var field = ""
    var kind = ""
    var reason = ""
  }
  private struct Similar: Sendable {
    var messages: Set<String> = []
    var last: MonotonicTime
  }
  private struct Bucket: Sendable {
    var tokens: Double
    var at: MonotonicTime
  }

  private var written = Remembered<Subject, Written>()
  private var similar = Remembered<Group, Similar>()
  private var buckets = Remembered<Group, Bucket>()
  /// The time in the last name, in nanoseconds since 1970.
  private var lastNamed: Int64 = 0
  private var lastExpiry: MonotonicTime?

  var rememberedCount: Int { written.count + similar.count + buckets.count }

  /// The name of an event of this moment about an object. Lists are in the order of names, so the time in them puts one
  /// object's events in the order in which they came; `kubectl` itself looks at whole seconds alone.
  mutating func name(of object: String, at moment: Timestamp) -> String {
    let time = moment.secondsSinceEpoch &* 1_000_000_000 &+ Int64(moment.nanoseconds)
    lastNamed = max(time, lastNamed + 1)
    return "\(object.prefix(200)).\(String(lastNamed, radix: 16))"
  }

  /// What to do about an event, and the subject under which `note` is told how it was written.
  mutating func judge(
    _ subject: Subject, now: MonotonicTime
  ) -> (outcome: Outcome, as: Subject) {
    expire(now)
    let told = aggregate(subject, now)
    guard takeToken(subject, now) else {
      written[told]?.count += 1
      return (.drop, told)
    }
    let message =
      told == subject ? subject.message : "(combined from similar events): \(subject.message)"
    guard let known = written[told] else { return (.create(message: message), told) }
    return (.raise(name: known.name, count: known.count + 1, message: message), told)
  }

  /// An event is in the API, with this count.
  mutating func note(_ subject: Subject, name: String, count: Int) {
    written[subject] = Written(name: name, count: count, at: lastExpiry)
  }

  /// An event is gone from the API.
  mutating func forget(_ subject: Subject) { written[subject] = nil }

  /// Drops what can change no outcome any more. Most objects have a few events, and are then quiet or gone.
  private mutating func expire(_ now: MonotonicTime) {
    if let lastExpiry, now - lastExpiry < Limits.expiryInterval { return }
    lastExpiry = now
    written.removeAll { now - ($0.at ?? now) > Limits.eventLifetime + Limits.expiryInterval }
    similar.removeAll { now - $0.last > Limits.similarInterval }
    buckets.removeAll { $0.tokens + (now - $0.at) / Limits.refill >= Limits.burst }
  }

  /// The subject itself, or that of all that are like it. What it says then changes from time to time.
  private mutating func aggregate(_ subject: Subject, _ now: MonotonicTime) -> Subject {
    let group = Group(
      component: subject.component, uid: subject.uid, field: subject.field, kind: subject.kind,
      reason: subject.reason)
    var known = similar[group] ?? Similar(last: now)
    if now - known.last > Limits.similarInterval { known.messages = [] }
    known.last = now
    known.messages.insert(subject.message)
    defer { similar[group] = known }
    guard known.messages.count >= Limits.similarEvents else { return subject }
    // Bounded: which ones there were no longer matters.
    known.messages.remove(subject.message)
    var combined = subject
    combined.message = ""
    return combined
  }

  private mutating func takeToken(_ subject: Subject, _ now: MonotonicTime) -> Bool {
    let group = Group(component: subject.component, uid: subject.uid, kind: subject.kind)
    var bucket = buckets[group] ?? Bucket(tokens: Limits.burst, at: now)
    bucket.tokens = min(Limits.burst, bucket.tokens + (now - bucket.at) / Limits.refill)
    bucket.at = now
    defer { buckets[group] = bucket }
    guard bucket.tokens >= 1 else { return false }
    bucket.tokens -= 1
    return true
  }
}

/// A dictionary that forgets its older half when it has grown too large.
private struct Remembered<Key: Hashable & Sendable, Item: Sendable>: Sendable {
  private var items: [Key: Item] = [:]
  private var order: [Key] = []

  var count: Int { items.count }

  mutating func removeAll(where isExpired: (Item) -> Bool) {
    items = items.filter { !isExpired($0.value) }
    order = order.filter { items[$0] != nil }
  }

  subscript(key: Key) -> Item? {
    get { items[key] }
    set {
      guard let newValue else {
        items[key] = nil
        return
      }
      if items.updateValue(newValue, forKey: key) == nil { order.append(key) }
      guard order.count > EventCorrelator.Limits.remembered else { return }
      let half = EventCorrelator.Limits.remembered / 2
      for old in order.prefix(half) { items[old] = nil }
      order.removeFirst(half)
    }
  }
}
