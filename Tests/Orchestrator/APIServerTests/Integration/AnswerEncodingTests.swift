import Foundation
import HTTPServer
import KubeAPI
import TestKit
import Testing

@testable import RequestHandlers

@Suite("An answer's form", .timeLimit(.minutes(1)), .needs("curl"))
struct AnswerEncodingTests {
  private func request(
    _ target: String, _ fields: HTTPFields = [:], method: String = "GET"
  ) throws -> HTTPRequest {
    HTTPRequest(
      method: method, target: try #require(RequestTarget(target)), fields: fields, body: [],
      connection: ConnectionFacts(peerAddress: "", isSecure: true, clientCertificate: nil))
  }

  @Test(
    "has lines where they are asked for, and for people's programs",
    arguments: [
      ("/?pretty=true", "kubectl/v1.32", true), ("/?pretty=1", "", true),
      ("/?pretty=0", "curl/8", false),
      ("/?pretty=no", "curl/8", false), ("/", "curl/8.5.0", true), ("/", "Wget/1.21", true),
      ("/?pretty", "Mozilla/5.0 (X11)", true), ("/", "kubectl/v1.32", false), ("/", "", false),
    ])
  func lines(_ target: String, _ agent: String, _ expected: Bool) async throws {
    let request = try request(target, ["User-Agent": agent])
    let answer = await AnswerEncoding.encode(.json(["a": [1], "b": [:]]), for: request)
    guard case .bytes(let bytes) = answer.body else { throw FixtureError("no bytes") }
    #expect(
      String(decoding: bytes, as: UTF8.self)
        == (expected ? "{\n  \"a\": [\n    1\n  ],\n  \"b\": {}\n}" : #"{"a":[1],"b":{}}\#n"#))
  }

  @Test("stays as it is where it has a tag, isn't JSON, or would grow too much")
  func unchanged() async throws {
    let request = try request("/?pretty=true")
    // A thousand numbers, each below a hundred levels.
    let deep =
      String(repeating: "[", count: 100) + "1" + String(repeating: ",1", count: 1_000)
      + String(repeating: "]", count: 100)
    let json: HTTPFields = ["Content-Type": "application/json"]
    let tagged: HTTPFields = ["Content-Type": "application/json", "ETag": "\"1\""]
    let yaml: HTTPFields = ["Content-Type": "application/yaml"]
    for (fields, text) in [(tagged, "{\"a\":1}"), (yaml, "{\"a\":1}"), (json, deep)] {
      let response = HTTPResponse(status: 200, fields: fields, body: .bytes(Array(text.utf8)))
      let answer = await AnswerEncoding.encode(response, for: request)
      guard case .bytes(let bytes) = answer.body else { throw FixtureError("no bytes") }
      #expect(String(decoding: bytes, as: UTF8.self) == text)
    }
  }

  @Test("is compressed where it is large and its client takes that")
  func compression() async throws {
    // More than one piece of what is compressed at a time.
    let text = Value((0..<300_000).map { "\($0)" })
    let gzip: HTTPFields = ["Accept-Encoding": "deflate, gzip;q=0.5"]
    let answer = await AnswerEncoding.encode(.json(text), for: try request("/", gzip))
    #expect(answer.fields["Content-Encoding"] == "gzip")
    #expect(answer.fields["Vary"] == "Accept-Encoding")
    guard case .bytes(let bytes) = answer.body else { throw FixtureError("no bytes") }
    #expect(bytes.count < text.json.count / 2)
    let directory = TemporaryDirectory()
    try Data(bytes).write(to: URL(fileURLWithPath: directory.path + "/a.gz"))
    try Data(text.json + "\n".utf8).write(to: URL(fileURLWithPath: directory.path + "/b"))
    let outcome = try await Shell.runApart(
      "gunzip -c \(directory.path)/a.gz | cmp - \(directory.path)/b")
    #expect(outcome.code == 0, "\(outcome.output)")
    let refusal: HTTPFields = ["Accept-Encoding": "gzip;q=0"]
    let small: Value = "small"
    for (value, fields, method) in [
      (text, HTTPFields(), "GET"), (text, refusal, "GET"), (text, gzip, "POST"),
      (small, gzip, "GET"),
    ] {
      let answer = await AnswerEncoding.encode(
        .json(value), for: try request("/", fields, method: method))
      #expect(!answer.fields.contains("Content-Encoding"))
    }
  }
}
