import Primitives

@testable import SPDY

/// The events of exec, attach and port-forward don't depend on how the bytes are cut, stay within their bounds, and read
/// the same when written again.
enum SPDYFuzzer: Fuzzer {
  private struct Connection: Equatable {
    var events: [SPDYEvent] = []
    var failure: SPDYError?
  }

  static func run(_ bytes: [UInt8]) -> Bool {
    let whole = read([bytes])
    invariant(whole == read(bytes.pieces(of: bytes.pieceSize)), "the same frames, cut differently, read differently")
    for case .opened(_, let headers, _) in whole.events {
      let size = headers.reduce(4) { $0 + 8 + $1.name.utf8.count + $1.value.utf8.count }
      // A byte that isn't UTF-8 becomes three, and the block may then be too large to be read again.
      invariant(size <= 3 * SPDYReader.Limits.headerBytes, "a header block of \(size) bytes")
      if size >= SPDYReader.Limits.headerBytes { return true }
    }
    invariant(read([written(whole.events)]) == Connection(events: whole.events), "events change when written again")
    return whole.failure == nil && !whole.events.isEmpty
  }

  private static func read(_ pieces: [[UInt8]]) -> Connection {
    var connection = Connection()
    var reader = SPDYReader()
    do throws(SPDYError) {
      for piece in pieces {
        reader.add(piece)
        while let event = try reader.next() { connection.events.append(event) }
      }
    } catch {
      connection.failure = error
    }
    return connection
  }

  private static func written(_ events: [SPDYEvent]) -> [UInt8] {
    var writer = SPDYWriter()
    var bytes: [UInt8] = []
    for event in events {
      switch event {
      case .opened(let stream, let headers, let isLast): bytes += writer.open(stream, headers, isLast: isLast)
      case .accepted(let stream): bytes += writer.reply(to: stream)
      case .data(let stream, let data, let isLast): bytes += SPDYWriter.data(stream, data, isLast: isLast)
      case .reset(let stream): bytes += SPDYWriter.reset(stream)
      case .ping(let id): bytes += SPDYWriter.ping(id)
      case .goAway: bytes += SPDYWriter.goAway()
      }
    }
    return bytes
  }

  static let seeds: [[UInt8]] = {
    let headers = [SPDYHeader(name: "streamtype", value: "data"), SPDYHeader(name: "port", value: "8080")]
    // A header block that zlib only stores, so that mutations reach its counts and lengths.
    let block: [UInt8] = Array("\0\0\0\u{1}\0\0\0\u{4}port\0\0\0\u{2}80".utf8)
    let stored: [UInt8] = [0x78, 1, 0, UInt8(block.count), 0, ~UInt8(block.count), 0xFF] + block
    let open: [UInt8] = [0x80, 3, 0, 1, 0, 0, 0, UInt8(10 + stored.count), 0, 0, 0, 1, 0, 0, 0, 0, 0, 0]
    let settings: [UInt8] = [0x80, 3, 0, 4, 0, 0, 0, 4, 0, 0, 0, 0]
    return [
      written([
        .opened(stream: 1, headers: headers, isLast: false), .accepted(stream: 2),
        .opened(stream: 3, headers: headers, isLast: true),
      ]),
      written([.data(stream: 1, Array("input".utf8), isLast: true), .ping(7), .reset(stream: 1), .goAway]),
      settings + open + stored,
    ]
  }()
}
