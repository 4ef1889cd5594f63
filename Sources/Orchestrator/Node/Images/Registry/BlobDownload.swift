import HTTP1Client
import Synchronization

/// Fetches what a blob still lacks from one endpoint, and asks for the rest again whenever the connection breaks.
///
/// Source: RFC 9110, section 14, "Range Requests".
struct BlobDownload {
  enum Limits {
    /// The maximum consecutive attempts without progress. Then the next endpoint is tried, or the pod's back-off
    /// begins.
    static let fruitlessTries = 3
    /// The pause after the first attempt without progress. It grows with each further one.
    static let pause = Duration.milliseconds(200)
  }

  let client: RegistryClient
  let blob: IncomingBlob

  func run() async throws {
    var furthest = blob.count
    var fruitless = 0
    var hasStartedOver = false
    var isInterrupted = false
    while true {
      let before = blob.count
      do {
        if blob.count < blob.size { try await fetchRest() }
        if blob.count == blob.size { return try await ImageStore.onThread { [blob] in try blob.finish() } }
        isInterrupted = true
      } catch let error as ImageError where error.code == .corrupt && before > 0 && !hasStartedOver {
        // The fault may lie in the earlier part: another server sent it, or the power failed before it was on the disk.
        hasStartedOver = true
        furthest = 0
        continue
      } catch is ConnectionFailure where isInterrupted {
        // The server may be restarting.
      }
      fruitless = blob.count > furthest ? 0 : fruitless + 1
      furthest = max(furthest, blob.count)
      guard fruitless < Limits.fruitlessTries else {
        throw ImageError(
          .unavailable,
          """
          the download of blob \(blob.digest) was interrupted after \(blob.count) of \(blob.size) bytes; check the \
          server and the network; the next attempt resumes the download
          """)
      }
      try await Task.sleep(for: Limits.pause * fruitless)
    }
  }

  /// Sends one request for the missing bytes. Returns when the response body ends, is interrupted or stalls.
  private func fetchRest() async throws {
    var headers: [(name: String, value: String)] = [("accept", "*/*")]
    if blob.count > 0 { headers.append(("range", "bytes=\(blob.count)-")) }
    let answer = try await client.get("blobs/\(blob.digest)", headers)
    switch answer.response.status {
    case 206 where answer.response.header("content-range")?.hasPrefix("bytes \(blob.count)-") == true:
      try await receive(answer.response.body)
    case 200:
      // The server doesn't support range requests.
      try await ImageStore.onThread { [blob] in try blob.restart() }
      try await receive(answer.response.body)
    case 206 where blob.count > 0, 416 where blob.count > 0:
      try await ImageStore.onThread { [blob] in try blob.restart() }
      try await fetchRest()
    default: throw await client.refusal(answer, of: "blob \(blob.digest)")
    }
  }

  private final class Progress: Sendable {
    let pieces = Atomic<Int>(0)
  }

  private func receive(_ body: ResponseBody) async throws {
    let progress = Progress()
    try await withThrowingTaskGroup(of: Void.self) { [blob] group in
      group.addTask {
        do {
          for try await piece in body {
            progress.pieces.add(1, ordering: .relaxed)
            try await ImageStore.onThread { try blob.append(piece) }
          }
        } catch is HTTPClientError {
          // The caller sees that bytes are missing.
        }
      }
      group.addTask {
        var last = 0
        while true {
          try await Task.sleep(for: RegistryClient.Limits.patience)
          let now = progress.pieces.load(ordering: .relaxed)
          if now == last { return }
          last = now
        }
      }
      try await group.next()
      group.cancelAll()
    }
  }
}
