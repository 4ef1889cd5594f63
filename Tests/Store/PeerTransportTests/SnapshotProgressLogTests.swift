import Logging
import NIOCore
import Primitives
import Synchronization
import Testing

@testable import PeerTransport
@testable import Replica

/// Keeps the messages of a log, each with the value of one key.
final class RecordedLog: Sendable {
  private struct Handler: LogHandler {
    let owner: RecordedLog
    var metadata: Logger.Metadata = [:]
    var logLevel: Logger.Level = .info

    subscript(metadataKey key: String) -> Logger.Metadata.Value? {
      get { metadata[key] }
      set { metadata[key] = newValue }
    }

    func log(event: LogEvent) {
      owner.recorded.withLock { $0.append("\(event.message): \(event.metadata?[owner.key] ?? "")") }
    }
  }

  private let key: String
  private let recorded: Mutex<[String]> = Mutex([])

  init(key: String) { self.key = key }

  var logger: Logger { Logger(label: "test") { _ in Handler(owner: self) } }
  var lines: [String] { recorded.withLock { $0 } }
}

@Suite struct SnapshotProgressLogTests {
  @Test("A transfer is logged at its start, every five seconds, and once at its end")
  func lines() {
    let log = RecordedLog(key: "bytes")
    let progress = SnapshotProgressLog(.sending, log: log.logger)
    // A chunk of 10 bytes each second; the last one is repeated.
    for (second, offset) in (Array(0..<12) + [11]).enumerated() {
      let chunk = SnapshotChunk(
        term: Term(2), index: LogIndex(9), snapshotTerm: Term(2), offset: UInt64(offset) * 10, fileBytes: 120,
        fileChecksum: 0, bytes: [UInt8](repeating: 0, count: 10))
      progress.note(chunk, peer: NodeID(2), at: .uptimeNanoseconds(0) + .seconds(Int64(second)))
    }
    let underWay = [10, 60, 110].map { "sending database snapshot: \($0)" }
    #expect(log.lines == underWay + ["sent database snapshot: 120"])
  }
}
