import EtcdMessages
import EtcdProto
import EtcdTools
import EtcdTransport
import Foundation
import Linux
import LoadGenerator
import Primitives
import SwiftProtobuf
import TLSTrust

/// The store under test in `martlet bench`. The benchmark's keys are deleted from it afterwards.
struct BenchTarget {
  private let settings: MessageClient.Settings
  /// The version of etcd's API that the store reports.
  let version: String
  /// The voting members; the number of endpoints where the store doesn't show this user its member list.
  let memberCount: Int
  /// Whether the members use TLS among themselves.
  let securesPeers: Bool

  /// Checks that every endpoint answers.
  init(_ settings: MessageClient.Settings) async throws {
    self.settings = settings
    var version = ""
    for endpoint in settings.endpoints {
      guard endpoint.socketPath == nil else { throw UsageFailure("bench takes TCP endpoints only, not \(endpoint)") }
      var single = settings
      single.endpoints = [endpoint]
      let client = MessageClient(single)
      defer { client.close() }
      do throws(StoreError) {
        let status: Etcdserverpb_StatusResponse = try await client.call(
          "Maintenance/Status", Etcdserverpb_StatusRequest(), isSafe: true)
        version = status.version
      } catch {
        throw StartFailure("the store at \(endpoint) can't be used: \(error.message)").caused(by: error)
      }
    }
    self.version = version
    let client = MessageClient(settings)
    defer { client.close() }
    let list: Etcdserverpb_MemberListResponse? = try? await client.call(
      "Cluster/MemberList", Etcdserverpb_MemberListRequest(), isSafe: true)
    memberCount = max(list?.members.count { !$0.isLearner } ?? settings.endpoints.count, 1)
    securesPeers = list?.members.flatMap(\.peerUrls).contains { $0.hasPrefix("https:") } ?? false
  }

  /// The endpoints, for people.
  var place: String { settings.endpoints.map { "\($0)" }.joined(separator: ",") }

  var usesTLS: Bool { settings.endpoints.contains(where: \.isSecure) }

  /// False also where this user may not read all keys.
  func isEmpty() async -> Bool {
    let client = MessageClient(settings)
    defer { client.close() }
    var request = Etcdserverpb_RangeRequest()
    (request.key, request.rangeEnd, request.countOnly) = (Data([0]), Data([0]), true)
    let found: Etcdserverpb_RangeResponse? = try? await client.call("KV/Range", request, isSafe: true)
    return found?.count == 0
  }

  /// Runs the load and deletes its keys, also after Ctrl-C.
  func measure(_ load: WriteLoad) async throws -> Report {
    let client = MessageClient(settings)
    defer { client.close() }
    let prefix = "martlet-bench/\(String(format: "%08x", UInt32.random(in: .min ... .max)))/"
    var keys = try await CheckedPrefix(prefix, client)
    let (servers, token) = (try servers(), try await token(client))
    let progress = BenchProgress(load)
    TerminationSignal.install()
    let interruption = Task {
      await TerminationSignal.wait()
      if !Task.isCancelled { progress.interrupt() }
    }
    defer { interruption.cancel() }
    // The load blocks its thread, which must not be one of those that run tasks.
    let report: Report = try await withCheckedThrowingContinuation { continuation in
      Thread.detachNewThread {
        continuation.resume(
          with: Result { try load.run(on: servers, token: token, keyPrefix: prefix, observer: progress.show) })
      }
    }
    progress.clear()
    do { try await keys.remove(client) } catch {
      CtlOutput.complain(
        "Cleanup failed (\(error)). To delete the benchmark's keys: martlet ctl del --prefix \(prefix)")
    }
    guard !progress.isInterrupted else { throw CtlFailure(.interrupted, "interrupted") }
    return report
  }

  private func servers() throws -> [WriteLoad.Server] {
    try settings.endpoints.map { endpoint in
      let tls = endpoint.isSecure ? try TLSContext(settings.tls.configuration(for: ["h2"])) : nil
      return WriteLoad.Server(host: endpoint.host, port: endpoint.port, tls: tls)
    }
  }

  private func token(_ client: MessageClient) async throws -> String? {
    try await calling { try await client.connect() }
    return client.currentToken
  }
}
