import Glibc
import HTTP1Client
import KubeAPI

/// What a watch tells.
public enum WatchEvent: Sendable {
  case added(Value)
  case modified(Value)
  case deleted(Value)
  /// Nothing changed up to this resource version.
  case bookmark(resourceVersion: String)
}

/// The events of one watch request, in order. Can be iterated once.
public struct WatchStream: AsyncSequence, Sendable {
  public typealias Element = WatchEvent
  private let body: ResponseBody

  private let cache: SubtreeCache?

  init(_ body: ResponseBody, cache: SubtreeCache? = nil) {
    self.body = body
    self.cache = cache
  }

  public struct AsyncIterator: AsyncIteratorProtocol {
    var pieces: ResponseBody.AsyncIterator
    private var buffer: [UInt8] = []
    /// Where the line begins that comes next, and how far its end was looked for.
    private var start = 0
    private var searched = 0

    private let cache: SubtreeCache?

    init(_ body: ResponseBody, cache: SubtreeCache?) {
      pieces = body.makeAsyncIterator()
      self.cache = cache
    }

    /// - Throws: `StatusError` where the server ends the watch with one (`410 Expired`, say).
    public mutating func next() async throws -> WatchEvent? {
      while true {
        if let newline = endOfLine() {
          let line = start..<newline
          start = newline + 1
          searched = start
          if line.isEmpty { continue }
          let value = try buffer.withUnsafeBytes {
            try Value(json: UnsafeRawBufferPointer(rebasing: $0[line]), withoutManagers: .watchEvent, cache: cache)
          }
          if let event = try Self.event(value) { return event }
          continue
        }
        // What was read goes at once, not line by line: a burst of events is a long buffer.
        if start > 0 { buffer = Array(buffer[start...]) }
        start = 0
        searched = buffer.count
        guard buffer.count <= APIClient.Limits.watchLineBytes else {
          throw HTTPClientError(.tooLarge, "a watch event is too long")
        }
        guard let piece = try await pieces.next() else { return nil }
        if buffer.isEmpty { buffer = piece } else { buffer += piece }
      }
    }

    private func endOfLine() -> Int? {
      buffer.withUnsafeBytes { bytes in
        guard let first = bytes.baseAddress, let found = memchr(first + searched, 0x0A, bytes.count - searched) else {
          return nil
        }
        return UnsafeRawPointer(found) - first
      }
    }

    private static func event(_ line: Value) throws -> WatchEvent? {
      let object = line["object"]
      switch line["type"].string {
      case "ADDED": return .added(object)
      case "MODIFIED": return .modified(object)
      case "DELETED": return .deleted(object)
      case "BOOKMARK":
        return .bookmark(resourceVersion: object["metadata"]["resourceVersion"].string ?? "")
      case "ERROR":
        throw StatusError(status: object, code: object["code"].int ?? 500)
      default:
        return nil
      }
    }
  }

  public func makeAsyncIterator() -> AsyncIterator { AsyncIterator(body, cache: cache) }
}
