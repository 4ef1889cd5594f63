import Glibc
import HTTPServer
import Synchronization

/// The large events that watches are sending.
///
/// One change wakes all watchers at once, and each encodes the event. Equal events are kept once, so a watcher that waits
/// for its client holds an offset and one slice. Beyond the bound, the event that has waited the longest is dropped.
/// Its watches fail, and their clients watch again from the last whole event.
final class LargeEvents: Sendable {
  struct Limits {
    /// Up to this size a watcher keeps its own copy.
    var smallBytes: Int = 2 * ListStream.Limits.pieceBytes
    var sliceBytes: Int = 32 << 10
    var sharedBytes: Int = 64 << 20
    /// WebSocket messages are written whole, so each counts by itself.
    var messageBytes: Int = 32 << 20
  }

  private struct Event {
    let id: UInt64
    let bytes: [UInt8]
    var senders: Int = 1

    func isEqual(to other: [UInt8]) -> Bool { bytes.count == other.count && memcmp(bytes, other, bytes.count) == 0 }
  }

  private struct State {
    /// The least recently sent first.
    var events: [Event] = []
    var lastID: UInt64 = 0
  }

  let limits: Limits
  private let state: Mutex<State> = Mutex(State())
  private let messageBytes: Atomic<Int> = Atomic(0)

  init(_ limits: Limits = Limits()) { self.limits = limits }

  var sharedBytes: Int { state.withLock { $0.events.reduce(0) { $0 + $1.bytes.count } } }

  /// Sends `bytes`, and leaves the array empty.
  func send(_ bytes: inout [UInt8], asMessage: Bool, to writer: ResponseWriter) async throws {
    let count: Int = bytes.count
    guard count > limits.smallBytes else {
      try await writer.write(bytes)
      return bytes.removeAll(keepingCapacity: true)
    }
    let stalled = HTTPServerError(.readerStalled, "too many large watch events are unread")
    if asMessage {
      defer { messageBytes.subtract(count, ordering: .relaxed) }
      guard messageBytes.add(count, ordering: .relaxed).newValue <= limits.messageBytes else { throw stalled }
      return try await writer.write(exchange(&bytes, with: []))
    }
    let id: UInt64 = share(exchange(&bytes, with: []))
    defer { release(id) }
    for offset in stride(from: 0, to: count, by: limits.sliceBytes) {
      guard let slice = slice(of: id, at: offset) else { throw stalled }
      try await writer.write(slice)
    }
  }

  private func share(_ bytes: [UInt8]) -> UInt64 {
    state.withLock { state in
      if let index = state.events.lastIndex(where: { $0.isEqual(to: bytes) }) {
        state.events[index].senders += 1
        return state.events[index].id
      }
      var total: Int = state.events.reduce(bytes.count) { $0 + $1.bytes.count }
      while total > limits.sharedBytes, !state.events.isEmpty { total -= state.events.removeFirst().bytes.count }
      state.lastID += 1
      state.events.append(Event(id: state.lastID, bytes: bytes))
      return state.lastID
    }
  }

  private func slice(of id: UInt64, at offset: Int) -> [UInt8]? {
    state.withLock { state in
      guard let index = state.events.lastIndex(where: { $0.id == id }) else { return nil }
      let event: Event = state.events.remove(at: index)
      state.events.append(event)
      return Array(event.bytes[offset...].prefix(limits.sliceBytes))
    }
  }

  private func release(_ id: UInt64) {
    state.withLock { state in
      guard let index = state.events.lastIndex(where: { $0.id == id }) else { return }
      state.events[index].senders -= 1
      if state.events[index].senders == 0 { state.events.remove(at: index) }
    }
  }
}
