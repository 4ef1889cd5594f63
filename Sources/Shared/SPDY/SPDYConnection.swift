import HTTPServer
import Synchronization

/// SPDY over a byte stream: one reader, any number of writers.
public final class SPDYConnection: Sendable {
  private let stream: ByteStream
  private let reader = Mutex(SPDYReader())
  private let writer = Mutex(SPDYWriter())
  private let putBack = Mutex<SPDYEvent?>(nil)

  public init(_ stream: ByteStream) { self.stream = stream }

  /// The next event; nil at the end of the stream. Pings are answered here and not returned.
  public func next() async throws -> SPDYEvent? {
    let back = putBack.withLock { event in
      defer { event = nil }
      return event
    }
    if let back { return back }
    while true {
      let event = try reader.withLock { (reader) throws(SPDYError) in try reader.next() }
      switch event {
      case .ping(let id)?: try await send(SPDYWriter.ping(id))
      case let event?: return event
      case nil:
        guard let bytes = try await stream.read() else { return nil }
        reader.withLock { $0.add(bytes) }
      }
    }
  }

  /// Puts an event back, so that `next` returns it again.
  public func unread(_ event: SPDYEvent) { putBack.withLock { $0 = event } }

  public func open(_ id: UInt32, _ headers: [SPDYHeader]) async throws {
    try await send(writer.withLock { $0.open(id, headers) })
  }

  public func reply(to id: UInt32) async throws {
    try await send(writer.withLock { $0.reply(to: id) })
  }

  public func send(_ frame: [UInt8]) async throws { try await stream.write(frame) }
  public func close() { stream.close() }
  public func closeAfterDelivery() { stream.closeAfterDelivery() }

  /// Sends any number of bytes on a stream. One frame holds less than a WebSocket's message may.
  public func send(_ bytes: [UInt8], on id: UInt32) async throws {
    let frameBytes: Int = 64 << 10
    for start in stride(from: 0, to: bytes.count, by: frameBytes) {
      try await send(SPDYWriter.data(id, Array(bytes[start...].prefix(frameBytes))))
    }
  }
}
