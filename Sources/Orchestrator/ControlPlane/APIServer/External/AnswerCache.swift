import Crypto
import HostEnvironment
import Synchronization

/// Remembers answers for a while. Questions are kept as their SHA-256: they may hold tokens, and be of any size.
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
        // At least half go, so that sweeps are rare.
        let kept = entries.filter { now < $0.value.end }.prefix(Self.capacity / 2)
        entries = Dictionary(uniqueKeysWithValues: kept.map { ($0.key, $0.value) })
      }
      entries[key] = (answer, now + life)
    }
  }
}
