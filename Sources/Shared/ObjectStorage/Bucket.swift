import Foundation
import HTTP1Client

/// A bucket of an S3-compatible server.
///
/// An object of any size travels in parts, one request each. So memory and timeouts stay bounded, and a
/// broken connection costs one part. Every request may be repeated, since its answer may be lost.
public struct Bucket: Sendable {
  enum Limits {
    /// The size of an upload part and of a download range, and the limit for any response body. S3 requires parts of at
    /// least 5 MiB.
    static let partBytes: Int = 8 << 20
    /// S3's limit. Objects above 78 GiB get larger parts.
    static let parts: Int = 10_000
    /// Maximum attempts per request. The pause between attempts doubles.
    static let attempts: Int = 5
    static let firstPause: Duration = .milliseconds(250)
    /// The timeout of the first attempt at a request without a body.
    static let firstTimeout: Duration = .seconds(10)
    /// Maximum pages and objects in one listing, so that a server that repeats itself can't cause an endless loop.
    static let pages: Int = 10_000
    static let listedObjects: Int = 1_000_000
    /// S3's limit for one request that deletes objects.
    static let deletedObjects: Int = 1_000
    /// A rejected request is blamed on clock skew if the clocks differ by more than this. Servers tolerate 5 to 15
    /// minutes.
    static let skewSeconds: Int64 = 240
    /// The timeout for aborting an upload, which may delay the process's exit.
    static let abortTimeout: Duration = .seconds(2)
  }

  public struct Settings: Sendable {
    /// Names the bucket in its host or its path, and ends with a slash.
    public var url: HTTPTarget
    public var region: String
    /// The timeout for one request and its response.
    public var timeout: Duration
    /// Replaces the system's CAs.
    public var caFile: String?
    public var verifiesCertificate: Bool = true
    public var proxy: HTTPProxy?

    public init(url: HTTPTarget, region: String, timeout: Duration) {
      self.url = url
      self.region = region
      self.timeout = timeout
    }
  }

  public struct Object: Sendable {
    public let key: String
    public let size: UInt64
    /// RFC 3339, by the server's clock.
    public let modified: String
  }

  private let client: S3Client

  /// Makes no connection yet.
  public init(_ settings: Settings, credentials: S3Credentials) throws {
    client = try S3Client(settings, credentials: credentials)
  }

  /// All objects whose keys have no further slash after `prefix`. Throws rather than returning a partial list.
  ///
  /// - Parameter start: if set, only the keys that sort after it.
  public func list(prefix: String, after start: String? = nil) async throws -> [Object] {
    var objects: [String: Object] = [:]
    try await forEachPage(prefix: prefix, after: start) { page in
      for entry in page.all("Contents") {
        guard let key = entry["Key"], key.hasPrefix(prefix), !key.hasSuffix("/") else { continue }
        objects[key] = Object(key: key, size: UInt64(entry["Size"] ?? "") ?? 0, modified: entry["LastModified"] ?? "")
      }
      return objects.count
    }
    return objects.values.sorted { $0.key < $1.key }
  }

  /// The names of the folders right below `prefix`, without slashes.
  public func folders(below prefix: String) async throws -> [String] {
    var names: Set<String> = []
    try await forEachPage(prefix: prefix, after: nil) { page in
      for case let folder? in page.all("CommonPrefixes").map({ $0["Prefix"] }) where folder.hasPrefix(prefix) {
        names.insert(folder.dropFirst(prefix.count).filter { $0 != "/" })
      }
      return names.count
    }
    return names.sorted()
  }

  /// - Parameter take: returns how many items it has collected so far.
  private func forEachPage(prefix: String, after start: String?, take: (XMLText) -> Int) async throws {
    var request: S3Request = S3Request(method: "GET", query: ["list-type": "2", "delimiter": "/", "prefix": prefix])
    request.query["start-after"] = start
    for _ in 0..<Limits.pages {
      let page: XMLText = try await client.send(request).xml
      guard page.hasEnd(of: "ListBucketResult") else { throw Self.unexpected("a list of objects") }
      guard take(page) <= Limits.listedObjects else { break }
      guard page["IsTruncated"] == "true" else { return }
      guard let token = page["NextContinuationToken"],
        request.query.updateValue(token, forKey: "continuation-token") != token
      else { throw Self.unexpected("a new token for the next page") }
    }
    throw S3Error(description: "the list has more than \(Limits.pages) pages or \(Limits.listedObjects) objects")
  }

  public func delete(_ key: String) async throws {
    do { try await client.send(S3Request(method: "DELETE", key: key)) } catch  where Self.isMissing(error) {}
  }

  /// Deletes many objects with few requests. One that can't be deleted doesn't keep the others.
  public func delete(_ keys: [String]) async throws {
    var refused: XMLText?
    for start in stride(from: 0, to: keys.count, by: Limits.deletedObjects) {
      let part: ArraySlice<String> = keys[start...].prefix(Limits.deletedObjects)
      let objects: String = part.map { "<Object><Key>\(XMLText.escaped($0))</Key></Object>" }.joined()
      let request: S3Request = S3Request(
        method: "POST", query: ["delete": ""], headers: ["content-type": "application/xml"],
        body: Data("<Delete><Quiet>true</Quiet>\(objects)</Delete>".utf8))
      do {
        let answer: XMLText = try await client.send(request).xml
        refused = refused ?? answer.all("Error").first
      } catch let error as S3Error where error.code == "NotImplemented" {
        for key in part { try await delete(key) }
      }
    }
    if let refused { throw S3Error(description: "the server refused some deletions: \(refused["Code"] ?? "")") }
  }

  /// Whether an error says that the object doesn't exist.
  public static func isMissing(_ error: any Error) -> Bool { (error as? S3Error)?.code == "NoSuchKey" }

  /// Whether an error says that the object is in a storage class that must be thawed before a download.
  public static func isInColdStorage(_ error: any Error) -> Bool { (error as? S3Error)?.code == "InvalidObjectState" }

  /// Hands an object to `receive`, piece by piece.
  public func download(_ key: String, receive: (Data) throws -> Void) async throws {
    var offset: Int = 0
    var version: String?
    while true {
      let range: String = "bytes=\(offset)-\(offset + Limits.partBytes - 1)"
      let answer: S3Client.Answer
      do {
        answer = try await client.send(S3Request(method: "GET", key: key, headers: ["range": range]))
      } catch  where offset > 0 && Self.isMissing(error) {
        throw S3Error(description: "it was deleted during the download")
      }
      if offset == 0 { version = answer.head.header("etag") }
      guard answer.head.header("etag") == version else {
        throw S3Error(description: "it was replaced during the download")
      }
      if offset == 0, answer.head.status == 200 { return try receive(Data(answer.body)) }
      let expected: String = "bytes \(offset)-\(offset + answer.body.count - 1)/"
      guard !answer.body.isEmpty, let given = answer.head.header("content-range"), given.hasPrefix(expected),
        let size = Int(given.dropFirst(expected.count))
      else { throw Self.unexpected("the range \(range)") }
      try receive(Data(answer.body))
      offset += answer.body.count
      if offset >= size { return }
    }
  }

  /// Creates or replaces an object. A lost answer can leave the outcome unknown, so read the object back.
  ///
  /// - Parameter next: returns the object's `size` bytes in pieces of any length, and then nil.
  public func upload(_ key: String, size: Int, next: () throws -> Data?) async throws {
    let partBytes: Int = max(Limits.partBytes, size / Limits.parts + 1)
    var rest: Data = Data()
    // Some servers demand that all parts but the last have the same size.
    func nextPart() throws -> Data {
      var part: Data = Data(capacity: min(size, partBytes))
      while part.count < partBytes, let piece = rest.isEmpty ? try next() : rest {
        rest = piece.dropFirst(partBytes - part.count)
        part.append(piece.dropLast(rest.count))
      }
      return part
    }
    if size <= partBytes {
      try await client.send(S3Request(method: "PUT", key: key, body: nextPart()))
      return
    }
    guard let id = try await client.send(S3Request(method: "POST", key: key, query: ["uploads": ""])).xml["UploadId"]
    else { throw Self.unexpected("the id of an upload") }
    do {
      var parts: String = ""
      for number in 1...(size + partBytes - 1) / partBytes {
        let request: S3Request = try S3Request(
          method: "PUT", key: key, query: ["uploadId": id, "partNumber": "\(number)"], body: nextPart())
        guard let tag = try await client.send(request).head.header("etag") else { throw Self.unexpected("an ETag") }
        parts += "<Part><PartNumber>\(number)</PartNumber><ETag>\(tag)</ETag></Part>"
      }
      try await complete(key, id: id, parts: parts)
    } catch {
      // A separate task, so that the abort runs even if the current task is cancelled.
      _ = await Task { try await within(Limits.abortTimeout) { try await abort(key, id: id) } }.result
      throw error
    }
  }

  /// Frees the parts of uploads whose process died. One call handles one page of them.
  public func abortUploads(prefix: String, where isOwn: (String) -> Bool) async throws {
    for upload in try await client.send(S3Request(method: "GET", query: ["uploads": "", "prefix": prefix])).xml.all(
      "Upload")
    {
      if let key = upload["Key"], isOwn(key), let id = upload["UploadId"], !id.isEmpty { try await abort(key, id: id) }
    }
  }

  private func complete(_ key: String, id: String, parts: String) async throws {
    let body: Data = Data("<CompleteMultipartUpload>\(parts)</CompleteMultipartUpload>".utf8)
    do {
      try await client.send(
        S3Request(
          method: "POST", key: key, query: ["uploadId": id], headers: ["content-type": "application/xml"], body: body))
    } catch let error as S3Error where error.code == "NoSuchUpload" {
      // An earlier attempt, whose response was lost, may have completed the upload.
    }
  }

  private func abort(_ key: String, id: String) async throws {
    try await client.send(S3Request(method: "DELETE", key: key, query: ["uploadId": id]))
  }

  private static func unexpected(_ wanted: String) -> S3Error {
    S3Error(description: "the answer lacks \(wanted); check that --etcd-s3-endpoint names an S3 API")
  }
}
