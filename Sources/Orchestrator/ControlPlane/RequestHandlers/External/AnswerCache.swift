import Crypto
import HostEnvironment
import Synchronization

/// A cache of responses that expire. It keeps only the SHA-256 of each request, since requests may contain tokens and
/// be of any size.
final class AnswerCache<Answer: Sendable>: Sendable {
  private static var capacity: Int { 8_192 }

  private let entries: Mutex<[SHA256Digest: (answer: Answer, end: MonotonicTime)]> = Mutex([:])

  func answer(to question: [UInt8]) -> Answer? {
    let key = SHA256.hash(data: question)
    return entries.withLock { $0[key] }.flatMap { .now < $0.end ? $0.answer : nil }
  }

  func remember(_ answer: Answer, to question: [UInt8], for life: Duration) {
    guard life > .zero else { return }
    let (key, now) = (SHA256.hash(data: question), MonotonicTime.now)
    entries.withLock { entries in
      if entries.count >= Self.capacity {
        // Evict at least half of the entries, so that sweeps are rare.
        let kept = entries.filter { now < $0.value.end }.prefix(Self.capacity / 2)
        entries = Dictionary(uniqueKeysWithValues: kept.map { ($0.key, $0.value) })
      }
      entries[key] = (answer, now + life)
    }
  }
}
