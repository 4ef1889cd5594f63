import KubeAPI
import PluginRPC
import SwiftProtobuf
import Synchronization
import TestKit
import Testing

@testable import NodeAgent

@Suite("The node's pods API", .timeLimit(.minutes(1))) struct PodsServiceTests {
  private final class Pods: Sendable {
    let byUID: Mutex<[String: Value]> = Mutex([:])
  }

  @Test func `a watch lists the pods, and then follows them`() async throws {
    let (folder, pods, service) = (TestFolder(), Pods(), PodsService())
    func set(_ uid: String, name: String?) {
      pods.byUID.withLock { $0[uid] = name.map { ["metadata": ["uid": Value(uid), "name": Value($0)]] } }
      service.podChanged(uid)
    }
    set("1", name: "first")
    let source: PodsService.Source = PodsService.Source(
      uids: { pods.byUID.withLock { Array($0.keys) } }, pod: { uid in pods.byUID.withLock { $0[uid] } })
    let socket: String = folder.path + "/s"
    let server = Task { try await RPCServer.serve(socket: socket, methods: service.methods(source)) }
    defer { withExtendedLifetime(folder) { server.cancel() } }
    let client: RPCClient = RPCClient(socket: socket, service: "v1alpha1.Pods")
    while await !client.isListening() { try await Task.sleep(for: .milliseconds(10)) }

    func get(_ uid: String) async throws -> Google_Protobuf_BytesValue {
      try await client.call("GetPod", Google_Protobuf_StringValue(uid), timeout: .seconds(30))
    }
    #expect(try await String(decoding: get("1").value, as: UTF8.self).contains("first"))
    await #expect(throws: RPCError(.notFound, "pod with UID 2 not found")) { try await get("2") }

    // An event's first field is its type, as this wrapper's only field.
    let (events, sink) = AsyncStream<Int32>.makeStream()
    let watch = Task {
      defer { sink.finish() }
      try await client.stream("WatchPods", Google_Protobuf_Empty()) { (event: Google_Protobuf_Int32Value) in
        sink.yield(event.value)
      }
    }
    defer { watch.cancel() }
    var types: [Int32] = []
    for await type in events {
      types.append(type)
      if types.count == 2 { set("2", name: "second") }
      if types.count == 3 { set("1", name: "renamed") }
      if types.count == 4 { set("2", name: nil) }
      if types.count == 5 { break }
    }
    #expect(types == [1, 4, 1, 2, 3])
  }
}
