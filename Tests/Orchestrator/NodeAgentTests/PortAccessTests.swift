import HTTPServer
import HostEnvironment
import KubeAPI
import Logging
import Synchronization
import Testing

@testable import Containers
@testable import NodeAgent

@Suite("Who may ask at a node's port") struct PortAccessTests {
  /// An API server that knows the token `good`, whose user may get `metrics` and `proxy`.
  private final class Reviewer: Sendable {
    struct State {
      var asked: [Value] = []
      var now = MonotonicTime.now
      var isAway = false
    }
    let state = Mutex(State())

    var count: Int { state.withLock { $0.asked.count } }

    func access() -> PortAccess {
      PortAccess(
        nodeName: "n", logger: Logger(label: "test"), now: { self.state.withLock { $0.now } },
        review: { _, spec in
          if self.state.withLock({ $0.isAway }) { throw PreparationError("away") }
          self.state.withLock { $0.asked.append(spec) }
          if spec.has("token") {
            return ["authenticated": Value(spec["token"] == "good"), "user": ["username": "u", "groups": ["g"]]]
          }
          let wanted = spec["resourceAttributes"]
          let isKnown = wanted["subresource"] == "metrics" || wanted["subresource"] == "proxy"
          return ["allowed": Value(wanted["verb"] == "get" && isKnown)]
        })
    }
  }

  private func status(_ access: PortAccess, _ path: String, _ authorization: String? = "Bearer good") async throws
    -> Int
  {
    var fields = HTTPFields()
    if let authorization { fields.append("authorization", authorization) }
    let request = HTTPRequest(
      method: "GET", target: try #require(RequestTarget(path)), fields: fields, body: [],
      connection: ConnectionFacts(peerAddress: "192.0.2.1", isSecure: true, clientCertificate: nil))
    return await access.refusal(of: request)?.status ?? 200
  }

  @Test func `a token opens what its user may get`() async throws {
    let reviewer = Reviewer()
    let access = reviewer.access()
    for header in [nil, "Bearer", "Basic good", "Bearer " + String(repeating: "x", count: 20_000)] as [String?] {
      #expect(try await status(access, "/metrics", header) == 401)
    }
    #expect(reviewer.count == 0)
    #expect(try await status(access, "/metrics", "Bearer bad") == 401)
    #expect(try await status(access, "/metrics/cadvisor") == 200)
    let expected: Value = [
      "user": "u", "groups": ["g"],
      "resourceAttributes": [
        "verb": "get", "version": "v1", "resource": "nodes", "subresource": "metrics", "name": "n",
      ],
    ]
    #expect(reviewer.state.withLock { $0.asked.last } == expected)
    for (path, code) in [("/pods", 200), ("/stats/summary", 403), ("/logs/", 403), ("/exec/a/b/c", 403)] {
      #expect(try await status(access, path) == code, "\(path)")
    }
  }

  @Test func `the proxy subresource doesn't cover flags, status and checkpoints`() {
    for (path, needed) in ["flagz": "configz", "statusz": "statusz", "checkpoint": "checkpoint"] {
      #expect(PortAccess.attributes(method: "GET", segments: [path]).subresources == [needed])
    }
  }

  @Test func `answers are kept for a while, and wrong tokens don't push them out`() async throws {
    let reviewer = Reviewer()
    let access = reviewer.access()
    #expect(try await status(access, "/metrics") == 200)
    for number in 0..<PortAccess.Limits.answers + 10 { _ = try await status(access, "/metrics", "Bearer \(number)") }
    reviewer.state.withLock { $0.isAway = true }
    #expect(try await status(access, "/metrics") == 200)
    reviewer.state.withLock { $0.now += PortAccess.Limits.user }
    #expect(try await status(access, "/metrics") == 503)
  }
}
