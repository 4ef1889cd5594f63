import Compression
import HTTPServer
import KubeAPI
import Primitives

@testable import Images
@testable import RequestHandlers
@testable import ReverseProxy

/// A request's target. The path that the Ingress matches has no dot segments, and the target that it forwards matches the
/// same rules. The API server's segments and query read the same when escaped again.
enum PathFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    if let target = RequestTarget(bytes.text) {
      invariant(!target.segments.contains { ["", ".", ".."].contains($0) }, "a segment that names nothing")
      let path = target.segments.map { PercentEncoding.encode($0) }.joined(separator: "/")
      let query = target.query.map { "\(PercentEncoding.encode($0.name))=\(PercentEncoding.encode($0.value))" }
      let again = RequestTarget("/\(path)?\(query.joined(separator: "&"))")
      invariant(again?.path == target.path && again?.query == target.query, "a target changes when escaped again")
    }
    guard let normal = normalize(bytes) else { return false }
    invariant(normalize(normal.target) == normal, "the forwarded target would match other rules")
    let segments = normal.path.split(separator: .slash, omittingEmptySubsequences: false).dropFirst().map(Array.init)
    invariant(!segments.contains([0x2E]) && !segments.contains([0x2E, 0x2E]), "a dot segment is left")
    invariant(!segments.dropLast().contains([]), "slashes aren't merged")
    if let plain = bytes.withUnsafeBytes({ RequestPath.plain(in: $0).map(Array.init) }) {
      invariant(normal == RequestPath.Normalized(path: plain, target: bytes), "the fast path reads another path")
    }
    return true
  }

  private static func normalize(_ target: [UInt8]) -> RequestPath.Normalized? {
    target.withUnsafeBytes { try? RequestPath.normalize($0) }
  }

  static let seeds: [[UInt8]] = [
    "/api/v1/namespaces/default/pods?limit=500&labelSelector=app%3Dweb+x&watch", "/public/../%61dmin//a%2Fb/./?x=/../",
    "/a;b/%2e%2E/c\\d/%C3%A9/.",
  ].bytes
}

/// The fields that have a grammar of their own: `Accept`, `Accept-Encoding`, and a registry's `WWW-Authenticate`.
enum HeaderFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    let text = bytes.text
    let ranges = MediaRange.parse(text.split(separator: ",").map(String.init))
    let qualities = ranges.map(\.quality)
    invariant(qualities == qualities.sorted(by: >) && qualities.allSatisfy { $0 > 0 }, "types aren't in order")
    invariant(!AcceptEncoding.prefersGzip([text, " ", "gzip;q=0"]), "a client gets the gzip that it refused")
    let challenges = AuthenticationChallenge.parse([text])
    invariant(AuthenticationChallenge.parse([text, "Basic"]).dropLast() == challenges[...], "a field changes another")
    guard bytes.allSatisfy({ (0x20..<0x7F).contains($0) }) else { return false }
    // Any text comes through as a quoted value.
    let quoted = text.replacing("\\", with: "\\\\").replacing("\"", with: "\\\"")
    let realm = AuthenticationChallenge.parse(["Bearer realm=\"\(quoted)\", a=b"])
    invariant(realm.map(\.parameters) == [["realm": text, "a": "b"]], "a quoted value ends early")
    return !ranges.isEmpty
  }

  static let seeds: [[UInt8]] = [
    "application/json;as=Table;v=v1;g=meta.k8s.io, application/yaml; q=0.5, */*;q=0.1",
    "gzip;q=1.0, identity; q=0.5, *",
    #"Bearer realm="https://auth.example.com/token",service="a,b",scope="repository:a\"b:pull", Basic realm=x"#,
  ].bytes
}
