import EtcdTransport
import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import RequestHandlers

/// A custom kind whose `v1` has an `address` where `v2`, which the store has, has `host` and `port`.
@Suite("Conversion webhooks", .timeLimit(.minutes(2)), .needs("curl"))
struct ConversionTests {
  private static let old = sites("v1")
  private static let new = sites("v2")

  private static func sites(_ version: String) -> ResourceType {
    ResourceType(
      GroupVersionKind(group: "example.com", version: version, kind: "Site"), plural: "sites",
      isNamespaced: true)
  }

  private static func definition(_ client: Value) -> Value {
    func version(_ name: String, _ fields: [String]) -> Value {
      var properties: Value = [:]
      for field in fields { properties[field] = ["type": "string"] }
      return [
        "name": Value(name), "served": true, "storage": Value(name == "v2"),
        "selectableFields": .array(fields.map { ["jsonPath": Value(".spec.\($0)")] }),
        "schema": [
          "openAPIV3Schema": [
            "type": "object",
            "properties": ["spec": ["type": "object", "properties": properties]],
          ]
        ],
      ]
    }
    return [
      "metadata": ["name": "sites.example.com"],
      "spec": [
        "group": "example.com", "scope": "Namespaced",
        "names": ["kind": "Site", "plural": "sites"],
        "versions": [version("v1", ["address"]), version("v2", ["host", "port"])],
        "conversion": [
          "strategy": "Webhook",
          "webhook": ["conversionReviewVersions": ["v1"], "clientConfig": client],
        ],
      ],
    ]
  }

  /// What the webhook does. A site on the moon has no address, and one on Mars has a label in `v1`.
  @Sendable private static func convert(_ request: Value) -> Value {
    var converted: [Value] = []
    for var object in request["objects"].elements {
      let spec = object["spec"]
      if spec["host"] == "moon" {
        return ["result": ["status": "Failure", "message": "there is no way"]]
      }
      object["apiVersion"] = request["desiredAPIVersion"]
      if request["desiredAPIVersion"] == "example.com/v1" {
        if spec["host"] == "mars" { object["metadata"]["labels"]["far"] = "yes" }
        object["spec"] = [
          "address": Value("\(spec["host"].string ?? ""):\(spec["port"].string ?? "")")
        ]
      } else {
        let parts = (spec["address"].string ?? "").split(separator: ":").map(String.init)
        object["spec"] = parts.count == 2 ? ["host": Value(parts[0]), "port": Value(parts[1])] : [:]
      }
      converted.append(object)
    }
    return ["result": ["status": "Success"], "convertedObjects": .array(converted)]
  }

  private func with(_ body: (APIClient, WebhookFixture, MemoryStore) async throws -> Void) async throws {
    try await withServer { client, webhook, store, _ in try await body(client, webhook, store) }
  }

  /// Runs a server and a webhook, with the kind defined.
  private func withServer(
    _ body: (APIClient, WebhookFixture, MemoryStore, ServerFixture) async throws -> Void
  ) async throws {
    let store = MemoryStore()
    let server = try await ServerFixture(store: store, isTimeless: false)
    let webhook = try await WebhookFixture { Self.convert($0) }
    let result: Result<Void, any Error>
    do {
      let client = try APIClient(
        Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
      try await client.create(
        .customResourceDefinitions, Self.definition(webhook.entry(about: [])["clientConfig"]))
      try await body(client, webhook, store, server)
      result = .success(())
    } catch { result = .failure(error) }
    await webhook.stop()
    await server.stop()
    try result.get()
  }

  private func site(_ name: String, _ spec: Value) -> Value {
    ["metadata": ["name": Value(name)], "spec": spec]
  }

  @Test("bring objects into the store's version and back")
  func writing() async throws {
    try await with { client, webhook, store in
      let made = try await client.create(
        Self.old, namespace: "default", site("a", ["address": "earth:1"]))
      #expect(made["apiVersion"] == "example.com/v1")
      #expect(made["spec"] == ["address": "earth:1"])
      let record = try await store.get("/registry/example.com/sites/default/a").record
      let stored = try Value(json: try #require(record).value)
      #expect(stored["apiVersion"] == "example.com/v2")
      #expect(stored["spec"] == ["host": "earth", "port": "1"])

      let changed = try await client.patch(
        Self.old, namespace: "default", name: "a", .merge, ["spec": ["address": "mars:2"]])
      #expect(changed["spec"] == ["address": "mars:2"])
      #expect(changed["metadata"]["generation"] == 2)
      let asked = webhook.requests.count
      let read = try await client.get(Self.new, namespace: "default", name: "a")
      #expect(read["spec"] == ["host": "mars", "port": "2"])
      // Marked and deleted as it is stored: no version matters.
      try await client.delete(Self.old, namespace: "default", name: "a")
      #expect(webhook.requests.count == asked)
    }
  }

  @Test("show each field manager the object in its own version")
  func managers() async throws {
    func owners(_ client: APIClient) async throws -> [Value] {
      let text = try await client.text(Self.new.path(namespace: "default", name: "a")).text
      return try Value(json: text)["metadata"]["managedFields"].elements.map { $0["manager"] }
    }
    func apply(_ spec: Value, _ type: ResourceType, by manager: String, _ client: APIClient) async throws -> Value {
      var object = site("a", spec)
      object["kind"] = "Site"
      object["apiVersion"] = Value(type.kind.apiVersion)
      return try await client.apply(type, namespace: "default", name: "a", object, manager: manager)["spec"]
    }
    try await with { client, _, _ in
      _ = try await apply(["address": "earth:1"], Self.old, by: "one", client)
      // The same manager moves to the new version, and loses nothing on the way.
      let moved = try await apply(["host": "earth", "port": "1"], Self.new, by: "one", client)
      #expect(moved == ["host": "earth", "port": "1"])
      // Another address is another host and another port.
      _ = try await apply(["address": "mars:2"], Self.old, by: "two", client)
      #expect(try await owners(client) == ["two"])
      try await client.patch(Self.new, namespace: "default", name: "a", .merge, ["spec": ["port": "3"]])
      #expect(try await owners(client) == ["test"])
    }
  }

  @Test("are asked once about a list, and remembered")
  func lists() async throws {
    try await with { client, webhook, _ in
      for name in ["a", "b", "c"] {
        try await client.create(
          Self.new, namespace: "default", site(name, ["host": Value(name), "port": "1"]))
      }
      #expect(webhook.requests.isEmpty)
      for _ in 0..<2 {
        let list = try await client.list(Self.old, namespace: "default")
        #expect(list["items"].elements.map { $0["spec"]["address"] } == ["a:1", "b:1", "c:1"])
      }
      #expect(webhook.requests.map { $0["objects"].elements.count } == [3])
    }
  }

  @Test("come before the selectors of lists, their pages and deletions of collections")
  func selectors() async throws {
    try await withServer { client, webhook, store, server in
      // More than one chunk of the lister, with a match in each.
      let count = ObjectLister.Limits.storePage + 10
      for number in 0..<count {
        let name = "s\(1_000 + number)"
        let host: Value = [1, 2, count - 2].contains(number) ? "mars" : "earth"
        let object: Value = [
          "kind": "Site", "apiVersion": "example.com/v2", "metadata": ["name": Value(name), "namespace": "default"],
          "spec": ["host": host, "port": "1"],
        ]
        try await store.set("/registry/example.com/sites/default/\(name)", object.jsonString)
      }
      func pages(_ type: ResourceType, _ query: String) async throws -> [[String]] {
        var (pages, token) = ([[String]](), "")
        repeat {
          let path = type.path(namespace: "default") + "?\(query)&continue=\(token)"
          let list = try Value(json: try await client.text(path).text)
          pages.append(list["items"].elements.compactMap { $0["metadata"]["name"].string })
          token = list["metadata"]["continue"].string ?? ""
        } while !token.isEmpty
        return pages
      }
      #expect(try await pages(Self.old, "fieldSelector=metadata.name=s1001,spec.address=mars:1") == [["s1001"]])
      #expect(webhook.requests.map { $0["objects"].elements.count } == [1])
      let far = ["s1001", "s1002", "s1508"]
      #expect(try await pages(Self.new, "fieldSelector=spec.host=mars") == [far])
      #expect(try await pages(Self.new, "labelSelector=far") == [[]])
      for query in ["fieldSelector=spec.address=mars:1", "fieldSelector=spec.address!=earth:1", "labelSelector=far"] {
        #expect(try await pages(Self.old, query) == [far], "\(query)")
      }
      #expect(try await pages(Self.old, "labelSelector=far&limit=1") == far.map { [$0] })
      #expect(try await pages(Self.old, "labelSelector=far&limit=3") == [far])

      let others = Self.old.path(namespace: "default") + "?fieldSelector=spec.address!=earth:1"
      #expect(try await server.ask(others, "-X DELETE").status == 200)
      let left = try await pages(Self.new, "").joined()
      #expect(left.count == count - far.count && !left.contains(where: far.contains))
    }
  }

  @Test("come before the selectors of watches, which see objects enter and leave")
  func selectedWatches() async throws {
    try await with { client, _, _ in
      func move(_ name: String, to host: Value) async throws {
        try await client.patch(Self.new, namespace: "default", name: name, .merge, ["spec": ["host": host]])
      }
      try await client.create(Self.new, namespace: "default", site("a", ["host": "mars", "port": "1"]))
      try await client.create(Self.new, namespace: "default", site("b", ["host": "earth", "port": "1"]))
      let watch = try await client.watch(
        Self.old, namespace: "default", fieldSelector: "spec.address=mars:1", resourceVersion: "", timeoutSeconds: 60)
      try await move("b", to: "venus")
      try await move("b", to: "mars")
      try await client.patch(Self.new, namespace: "default", name: "b", .merge, ["metadata": ["labels": ["a": "b"]]])
      try await move("a", to: "earth")
      for name in ["a", "b"] { try await client.delete(Self.new, namespace: "default", name: name) }
      var seen: [String] = []
      for try await event in watch {
        let (type, object): (String, Value)
        switch event {
        case .added(let value): (type, object) = ("ADDED", value)
        case .modified(let value): (type, object) = ("MODIFIED", value)
        case .deleted(let value): (type, object) = ("DELETED", value)
        default: continue
        }
        #expect(object["spec"]["address"] == "mars:1")
        seen.append("\(type) \(object["metadata"]["name"].string ?? "")")
        if seen.last == "DELETED b" { break }
      }
      #expect(seen == ["ADDED a", "ADDED b", "MODIFIED b", "DELETED a", "DELETED b"])
    }
  }

  @Test("serve watches, and end them where they fail")
  func watches() async throws {
    try await with { client, _, _ in
      let start = try await client.list(Self.old, namespace: "default")["metadata"][
        "resourceVersion"]
      let watch = try await client.watch(
        Self.old, namespace: "default", resourceVersion: start.string ?? "", timeoutSeconds: 30)
      var events = watch.makeAsyncIterator()
      try await client.create(
        Self.new, namespace: "default", site("a", ["host": "earth", "port": "1"]))
      guard case .added(let object)? = try await events.next() else {
        throw FixtureError("no object was added")
      }
      #expect(object["apiVersion"] == "example.com/v1")
      #expect(object["spec"] == ["address": "earth:1"])

      try await client.create(
        Self.new, namespace: "default", site("b", ["host": "moon", "port": "1"]))
      let failure = "conversion webhook for example.com/v2, Kind=Site failed: there is no way"
      do {
        while try await events.next() != nil {}
        Issue.record("the watch ended without an error")
      } catch let error as StatusError {
        #expect(error.message == failure)
      }
      do {
        _ = try await client.get(Self.old, namespace: "default", name: "b")
        Issue.record("what can't be converted was read")
      } catch let error as StatusError {
        #expect(error.code == 500)
        #expect(error.message == failure)
      }
    }
  }

  @Test("show objects to admission webhooks in the version that these know")
  func admission() async throws {
    try await with { client, _, _ in
      let judge = try await WebhookFixture { _ in
        let patch: Value = [["op": "replace", "path": "/spec/address", "value": "venus:3"]]
        return [
          "allowed": true, "patchType": "JSONPatch", "patch": Value(Base64.encode(patch.json)),
        ]
      }
      var entry = judge.entry(about: ["sites"])
      entry["rules"][0]["apiVersions"] = ["v1"]
      entry["matchConditions"] = [["name": "converted", "expression": "has(object.spec.address)"]]
      try await client.create(
        .mutatingWebhooks, ["metadata": ["name": "m"], "webhooks": [entry]])
      let made = try await client.create(
        Self.new, namespace: "default", site("a", ["host": "earth", "port": "1"]))
      #expect(made["spec"] == ["host": "venus", "port": "3"])
      #expect(judge.requests.map { $0["object"]["spec"] } == [["address": "earth:1"]])
      await judge.stop()
    }
  }
}
