import CWebPage
import Crypto
import Foundation
import HTTPServer
import PKI

/// The files of `Sources/Orchestrator/ControlPlane/WebPage`, as `CWebPage` has put them into the program.
enum PageFiles {
  /// The page loads its own files and nothing else, and can't turn text into markup even by mistake.
  private static let policy =
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; base-uri 'none'; "
    + "form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

  private static let types = [
    "html": "text/html; charset=utf-8", "css": "text/css; charset=utf-8", "js": "text/javascript; charset=utf-8",
    "svg": "image/svg+xml",
  ]

  /// - Returns: nil for a path below `/ui/` that is no file.
  static func answer(_ request: HTTPRequest) -> HTTPResponse? {
    guard request.method == "GET" || request.method == "HEAD" else { return nil }
    let name = request.target.segments.dropFirst().joined(separator: "/")
    if name.isEmpty, request.target.rawPath != "/ui/" { return HTTPResponse(status: 301, fields: ["Location": "/ui/"]) }
    let file = name.isEmpty ? "index.html" : name
    var size = 0
    guard let type = file.split(separator: ".").last.flatMap({ types[String($0)] }), !file.utf8.contains(0),
      let start = web_page_file(file, &size)
    else { return nil }
    let bytes = Array(UnsafeBufferPointer(start: start, count: size))
    let tag = "W/\"\(Base64URL.encode(Data(SHA256.hash(data: bytes)).prefix(12)))\""
    let fields: HTTPFields = [
      "Content-Type": type, "ETag": tag, "Cache-Control": "no-cache", "Content-Security-Policy": policy,
      "X-Content-Type-Options": "nosniff", "Referrer-Policy": "same-origin",
      "Cross-Origin-Opener-Policy": "same-origin", "Cross-Origin-Resource-Policy": "same-origin",
    ]
    if request.fields.elements(of: "If-None-Match").contains(tag) { return HTTPResponse(status: 304, fields: fields) }
    return HTTPResponse(status: 200, fields: fields, body: .bytes(bytes)).compressed(for: request)
  }
}
