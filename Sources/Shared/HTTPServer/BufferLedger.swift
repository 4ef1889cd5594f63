import NIOCore
import NIOSSL
import Synchronization

/// What the HTTP/1.1 connections of a listener buffer for their clients: unfinished requests and unread responses.
///
/// Beyond the bound, the connections that have buffered for the longest time are closed. So stalled clients can neither
/// exhaust the memory nor lock others out.
final class BufferLedger: Sendable {
  private struct Entry {
    let channel: any Channel
    /// Lower for connections that began to buffer earlier.
    let order: UInt64
    var bytes: Int
  }

  private struct State {
    var entries: [ObjectIdentifier: Entry] = [:]
    var totalBytes: Int = 0
    var nextOrder: UInt64 = 0
  }

  private let bound: Int
  private let state: Mutex<State> = Mutex(State())

  init(bound: Int) { self.bound = bound }

  /// Records how much a connection buffers now.
  func set(_ bytes: Int, for channel: any Channel) {
    let evicted: [any Channel] = state.withLock { state in
      let id = ObjectIdentifier(channel)
      let known: Entry? = state.entries[id]
      state.nextOrder += 1
      state.totalBytes += bytes - (known?.bytes ?? 0)
      state.entries[id] =
        bytes == 0 ? nil : Entry(channel: channel, order: known?.order ?? state.nextOrder, bytes: bytes)
      var evicted: [any Channel] = []
      while state.totalBytes > bound, state.entries.count > 1,
        let (id, entry) = state.entries.min(by: { $0.value.order < $1.value.order })
      {
        state.entries[id] = nil
        state.totalBytes -= entry.bytes
        evicted.append(entry.channel)
      }
      return evicted
    }
    for channel in evicted {
      // Bypass the TLS handler, whose closing alert would wait behind the unread bytes and keep them in memory.
      channel.eventLoop.execute {
        let tls = try? channel.pipeline.syncOperations.context(handlerType: NIOSSLServerHandler.self)
        if let tls { tls.close(promise: nil) } else { channel.close(promise: nil) }
      }
    }
  }
}
