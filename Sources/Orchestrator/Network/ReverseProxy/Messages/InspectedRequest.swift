import NIOCore
import NIOSSL
import Patterns
import Primitives

/// A request as a route's filter sees it: with the forwarded headers, and without dot segments. It owns its bytes.
public struct InspectedRequest: Sendable {
  /// Nil if a trusted proxy named no valid address.
  public let client: IPAddress?
  /// Whether the client used HTTPS, to this proxy or to a trusted one.
  public let isSecure: Bool
  /// Whether the client used HTTPS, or a load balancer that isn't trusted may have ended its TLS. A redirect to HTTPS
  /// would then loop. A client that forges this only gives up its own encryption.
  public let mayBeSecure: Bool
  /// Whether `client` may be a load balancer that isn't trusted.
  public let mayBeProxy: Bool
  /// Whether the connection to this proxy uses TLS 1.2.
  public let usesTLS12: Bool
  private let head: ByteBuffer

  /// - Parameter received: the head as the client sent it.
  init(_ request: ForwardedRequest, received: MessageHead, from origin: Origin) {
    (head, client, isSecure) = (request.head, origin.client, origin.isSecure)
    mayBeSecure = origin.isSecure || origin.claimsHTTPS(in: received)
    mayBeProxy = origin.hidesClient(in: received)
    usesTLS12 = origin.tls?.tlsVersion == .tlsv12
  }

  public var method: String { head.withUnsafeReadableBytes { String(decoding: $0.word(0), as: UTF8.self) } }
  /// Path and query, in ASCII.
  public var target: String { head.withUnsafeReadableBytes { Self.escape($0.word(1)) } }
  public var path: String { String(target.prefix { $0 != "?" }) }
  public var query: String { String(target.drop { $0 != "?" }.dropFirst()) }

  /// In lower case, without the port and a final dot.
  public var host: String {
    let authority = self["host"]?.lowercased() ?? ""
    if let bracket = authority.firstIndex(of: "]") { return String(authority[...bracket]) }
    let name = authority.prefix { $0 != ":" }
    return String(name.dropLast(name.last == "." ? 1 : 0))
  }

  public var fields: [TextField] { fields { _ in true } }

  /// The first header of a name, given in lower case.
  public subscript(name: String) -> String? {
    fields { $0.elementsEqual(name.utf8) { $0.lowercased == $1 } }.first?.value
  }

  private func fields(where isWanted: (Bytes) -> Bool) -> [TextField] {
    var found: [TextField] = []
    head.withUnsafeReadableBytes { head in
      head.forEachField { name, value in
        if isWanted(name) {
          found.append((String(decoding: name, as: UTF8.self), String(decoding: value, as: UTF8.self)))
        }
      }
    }
    return found
  }

  /// What a pattern's groups match in the decoded path. They keep the client's escapes, so nothing is decoded twice.
  public func groups(of pattern: BytePattern) -> [String]? {
    head.withUnsafeReadableBytes { head in
      let target = head.word(1)
      var budget = ProxyLimits.patternSteps
      guard let path = RequestPath.plain(in: target).map({ Array($0) }) ?? (try? RequestPath.normalize(target).path),
        let groups = path.withUnsafeBytes({ try? pattern.groups(in: $0, budget: &budget) })
      else { return nil }
      // For each byte of the path, its place in the target.
      var (places, offset): ([Range<Int>], Int) = ([], 0)
      for byte in path {
        let isDecoded = target[offset] == UInt8(ascii: "%") && !target.part(offset, target.count).begins("%2f")
        places.append(offset..<offset + (isDecoded ? 3 : 1))
        offset += isDecoded ? 3 : 1
        while byte == .slash, offset < target.count, target[offset] == .slash { offset += 1 }
      }
      return groups.map { Self.escape(places[$0].lazy.flatMap { target[$0] }) }
    }
  }

  /// Percent-encodes spaces, control characters, bytes beyond ASCII, and the characters of `reserved`.
  public static func escape(_ bytes: some Sequence<UInt8>, reserved: String = "") -> String {
    var text: [UInt8] = []
    for byte in bytes {
      if byte > 0x20, byte < 0x7F, !reserved.utf8.contains(byte) {
        text.append(byte)
      } else {
        text += ((byte < 16 ? "%0" : "%") + String(byte, radix: 16, uppercase: true)).utf8
      }
    }
    return String(decoding: text, as: UTF8.self)
  }
}

// Only for the head of a `ForwardedRequest`, which the proxy has written itself.
extension UnsafeRawBufferPointer {
  /// The method for 0, the target for 1.
  func word(_ index: Int) -> Bytes { Bytes(rebasing: split(separator: .space, maxSplits: 2)[index]) }

  func forEachField(_ body: (_ name: Bytes, _ value: Bytes) -> Void) {
    for line in split(separator: .lineFeed).dropFirst() {
      guard let colon = line.firstIndex(of: UInt8(ascii: ":")) else { continue }
      body(part(line.startIndex, colon), part(colon + 2, line.endIndex - 1))
    }
  }
}
