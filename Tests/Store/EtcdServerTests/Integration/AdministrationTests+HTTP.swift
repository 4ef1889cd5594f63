import EtcdProto
import EtcdServer
import EtcdWire
import Foundation
import HTTP2
import MVCC
import Primitives
import Replica
import SwiftProtobuf
import Synchronization
import TestKit
import Testing

extension AdministrationTests {
  @Test("The HTTP endpoints on the same port", .needs("curl"))
  func endpoints() async throws {
    try await World.with { world, client in
      try await client.put("a", "1")
      func get(_ path: String, _ options: [String] = []) async -> String {
        await withCheckedContinuation { continuation in
          Thread {
            continuation.resume(
              returning: run(
                "curl", ["-s", "-w", " %{http_code}", "http://127.0.0.1:\(world.port)\(path)"] + options))
          }.start()
        }
      }
      #expect(
        await get("/version")
          == #"{"etcdserver":"\#(EtcdServerSettings.reportedVersion)","etcdcluster":"3.7.0"} 200"#)
      #expect(await get("/health") == #"{"health":"true","reason":""} 200"#)
      #expect(await get("/livez") == "ok\n 200")
      #expect(await get("/readyz?verbose").contains("[+]linearizable_read ok\n"))
      #expect(await get("/readyz/non_learner") == "ok\n 200")
      #expect(await get("/readyz/nothing") == "404 page not found\n 404")
      #expect(
        await get("/readyz?verbose&exclude=linearizable_read&exclude=data_corruption")
          == "[+]serializable_read ok\n[+]non_learner ok\nok\n 200")
      #expect(await get("/nothing") == "404 page not found\n 404")
      let http2 = "--http2-prior-knowledge"
      #expect(await get("/health", [http2]) == #"{"health":"true","reason":""} 200"#)
      #expect(await get("/health", [http2, "-X", "PUT"]) == "Method Not Allowed\n 405")
      #expect(await get("/v3/kv/range", [http2, "-d", #"{"key":"YQ\u003d="}"#]).contains(#""value":"MQ==""#))
      let metrics = await get("/metrics")
      #expect(metrics.contains("etcd_server_has_leader 1\n"))
      #expect(metrics.contains(#"grpc_server_handled_total{grpc_code="OK",grpc_method="Put""#))
      #expect(metrics.contains(#"etcd_server_client_requests_total{client_api_version="unknown",type="unary"}"#))
      world.front.setLeader(false)
      #expect(await get("/health") == "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n 503")
      #expect(await get("/health?serializable=true").hasSuffix("200"))
      var alarm = Etcdserverpb_AlarmRequest()
      alarm.action = .activate
      alarm.alarm = .corrupt
      let _: Etcdserverpb_AlarmResponse = try await client.call("Maintenance/Alarm", alarm)
      #expect(
        await get("/readyz/data_corruption?exclude=data_corruption")
          == "[-]data_corruption failed: alarm activated: CORRUPT\n\n 503")
    }
  }
}

private func run(_ program: String, _ arguments: [String]) -> String {
  do { return try Program(path: "/usr/bin/env").run([program] + arguments).output } catch { return "\(error)" }
}
