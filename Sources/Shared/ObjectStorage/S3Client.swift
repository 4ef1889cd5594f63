import Foundation
import HTTP1Client
import NIOCore
import NIOSSL
import Primitives
import Synchronization
import TLSTrust
import TextFiles

/// Sends signed requests to a bucket's server, and retries after transient failures. It doesn't follow redirects.
final class S3Client: Sendable {
  struct Answer: Sendable {
    let head: IncomingResponse
    let body: [UInt8]
    var xml: XMLText { XMLText(raw: String(decoding: body, as: UTF8.self)) }
  }

  private let settings: Bucket.Settings
  private let credentials: S3Credentials
  private let pool: HTTPConnectionPool
  /// Seconds that the server's clock is ahead. A fresh machine whose clock was never set must be able to restore.
  private let clockOffset: Atomic<Int64> = Atomic(0)

  init(_ settings: Bucket.Settings, credentials: S3Credentials) throws {
    self.settings = settings
    self.credentials = credentials
    var tls: TLSConfiguration = .client(verifies: settings.verifiesCertificate)
    if let path = settings.caFile {
      let roots: [NIOSSLCertificate] = NIOSSLCertificate.all(inPEM: try TextFile.readPEM(path))
      guard !roots.isEmpty else { throw StartFailure("\(path) holds no certificate in PEM form") }
      tls.trustRoots = .certificates(roots)
    }
    let url: HTTPTarget = settings.url
    var connection: HTTPConnectionPool.Settings = .init(host: url.host, port: url.port, tls: url.isSecure ? tls : nil)
    connection.proxy = settings.proxy
    pool = try HTTPConnectionPool(settings: connection)
  }

  deinit { pool.close() }

  @discardableResult
  func send(_ request: S3Request) async throws -> Answer {
    for attempt in 0..<Bucket.Limits.attempts - 1 {
      do {
        return try await sendOnce(request, timeout: timeout(of: request, attempt: attempt))
      } catch let error as S3Error where error.isTransient {
        try await Task.sleep(for: Bucket.Limits.firstPause * (1 << attempt))
      }
    }
    return try await sendOnce(request, timeout: (settings.timeout, settings.timeout))
  }

  /// The time for the response's head, and for all of the response.
  private typealias Timeouts = (head: Duration, whole: Duration)

  /// The configured timeout is for a whole part on a slow link. A small request that is lost must not cost that long,
  /// so it gets its share, which doubles with each attempt.
  private func timeout(of request: S3Request, attempt: Int) -> Timeouts {
    // A server may take minutes to join the parts of an upload.
    if request.method == "POST", request.query["uploadId"] != nil { return (settings.timeout, settings.timeout) }
    let share: Duration = settings.timeout * request.body.count / Bucket.Limits.partBytes
    let head: Duration = min((Bucket.Limits.firstTimeout + share) * (1 << attempt), settings.timeout)
    return (head, request.headers["range"] == nil ? head : settings.timeout)
  }

  private func sendOnce(_ request: S3Request, timeout: Timeouts) async throws -> Answer {
    let signedAt: Int64 = Int64(time(nil)) + clockOffset.load(ordering: .relaxed)
    let answer: Answer = try await exchange(
      request.signed(for: settings.url, region: settings.region, by: credentials, at: signedAt), timeout: timeout)
    // CompleteMultipartUpload sends its HTTP status first, and may then report an error in the body.
    let failedLate: Bool = request.method == "POST" && request.query["delete"] == nil && answer.xml.hasEnd(of: "Error")
    if (200..<300).contains(answer.head.status), !failedLate { return answer }
    var error: S3Error = S3Error(
      answer.head, answer.xml, hiding: [credentials.secretKey, credentials.sessionToken].compactMap(\.self))
    if let date = answer.head.header("date").flatMap(Self.seconds), abs(date - signedAt) > Bucket.Limits.skewSeconds {
      clockOffset.store(date - Int64(time(nil)), ordering: .relaxed)
      error.isTransient = true
    }
    throw error
  }

  private func exchange(_ request: OutgoingRequest, timeout: Timeouts) async throws -> Answer {
    do {
      let answer: Answer? = try await within(timeout.whole) { [self] in
        let head: IncomingResponse = try await pool.send(
          request, headTimeout: TimeAmount(timeout.head), isRepeatable: false)
        return Answer(head: head, body: try await head.body.collect(limit: Bucket.Limits.partBytes))
      }
      try Task.checkCancellation()
      guard let answer else { throw HTTPClientError(.timedOut, "timed out") }
      return answer
    } catch let error as HTTPClientError {
      let way: String = settings.proxy.map { " through the proxy \($0.address.authority)" } ?? ""
      throw S3Error(error, server: settings.url.authority + way)
    }
  }

  /// Reads `Sun, 06 Nov 1994 08:49:37 GMT`.
  private static func seconds(_ date: String) -> Int64? {
    let months: [Substring] = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(separator: " ")
    let words: [Substring] = date.split(separator: " ")
    guard words.count == 6, let month = months.firstIndex(of: words[2]) else { return nil }
    return try? CivilTime.parse("\(words[3])-\(month < 9 ? "0" : "")\(month + 1)-\(words[1])T\(words[4])Z")
      .secondsSinceEpoch
  }
}
