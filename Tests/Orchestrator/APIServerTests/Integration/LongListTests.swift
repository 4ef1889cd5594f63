import KubeAPI
import KubeClient
import KubeSchema
import Logging
import TestKit
import Testing

@testable import RequestHandlers

@Suite("A long list", .timeLimit(.minutes(2)), .needs("curl"))
struct LongListTests {
  @Test("is streamed, and has the same objects in every form")
  func streamed() async throws {
    let store = MemoryStore()
    let texts = (0..<150).map { String(repeating: "x", count: 30_000) + "\($0)" }
    for (number, text) in texts.enumerated() {
      let name = "map-\(1_000 + number)"
      let map: Value = [
        "kind": "ConfigMap", "apiVersion": "v1", "metadata": ["name": Value(name), "namespace": "long"],
        "data": ["text": Value(text)],
      ]
      try await store.set("/registry/configmaps/long/\(name)", map.jsonString)
    }
    let server = try await ServerFixture(store: store)
    do {
      for options in ["", "--compressed", "--http2", "-H 'Accept: \(ProtobufObject.mediaType)'"] {
        let answer = try await server.ask("/api/v1/namespaces/long/configmaps", "--http1.1 -A test \(options)")
        #expect(answer.field("content-length") == nil)
        #expect((answer.field("content-encoding") == "gzip") == (options == "--compressed"))
        let list = try options.hasPrefix("-H") ? ProtobufObject.decode(answer.body) : Value(json: answer.body)
        let isWhole = list["items"].elements.map { $0["data"]["text"].string } == texts
        #expect(isWhole && !list["metadata"]["resourceVersion"].isEmpty, "\(options)")
      }
      for path in ["long/configmaps", "long/configmaps/map-1000", "long/configmaps/absent", "long/secrets"] {
        let ending = try await server.ask("/api/v1/namespaces/\(path)", "-A test").body.suffix(2)
        #expect(ending.elementsEqual("}\n".utf8), "\(path)")
      }
      // An informer takes a list that is longer than the longest answer of its client.
      let client = try APIClient(
        Kubeconfig(path: server.directory.path + "/kubeconfig"), userAgent: "test", responseBytes: 64 << 10)
      let informer = Informer(.configMaps, client: client, namespace: "long", log: Logger(label: "test"))
      let running = Task { await informer.run() }
      await informer.waitUntilSynced()
      #expect(informer.list().count == texts.count)
      running.cancel()
      await running.value
    } catch {
      await server.stop()
      throw error
    }
    await server.stop()
  }

  @Test("is made of objects that the cache keeps packed, unless they are Secrets", arguments: ["pods", "secrets"])
  func packed(resource: String) {
    let packer = ObjectPacker()
    let common = (0..<400).map { String($0 * $0) }.joined(separator: ",")
    for number in 0..<3 {
      let text = Array("[\(number),\(common)]".utf8)
      let json = packer.pack(text, labels: .null, at: "/registry/\(resource)/ns/web-\(number)").json
      var appended: [UInt8] = [1, 2]
      json.append(to: &appended)
      #expect(json.text == text && appended == [1, 2] + text)
      #expect((json.heldBytes < text.count / 10) == (number > 0 && resource == "pods"))
    }
  }
}
