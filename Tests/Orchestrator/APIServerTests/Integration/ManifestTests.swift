import Foundation
import KubeAPI
import KubeClient
import Logging
import TestKit
import Testing

@testable import Manifests
@testable import RequestHandlers

@Suite("A folder of manifests", .timeLimit(.minutes(2)), .needs("curl"))
struct ManifestTests {
  private func map(_ name: String, _ value: String = "1", in namespace: String = "default") -> String {
    "---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: \(name), namespace: \(namespace)}\ndata: {v: '\(value)'}\n"
  }

  private func manifest(_ text: String) throws -> Manifest { try Manifest(name: "m.yaml", file: Array(text.utf8)) }

  private func start(_ folder: TemporaryDirectory, _ server: ServerFixture) throws -> Task<Void, Never> {
    var log = Logger(label: "test")
    log.logLevel = .critical
    let controller = ManifestController(
      directory: folder.path, client: try server.client(of: "controller-manager.kubeconfig"), tick: .milliseconds(25),
      log: log)
    return Task { await controller.run() }
  }

  private func value(of name: String, in namespace: String = "default", _ client: APIClient) async -> String? {
    (try? await client.get(.configMaps, namespace: namespace, name: name))?["data"]["v"].string
  }

  private func waitForEvent(_ start: String, _ client: APIClient, type: String = "Warning") async throws {
    try await waitFor(start) {
      try await client.list(.events, namespace: "kube-system")["items"].elements.contains {
        $0["type"].string == type && $0["message"].string?.hasPrefix(start) == true
      }
    }
  }

  @Test("files are read as people save them")
  func reading() throws {
    let plain = try manifest(map("a") + map("b"))
    let saved = "\u{FEFF}# two\n" + map("a") + "--- # nothing\n" + map("b") + "---"
    let other = try manifest(saved.replacingOccurrences(of: "\n", with: "\r\n"))
    #expect(other.checksum == plain.checksum)
    #expect(other.objects.map(\.line) == [3, 9])
    let list = #"{"apiVersion": "v1", "kind": "SecretList", "items": [{"metadata": {"name": "s", "uid": "u"}}]}"#
    #expect(
      try manifest(list).objects.map(\.value) == [["metadata": ["name": "s"], "apiVersion": "v1", "kind": "Secret"]])
    let merged = try manifest(
      "apiVersion: v1\nkind: K\nmetadata: &m {name: a, x: b}\ndata: {<<: *m, x: c}\nt: |\n  l\n---\n")
    #expect(merged.objects[0].value["data"] == ["x": "c", "name": "a"])
    #expect(merged.objects[0].value["t"] == "l\n")
    #expect(try manifest("# nothing\n").checksum == Manifest.empty.checksum)
    for encoding in [String.Encoding.utf16, .utf16BigEndian, .utf8] {
      let file = try #require(("# two\n" + map("a") + map("b")).replacing("\n", with: "\r").data(using: encoding))
      #expect(try Manifest(name: "m.yaml", file: Array(file)).checksum == plain.checksum)
    }
    let json = plain.objects.map(\.value.jsonString)
    for between in ["", "\n", " # next\n"] {
      #expect(try manifest(json.joined(separator: between)).checksum == plain.checksum)
    }
    #expect(try manifest("%YAML 1.1\n" + map("a") + "...\n%YAML 1.1\n" + map("b")).checksum == plain.checksum)

    let broken = [
      map("a") + "---\nkind: Secret\ndata: sesame: x\n": "m.yaml:8: mapping values are not allowed in this context",
      map("a") + "---\n\nkind: Pod\n": "m.yaml:8: an object needs apiVersion and kind",
      map("a") + map("a"): "m.yaml:7: ConfigMap \"a\" is already defined on line 2",
      "a:\n\tb: 1": "m.yaml:2: found character that cannot start any token (the line is indented with a tab)",
      "a:\u{A0}1\nb: 2": "m.yaml:2: mapping values are not allowed in this context (line 1 has a no-break space)",
      "{}\n{},": "m.yaml:2: text follows the end of a document",
      "words": "m.yaml:1: not a Kubernetes object",
    ]
    for (text, message) in broken {
      #expect(throws: Manifest.Failure(message)) { try manifest(text) }
    }
  }

  @Test("a file that is not understood to its last byte is refused whole")
  func remainders() throws {
    let json = try manifest(map("a")).objects[0].value.jsonString
    let other = String(map("b").dropFirst(4))
    let texts = [
      json + json.dropLast(), json + ",\n" + json, json + "\n" + other, map("a") + "...\n" + other,
      String(map("a").dropFirst(4)).replacing(/(?m)^/, with: " ") + "\n" + other, "# lost\n\0\0\0", "%what",
      "apiVersion: v1\nkind: List\nitem: [\(json)]", "", "\n", "\u{FEFF}",
    ]
    for text in texts { #expect(throws: Manifest.Failure.self, "\(text)") { try manifest(text) } }
  }

  @Test("messages about a Secret don't show its values")
  func secrets() throws {
    let secret = try manifest("{apiVersion: v1, kind: Secret, metadata: {name: s}, stringData: {a: 1234, b: sesame}}")
    #expect(secret.objects[0].hidingSecrets(in: "a is 1234, b \"sesame\"") == "a is (hidden), b \"(hidden)\"")
  }

  @Test("another user's writer is known by inotify")
  func writerWatch() async throws {
    let (folder, writers) = (TemporaryDirectory(), WriterWatch())
    let path = try folder.write("a.yaml", "old")
    writers.watch([folder.path + "/"])
    #expect(!writers.isBeingWritten(path))
    let writer = open(path, O_WRONLY | O_TRUNC | O_CLOEXEC)
    writers.watch([folder.path + "/"])
    #expect(writers.isBeingWritten(path))
    close(writer)
    try await waitFor("the close") { !writers.isBeingWritten(path) }
  }

  @Test("a file that is skipped, dangles, or went with the whole folder is not deleted")
  func missingFiles() throws {
    let top = TemporaryDirectory()
    let (files, folder) = (FileManager.default, ManifestFolder(path: top.path + "/m"))
    let names = ["gone.yaml", "sub/gone.yaml", "skipped.yaml", "off/a.yaml", "link.yaml"]
    for name in names { try top.write("m/" + name, "") }
    let identities = folder.list().identities
    for name in ["gone.yaml", "sub", "skipped.yaml", "link.yaml"] {
      try files.removeItem(atPath: "\(folder.path)/\(name)")
    }
    for name in ["skipped.yaml", "off"] { try top.write("m/\(name).skip", "") }
    try files.createSymbolicLink(atPath: folder.path + "/link.yaml", withDestinationPath: "nowhere")
    #expect(names.filter { folder.isDeleted($0, since: identities) } == ["gone.yaml", "sub/gone.yaml"])
    try files.moveItem(atPath: folder.path, toPath: top.path + "/away")
    #expect(!folder.isDeleted("gone.yaml", since: identities))
    try files.createDirectory(atPath: folder.path, withIntermediateDirectories: false)
    #expect(!folder.isDeleted("gone.yaml", since: identities))
  }

  @Test("a slow or failed writer prunes nothing; comments alone and a deleted file do")
  func writers() async throws {
    let folder = TemporaryDirectory()
    let path = try folder.write("app.yaml", map("one") + map("two"))
    try await ServerFixture.with { server, admin in
      let running = try start(folder, server)
      defer { running.cancel() }
      func uid() async throws -> Value {
        try await admin.get(.configMaps, namespace: "default", name: "two")["metadata"]["uid"]
      }
      try await waitFor("the maps") { await value(of: "two", admin) == "1" }
      let before = try await uid()

      let writer = FileHandle(fileDescriptor: open(path, O_WRONLY | O_TRUNC | O_CLOEXEC))
      try writer.write(contentsOf: Data(map("one", "2").utf8))
      try await waitForEvent("app.yaml is still being written", admin)
      #expect(await value(of: "one", admin) == "1")
      try writer.write(contentsOf: Data(map("two", "2").utf8))
      try writer.close()
      try await waitFor("the new content") { await value(of: "two", admin) == "2" }

      try folder.write("app.yaml", "")
      try await waitForEvent("app.yaml: the file is empty", admin)
      try folder.write("app.yaml", map("one", "3") + map("two", "3"))
      try await waitFor("the repair") { await value(of: "two", admin) == "3" }

      // Rename the file and drop one object. Once that object is pruned, the old file name has been processed.
      try folder.write("new.yaml", map("two", "4"))
      try FileManager.default.removeItem(atPath: path)
      try await waitFor("the deleted file's pruning") { await value(of: "one", admin) == nil }
      try await waitFor("the move") { await value(of: "two", admin) == "4" }
      #expect(try await uid() == before)
      try folder.write("new.yaml", "# nothing\n")
      try await waitFor("the comment's pruning") { await value(of: "two", admin) == nil }
    }
  }

  @Test("of two machines' files the one written last counts, and an edit counts whatever the clock says")
  func adoption() throws {
    let (old, new) = (try manifest(map("a")), try manifest(map("b")))
    let first = try #require(ManifestRecord(file: "m.yaml").adopting(old, written: 10, isEdited: false))
    #expect(first.adopting(old, written: 99, isEdited: true) == first)
    let second = try #require(first.adopting(new, written: 20, isEdited: false))
    #expect(second.objects.map(\.name) == ["b"] && second.leftovers.map(\.name) == ["a"])
    #expect(second.adopting(old, written: 10, isEdited: false) == nil)
    let third = try #require(second.adopting(old, written: 5, isEdited: true))
    #expect(third.adopting(new, written: 20, isEdited: false) == nil)
    #expect(ManifestRecord(third.configMap) == third)
  }

  @Test("it is applied, kept applied and pruned, and what is broken harms nothing")
  func life() async throws {
    let folder = TemporaryDirectory()
    try folder.write(
      "a/users.yml", map("early", in: "shop") + "---\n{apiVersion: x.io/v1, kind: Thing, metadata: {name: t}}")
    try folder.write(
      "z.yaml",
      """
      {apiVersion: v1, kind: Namespace, metadata: {name: shop}}
      ---
      apiVersion: apiextensions.k8s.io/v1
      kind: CustomResourceDefinition
      metadata: {name: things.x.io}
      spec:
        group: x.io
        scope: Cluster
        names: {plural: things, kind: Thing}
        versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
      """)
    try folder.write("web.yaml", map("one") + map("two") + map("three"))
    try folder.write("skipped.yaml", map("skipped"))
    try folder.write("skipped.yaml.skip", "")
    try await ServerFixture.with { server, admin in
      let running = try start(folder, server)
      defer { running.cancel() }
      try await waitFor("the thing") { try await admin.text("/apis/x.io/v1/things/t").status == 200 }
      try await waitFor("the maps") { await value(of: "three", admin) == "1" }
      #expect(await value(of: "early", in: "shop", admin) == "1")
      #expect(await value(of: "skipped", admin) == nil)

      try await admin.delete(.configMaps, namespace: "default", name: "one")
      try await admin.patch(.configMaps, namespace: "default", name: "two", .merge, ["data": ["v": "mine"]])
      try await waitFor("the return") { await value(of: "one", admin) == "1" }
      try await waitFor("the repair") { await value(of: "two", admin) == "1" }

      try folder.write("web.yaml", map("one") + "data: [")
      try await waitForEvent("web.yaml:6: ", admin)
      try folder.write("web.yaml", map("one") + map("Bad_Name"))
      try await waitForEvent("web.yaml:7: ConfigMap \"Bad_Name\": ", admin)
      #expect(await value(of: "two", admin) == "1")

      // One object moves to another file, one is taken out, and a whole file is skipped.
      let moved = try await admin.get(.configMaps, namespace: "default", name: "three")["metadata"]["uid"]
      try folder.write("a/users.yml.skip", "")
      try folder.write("other.yaml", map("three", "2"))
      try folder.write("web.yaml", map("one", "2"))
      try await waitFor("the pruning") { await value(of: "two", admin) == nil }
      try await waitFor("the move") { await value(of: "three", admin) == "2" }
      #expect(await value(of: "one", admin) == "2")
      #expect(try await admin.get(.configMaps, namespace: "default", name: "three")["metadata"]["uid"] == moved)
      #expect(await value(of: "early", in: "shop", admin) == "1")
    }
  }

  @Test("machines whose folders differ come to rest, and a restart writes nothing")
  func machines() async throws {
    let (first, second) = (TemporaryDirectory(), TemporaryDirectory())
    try first.write("web.yaml", map("web", "first"))
    try first.write("a.yaml", map("shared", "first") + map("own"))
    try await ServerFixture.with { server, admin in
      var running = [try start(first, server), try start(second, server)]
      defer { for task in running { task.cancel() } }
      try await waitFor("the first") { await value(of: "web", admin) == "first" }
      try await waitFor("the first") { await value(of: "own", admin) == "1" }
      try second.write("web.yaml", map("web", "second"))
      try second.write("b.yaml", map("shared", "second"))
      try await waitForEvent("web.yaml is not applied from \(first.path)", admin)
      try await waitForEvent("a.yaml:2: ConfigMap \"shared\" is managed by b.yaml", admin)
      try await waitFor("the second") { await value(of: "web", admin) == "second" }
      try await waitFor("the second") { await value(of: "shared", admin) == "second" }

      let before = try await admin.list(.configMaps)["items"]
      for task in running {
        task.cancel()
        await task.value
      }
      running = [try start(first, server), try start(second, server)]
      try await admin.delete(.configMaps, namespace: "default", name: "own")
      try await waitFor("the restart") { await value(of: "own", admin) == "1" }
      try await Task.sleep(for: .milliseconds(500))
      let after = try await admin.list(.configMaps)["items"]
      #expect(before.elements.filter { !after.elements.contains($0) }.map { ObjectKey($0).name } == ["own"])

      // Deleting the overridden files must not remove objects that the winning files define.
      for name in ["web.yaml", "a.yaml"] { try FileManager.default.removeItem(atPath: "\(first.path)/\(name)") }
      try await waitFor("the pruning") { await value(of: "own", admin) == nil }
      try first.write("last.yaml", map("last"))
      try await waitFor("a later tick") { await value(of: "last", admin) == "1" }
      #expect(await value(of: "web", admin) == "second")
      #expect(await value(of: "shared", admin) == "second")
    }
  }

  @Test("only what a file created is pruned, and what holds data only if it asks for that")
  func origins() async throws {
    func namespace(_ name: String, prune: Bool) -> String {
      let annotations = prune ? ", annotations: {martlet.io/prune: 'true'}" : ""
      return "---\n{apiVersion: v1, kind: Namespace, metadata: {name: \(name)\(annotations)}}\n"
    }
    let claim = """
      ---
      {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
       spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}}

      """
    let folder = TemporaryDirectory()
    let asking = ["adopted", "asks", "used"].map { namespace($0, prune: true) }.joined()
    let pinned = map("pin", in: "pinned").replacing(
      "pinned}", with: "pinned, annotations: {martlet.io/prune: 'false'}}")
    let holding = try folder.write(
      "holding.yaml",
      pinned + claim.replacing("name: data", with: "name: data, namespace: full") + namespace("pinned", prune: true))
    let full = try folder.write("full.yaml", namespace("full", prune: true))
    let path = try folder.write("app.yaml", asking + namespace("silent", prune: false) + claim + map("a") + map("b"))
    try folder.write("other.yaml", map("tenant", in: "used"))
    try await ServerFixture.with { server, admin in
      _ = try await admin.create(.namespaces, ["metadata": ["name": "adopted"]])
      _ = try await admin.create(.configMaps, namespace: "default", ["metadata": ["name": "a"]])
      let running = try start(folder, server)
      defer { running.cancel() }
      try await waitFor("the maps") { await value(of: "tenant", in: "used", admin) == "1" }
      try await waitFor("the maps") { await value(of: "b", admin) == "1" }
      try await admin.patch(.configMaps, namespace: "default", name: "b", .merge, ["data": ["mine": "x"]])
      try FileManager.default.removeItem(atPath: path)
      try await waitForEvent("app.yaml: Namespace \"adopted\" is not pruned, because no file", admin, type: "Normal")
      #expect(await value(of: "a", admin) == "1")
      #expect(await value(of: "b", admin) == nil)
      let all = try await admin.list(.namespaces)["items"].elements.map { AnyObjectView($0) }
      let names = all.filter { !$0.isBeingDeleted }.map(\.name)
      #expect(["adopted", "asks", "silent", "used"].filter(names.contains) == ["adopted", "silent", "used"])
      let kept = try await admin.get(.volumeClaims, namespace: "default", name: "data")
      #expect(!AnyObjectView(kept).isBeingDeleted)

      try await waitFor("the pin") { await value(of: "pin", in: "pinned", admin) == "1" }
      try await waitFor("the claim") { try await admin.find(.volumeClaims, namespace: "full", name: "data") != nil }
      try FileManager.default.removeItem(atPath: holding)
      try await waitForEvent(#"holding.yaml: Namespace "pinned" is not pruned, because its"#, admin, type: "Normal")
      try FileManager.default.removeItem(atPath: full)
      try await waitForEvent(#"full.yaml: Namespace "full" is not pruned, because its"#, admin, type: "Normal")
      for name in ["pinned", "full"] {
        let live = try await admin.get(.namespaces, name: name)
        #expect(!AnyObjectView(live).isBeingDeleted)
      }
    }
  }

  @Test("an object without an origin is pruned only if nothing points to another creator")
  func withoutOrigin() throws {
    let reference = try manifest(map("a")).objects[0].reference
    func isPruned(created: String, manager: Value) -> Bool {
      let live: Value = [
        "metadata": [
          "creationTimestamp": Value(created), "managedFields": [["manager": "martlet-manifests"], manager],
        ]
      ]
      let record: Value = ["metadata": ["creationTimestamp": "2026-01-02T00:00:00Z"]]
      return PruneRule.reasonToKeep(live, as: reference, record: record) == nil
    }
    let controller: Value = ["manager": "controllers", "subresource": "status"]
    #expect(isPruned(created: "2026-01-02T00:00:00Z", manager: controller))
    #expect(!isPruned(created: "2026-01-01T00:00:00Z", manager: controller))
    #expect(!isPruned(created: "2026-01-03T00:00:00Z", manager: ["manager": "kubectl-create"]))
  }

  @Test("an object stays until the last machine's file drops it", arguments: ["web.yaml", "other.yaml"])
  func lastCopy(name: String) async throws {
    let (first, second) = (TemporaryDirectory(), TemporaryDirectory())
    let older = try first.write("web.yaml", map("shared", "first"))
    try await ServerFixture.with { server, admin in
      let stopped = try start(first, server)
      defer { stopped.cancel() }
      try await waitFor("the first") { await value(of: "shared", admin) == "first" }
      stopped.cancel()
      await stopped.value
      let before = try await admin.get(.configMaps, namespace: "default", name: "shared")["metadata"]["uid"]

      var running = [try start(second, server)]
      defer { for task in running { task.cancel() } }
      let newer = try second.write(name, map("shared", "second") + map("own"))
      try await waitFor("the second") { await value(of: "own", admin) == "1" }
      try FileManager.default.removeItem(atPath: newer)
      try await waitFor("the pruning") { await value(of: "own", admin) == nil }

      running.append(try start(first, server))
      try await waitFor("the takeover") { await value(of: "shared", admin) == "first" }
      #expect(try await admin.get(.configMaps, namespace: "default", name: "shared")["metadata"]["uid"] == before)
      try FileManager.default.removeItem(atPath: older)
      try await waitFor("the last pruning") { await value(of: "shared", admin) == nil }
    }
  }
}
