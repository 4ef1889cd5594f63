import Glibc
import HTTP2

/// Encoded events that wait for the watch streams of one event loop. Streams that stall at the same events share them.
final class SharedEvents {
  private struct Entry {
    weak var events: SharedBytes?
  }

  /// The total size of the shared events that are waiting to be sent.
  private(set) var bytes: Int = 0
  private let held: HeldBytes
  /// Keyed by a hash of the events' length and first bytes, which contain a key and its revision.
  private var entries: [Int: Entry] = [:]

  init(held: HeldBytes) { self.held = held }

  /// The one copy of `events`, which must not be empty.
  func share(_ events: UnsafeRawBufferPointer) -> SharedBytes {
    let count = events.count
    var hasher = Hasher()
    hasher.combine(count)
    hasher.combine(bytes: UnsafeRawBufferPointer(rebasing: events.prefix(512)))
    let key = hasher.finalize()
    if let known = entries[key]?.events, known.bytes.count == count, let start = events.baseAddress,
      memcmp(known.bytes, start, count) == 0
    {
      return known
    }
    account(count)
    let shared = SharedBytes(Array(events)) { [self] in
      account(-count)
      if entries[key]?.events == nil { entries[key] = nil }
    }
    entries[key] = Entry(events: shared)
    return shared
  }

  private func account(_ difference: Int) {
    bytes += difference
    _ = held.change(by: difference)
  }
}
