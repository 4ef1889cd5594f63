import Foundation
import HTTPServer
import KubeAPI
import KubeClient
import KubeKinds
import KubeSchema
import Primitives
import Synchronization
import TestKit
import Testing

@testable import RequestHandlers

/// Protobuf answers, and watches on WebSockets. `Scripts/find-bugs/protobuf-fields` checks each field's number.
@Suite("On the wire", .timeLimit(.minutes(2)), .needs("curl"))
struct WireFormatTests {
  private static let protobuf = ProtobufObject.mediaType
  private static let accept = "-H 'Accept: \(protobuf)'"
  private static let maps = "/api/v1/namespaces/default/configmaps"

  /// Decodes the object in a watch event. The object's bytes are at the end of the event.
  private func object(inEvent event: some Collection<UInt8>) throws -> Value {
    let bytes = Array(event)
    return try ProtobufObject.decode(
      Array(bytes[try #require(bytes.firstRange(of: ProtobufObject.magic)).lowerBound...]))
  }

  @Test func `a newer client's field is unknown in JSON, and ignored in protobuf`() throws {
    let kind: GroupVersionKind = GroupVersionKind(group: "storage.k8s.io", version: "v1", kind: "CSINode")
    let resource: ResourceDefinition = try #require(Scheme.builtIn(at: .v136).resource(for: kind))
    let form: ProtobufForm = try #require(ProtobufForm(kind))
    let json: [UInt8] = Array(#"{"metadata":{"name":"n"},"spec":{},"status":{}}"#.utf8)
    for (type, bytes) in [("application/json", json), (Self.protobuf, form.body(form.message(json: json)))] {
      let request: HTTPRequest = HTTPRequest(
        method: "POST", target: try #require(RequestTarget("/")), fields: ["Content-Type": type], body: bytes,
        connection: ConnectionFacts(peerAddress: "", isSecure: true, clientCertificate: nil))
      let body = try RequestHandlers.RequestBody(request, of: resource)
      #expect(!body.value.has("status"))
      #expect(body.unknown == (type == Self.protobuf ? [] : ["status"]))
    }
  }

  @Test("protobuf says what JSON says: objects, lists, reviews, errors, events")
  func answers() async throws {
    try await ServerFixture.with { server, _ in
      let made = try await server.post(Self.maps, #"{"metadata":{"name":"a"},"data":{"k":"v\n"}}"#, Self.accept)
      #expect(made.field("content-type") == Self.protobuf)
      let map = try Value(json: await server.ask(Self.maps + "/a").body)
      #expect(try ProtobufObject.decode(made.body) == map)

      let list = try ProtobufObject.decode(await server.ask(Self.maps, Self.accept).body)
      #expect(list["kind"] == "ConfigMapList")
      #expect(list["items"].elements.map { $0["metadata"] } == [map["metadata"]])

      let missing = try await server.ask(Self.maps + "/b", Self.accept)
      #expect(missing.status == 404)
      #expect(try ProtobufObject.decode(missing.body)["details"] == ["name": "b", "kind": "configmaps"])

      let review = try await server.post("/apis/authentication.k8s.io/v1/selfsubjectreviews", "{}", Self.accept)
      #expect(try ProtobufObject.decode(review.body)["status"]["userInfo"]["username"] == "kubernetes-admin")

      let watch = try await server.ask(Self.maps + "?watch=1&timeoutSeconds=1", Self.accept)
      #expect(watch.field("content-type") == Self.protobuf + ";stream=watch")
      #expect(watch.body.prefix(4).reduce(0) { $0 << 8 | Int($1) } == watch.body.count - 4)
      #expect(try object(inEvent: watch.body) == map)
    }
  }

  @Test("an update drops a client's selfLink")
  func selfLink() async throws {
    try await ServerFixture.with { server, _ in
      try await server.post(Self.maps, #"{"metadata":{"name":"a"}}"#)
      let body = #"{"metadata":{"name":"a","selfLink":"/a"},"data":{"k":"v"}}"#
      let answer = try await server.ask(Self.maps + "/a", "-X PUT -H 'Content-Type: application/json' -d '\(body)'")
      let map = try Value(json: answer.body)
      #expect(map["data"] == ["k": "v"] && !map["metadata"].has("selfLink"))
    }
  }

  @Test("each group's Event is in its own form, though they are one object")
  func convertedForms() async throws {
    try await ServerFixture.with { server, _ in
      let event = #"{"metadata":{"name":"e"},"involvedObject":{"namespace":"default"},"message":"hello"}"#
      try await server.post("/api/v1/namespaces/default/events", event, Self.accept)
      for (path, field) in [("/apis/events.k8s.io/v1/events", "note"), ("/api/v1/events", "message")] {
        #expect(try ProtobufObject.decode(await server.ask(path, Self.accept).body)["items"][0][field] == "hello")
      }
    }
  }

  @Test(
    "tables and custom kinds have no protobuf form, their metadata has",
    arguments: [
      ("", true, nil), (";as=Table;g=meta.k8s.io;v=v1", false, nil), (",application/json", true, "application/json"),
      (";as=PartialObjectMetadata;g=meta.k8s.io;v=v1", true, protobuf), (";stream=watch", false, protobuf),
    ] as [(String, Bool, String?)])
  func negotiation(rest: String, isCustom: Bool, type: String?) {
    #expect((try? AnswerFormat.negotiate(["Accept": Self.protobuf + rest], isCustom: isCustom))?.contentType == type)
  }

  @Test("an object is encoded once, and older messages go when there are too many")
  func keptMessages() throws {
    let kind = GroupVersionKind(group: "", version: "v1", kind: "ConfigMap")
    let (form, keeper) = (try #require(ProtobufForm(kind)), RecentMessages(mostBytes: 80))
    let json = Array(#"{"metadata":{"name":"a"}}"#.utf8)
    let objects = try (1...20).map { _ in try #require(StoredObject.unindexed(key: [], value: json, at: Revision(1))) }
    for object in objects + [objects[19]] {
      #expect(object.message(in: form, servedBy: StorageForm(kind: kind), keptBy: keeper).count == 8)
    }
    let kept = objects.map { $0.messages.withLock { $0.count } }
    #expect(kept[0] == 0 && kept[19] == 1 && kept.reduce(0, +) <= 10)
  }

  @Test("a WebSocket gets a message for each event, and may show its token as a subprotocol")
  func webSocket() async throws {
    try await ServerFixture.with { server, _ in
      try await server.post(Self.maps, #"{"metadata":{"name":"a"}}"#)
      let map = try Value(json: await server.ask(Self.maps + "/a").body)
      @Sendable func watch(_ offers: String, _ options: String = "") async throws -> RawAnswer {
        try await server.ask(
          Self.maps + "?watch=1&timeoutSeconds=1",
          "--http1.1 -H 'Connection: Upgrade' -H 'Upgrade: websocket' -H 'Sec-WebSocket-Version: 13' \(options) "
            + "-H 'Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==' -H 'Sec-WebSocket-Protocol: \(offers)'", isAdmin: false)
      }
      let prefix = "base64url.bearer.authorization.k8s.io."
      let token =
        prefix
        + Base64.encode(server.adminToken.utf8).replacing("=", with: "").replacing("+", with: "-").replacing(
          "/", with: "_")
      async let first = watch(token + ", base64.binary.k8s.io")
      let binary = try await watch("x, " + token, Self.accept)
      let text = try await first
      #expect(text.status == 101)
      #expect(text.field("sec-websocket-protocol") == "base64.binary.k8s.io")
      // One frame with two bytes of length, then close with code 1000.
      #expect(text.body.prefix(2) == [0x81, 126] && text.body.suffix(4) == [0x88, 2, 3, 0xE8])
      #expect(try Value(json: Array(text.body.dropFirst(4).dropLast(4))) == ["type": "ADDED", "object": map])
      #expect(binary.body.first == 0x82)
      #expect(binary.body.dropFirst(2).drop { $0 != 0x0A }.starts(with: [0x0A, 5] + "ADDED".utf8))
      #expect(try object(inEvent: binary.body.dropLast(4)) == map)
      for offers in [token, "\(token), \(token), x", prefix + "!, x", prefix + "d3Jvbmc, x"] {
        #expect(try await watch(offers).status == 401)
      }
    }
  }

  @Test func `a watch without a revision marks the end of its initial events`() async throws {
    try await ServerFixture.with { server, _ in
      let watch: RawAnswer = try await server.ask(Self.maps + "?watch=1&allowWatchBookmarks=1&timeoutSeconds=1")
      #expect(watch.text.contains("k8s.io/initial-events-end"))
    }
  }

  @Test func `a page at a future revision fails with the cause that makes informers start over`() async throws {
    try await ServerFixture.with { server, _ in
      let page: RawAnswer = try await server.ask(Self.maps + "?limit=500&resourceVersion=999999")
      #expect(page.status == 504 && page.text.contains("ResourceVersionTooLarge"))
    }
  }

  @Test("a watch from a revision that is still to come begins behind it")
  func futureRevision() async throws {
    try await ServerFixture.with { server, admin in
      let first = try Value(json: await server.post(Self.maps, #"{"metadata":{"name":"a"}}"#).body)
      let revision = try #require(Int(first["metadata"]["resourceVersion"].string ?? ""))
      let stream = try await admin.watch(
        .configMaps, namespace: "default", resourceVersion: "\(revision + 2)", timeoutSeconds: 60)
      for name in ["b", "c", "d"] { try await server.post(Self.maps, #"{"metadata":{"name":"\#(name)"}}"#) }
      var events = stream.makeAsyncIterator()
      guard case .added(let object)? = try await events.next() else { throw FixtureError("nothing was added") }
      #expect(object["metadata"]["name"] == "d")
    }
  }
}
