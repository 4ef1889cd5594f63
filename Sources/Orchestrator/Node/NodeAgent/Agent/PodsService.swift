import KubeAPI
import KubeSchema
import PluginRPC
import SwiftProtobuf
import Synchronization

/// kubelet's gRPC service `v1alpha1.Pods`, at which programs on the node read its pods without the API server.
///
/// A pod's status is the one that its worker has decided last, whether or not the API has it. The service keeps no
/// copies: a watch asks the worker again whenever that has run, so it may skip states but always ends at the last.
final class PodsService: Sendable {
  /// Where the service gets its pods.
  struct Source: Sendable {
    /// The UIDs of all pods; nil until the node knows them.
    let uids: @Sendable () async -> [String]?
    let pod: @Sendable (_ uid: String) async -> Value?
  }

  private enum EventType: UInt8 {
    case added = 1
    case modified, deleted, initialSyncComplete
  }

  private struct Watch {
    /// The UIDs of the pods that may have changed.
    var stale: Set<String> = []
    let signal: AsyncStream<Void>.Continuation
  }

  private static let mostWatches: Int = 100

  private let watches: Mutex<(next: Int, open: [Int: Watch])> = Mutex((0, [:]))

  /// Notes that a pod may have come, changed or gone.
  func podChanged(_ uid: String) {
    watches.withLock { watches in
      for number in watches.open.keys {
        watches.open[number]?.stale.insert(uid)
        watches.open[number]?.signal.yield()
      }
    }
  }

  func methods(_ source: Source) -> [String: RPCServer.Method] {
    [
      "/v1alpha1.Pods/ListPods": RPCServer.Method { _ in
        var response: [UInt8] = []
        for uid in try await Self.uids(source) {
          if let pod: Value = await source.pod(uid) { response += Self.field(1, pod) }
        }
        return response
      },
      "/v1alpha1.Pods/GetPod": RPCServer.Method { request in
        _ = try await Self.uids(source)
        // The request has the layout of this wrapper: one string.
        let uid: String = try Google_Protobuf_StringValue(serializedBytes: request).value
        guard let pod: Value = await source.pod(uid) else { throw RPCError(.notFound, "pod with UID \(uid) not found") }
        return Self.field(1, pod)
      },
      "/v1alpha1.Pods/WatchPods": .streaming { send in try await self.watch(source, send) },
    ]
  }

  private func watch(_ source: Source, _ send: RPCServer.Method.Send) async throws {
    let (signals, signal) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
    let number: Int = try watches.withLock { watches in
      guard watches.open.count < Self.mostWatches else { throw RPCError(.resourceExhausted, "too many watches") }
      watches.next += 1
      watches.open[watches.next] = Watch(signal: signal)
      return watches.next
    }
    defer { watches.withLock { $0.open[number] = nil } }
    var sent: [String: Value] = [:]
    func update(_ uid: String) async throws {
      let pod: Value? = await source.pod(uid)
      let last: Value? = exchange(&sent[uid], with: pod)
      guard pod != last, let shown: Value = pod ?? last.map(Self.identity) else { return }
      let type: EventType = if case .none = pod { .deleted } else if case .none = last { .added } else { .modified }
      try await send([8, type.rawValue] + Self.field(2, shown))
    }
    for uid in try await Self.uids(source) { try await update(uid) }
    try await send([8, EventType.initialSyncComplete.rawValue])
    for await _ in signals {
      let stale: Set<String> = watches.withLock { watches in
        defer { watches.open[number]?.stale = [] }
        return watches.open[number]?.stale ?? []
      }
      for uid in stale.sorted() { try await update(uid) }
    }
  }

  private static func uids(_ source: Source) async throws -> [String] {
    guard let uids: [String] = await source.uids() else {
      throw RPCError(.failedPrecondition, "Kubelet is initializing")
    }
    return uids.sorted()
  }

  private static func identity(of pod: Value) -> Value {
    let metadata: Value = pod["metadata"]
    return ["metadata": ["name": metadata["name"], "namespace": metadata["namespace"], "uid": metadata["uid"]]]
  }

  /// A protobuf field of bytes that holds a `v1.Pod`.
  private static func field(_ number: UInt32, _ pod: Value) -> [UInt8] {
    let message: [UInt8] = ProtobufForm(of: ["apiVersion": "v1", "kind": "Pod"])?.message(json: pod.json) ?? []
    var bytes: [UInt8] = []
    bytes.appendProtobufHead(number, length: message.count)
    return bytes + message
  }
}
