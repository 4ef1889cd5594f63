import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import RequestHandlers

@Suite("An object that defaults make large", .timeLimit(.minutes(2)), .needs("curl"))
struct ObjectGrowthTests {
  private static let boxes = ResourceType(
    GroupVersionKind(group: "example.com", version: "v1", kind: "Box"), plural: "boxes", isNamespaced: false)
  private static let filler: Value = Value(String(repeating: "x", count: 10_000))

  /// `v1` has defaults; `v2`, in which objects are stored, has none at first.
  private static var definition: Value {
    func version(_ name: String, hasDefaults: Bool) -> Value {
      var (text, colour): (Value, Value) = (["type": "string"], ["type": "string"])
      if hasDefaults { (text["default"], colour["default"]) = (filler, "red") }
      let items: Value = ["type": "array", "items": ["type": "object", "properties": ["text": text]]]
      return [
        "name": Value(name), "served": true, "storage": Value(!hasDefaults),
        "selectableFields": [["jsonPath": ".colour"]],
        "schema": ["openAPIV3Schema": ["type": "object", "properties": ["items": items, "colour": colour]]],
      ]
    }
    return [
      "metadata": ["name": "boxes.example.com"],
      "spec": [
        "group": "example.com", "scope": "Cluster", "names": ["kind": "Box", "plural": "boxes"],
        "versions": [version("v1", hasDefaults: true), version("v2", hasDefaults: false)],
      ],
    ]
  }

  private func empties(_ count: Int) -> Value { .array([Value](repeating: [:], count: count)) }

  private func refusal(_ write: () async throws -> Void) async -> String {
    do { try await write() } catch { return (error as? StatusError).map { "\($0.code) \($0.message)" } ?? "\(error)" }
    return "nothing was refused"
  }

  /// All cases share one server, which takes longer to start than they take to run.
  @Test("is refused when it is written, and stays readable where it is stored") func bounded() async throws {
    let server = try await ServerFixture(store: MemoryStore(), isTimeless: false)
    do {
      let client = try APIClient(Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test")
      try await client.create(.customResourceDefinitions, Self.definition)
      await writes(client)
      try await reads(client, server)
    } catch {
      await server.stop()
      throw error
    }
    await server.stop()
  }

  private func writes(_ client: APIClient) async {
    let tooLarge = "413 Request entity too large: with its defaults, the object is larger than 3145728 bytes"
    let box: Value = [
      "kind": "Box", "apiVersion": "example.com/v1", "metadata": ["name": "a"], "items": empties(1_000),
    ]
    #expect(await refusal { try await client.create(Self.boxes, box) } == tooLarge)
    #expect(await refusal { _ = try await client.apply(Self.boxes, name: "a", box, manager: "test") } == tooLarge)

    // The service account's volume is mounted in each container, by the name that the pod gives it.
    let volume: Value = ["name": Value("kube-api-access-" + String(repeating: "x", count: 100_000))]
    let pod: Value = ["metadata": ["name": "a"], "spec": ["volumes": [volume], "containers": empties(100)]]
    let answer = await refusal { try await client.create(.pods, namespace: "default", pod) }
    #expect(answer.hasPrefix("413 Request entity too large: after admission plugins ran"))

    let constraint: Value = ["labelSelector": [:], "matchLabelKeys": Value([String](repeating: "a", count: 1_000))]
    let spread: Value = [
      "metadata": ["name": "a", "labels": ["a": Self.filler]],
      "spec": ["containers": empties(1), "topologySpreadConstraints": [constraint]],
    ]
    #expect(await refusal { try await client.create(.pods, namespace: "default", spread) }.hasPrefix("413"))
  }

  private func reads(_ client: APIClient, _ server: ServerFixture) async throws {
    for (name, count) in [("a", 250), ("b", 250), ("huge", 1_000)] {
      try await server.post(
        "/apis/example.com/v2/boxes",
        Value.object(["metadata": ["name": Value(name)], "items": empties(count)]).jsonString)
    }
    // A read applies the defaults of the stored version, and no others.
    func selected() async throws -> [String] {
      let answer = try await server.ask("/apis/example.com/v1/boxes?fieldSelector=colour=red,metadata.name=a")
      return try Value(json: answer.body)["items"].elements.compactMap { $0["metadata"]["name"].string }
    }
    #expect(try await selected() == [])
    var versions: Value = Self.definition["spec"]["versions"]
    versions[1]["schema"] = versions[0]["schema"]
    try await client.patch(
      .customResourceDefinitions, name: "boxes.example.com", .merge, ["spec": ["versions": versions]])
    // The list is 5 MB, of objects that are stored in 5 KB.
    let table = "application/json;as=Table;g=meta.k8s.io;v=v1"
    for type in ["application/json", "application/yaml", table] {
      let answer = try await server.ask(
        "/apis/example.com/v1/boxes?includeObject=Object", "--http1.1 -H 'Accept: \(type)'")
      let list = try Value(json: answer.body)
      let boxes = type == table ? list["rows"].elements.map { $0["object"] } : list["items"].elements
      let isDefaulted = boxes.map { $0["items"][249]["text"] == Self.filler }
      #expect(answer.field("content-length") == nil && isDefaulted == [true, true, false], "\(type)")
    }
    #expect(try await selected() == ["a"])
    try await client.delete(Self.boxes, name: "huge")
  }

  @Test("is written as JSON where block YAML would take too much memory") func yaml() {
    let lines = Value(String(repeating: "a\n", count: 250_000))
    #expect(Value.object(["data": lines]).fitsYAMLWriter)
    #expect(!(0..<400).reduce(lines) { inner, _ in ["a": inner] }.fitsYAMLWriter)
  }

  @Test("has a bounded number of its conflicts named") func conflicts() throws {
    let fields = Value.Object((1_000..<3_000).map { ("f:\($0)", [:]) })
    let set = FieldSet(["f:" + String(repeating: "k", count: 100_000): .object(fields)])
    let error = try #require(StatusError([ApplyConflict(entry: ["manager": "other"], fields: set)]))
    #expect(error.message.hasPrefix("Apply failed with 2000 conflicts") && error.details?.causes.count == 1_000)
    #expect(!error.value.isLonger(than: 3 << 20))
  }
}
