import KubeAPI
import KubeClient
import TestKit
import Testing

@testable import APIServer
@testable import RequestHandlers

@Suite("Dual-stack Services", .timeLimit(.minutes(5)), .needs("curl"))
struct DualStackTests {
  private struct Services {
    let api: APIClient

    /// The addresses and families, or the error's message.
    private func outcome(_ write: () async throws -> Value) async throws -> String {
      do {
        let spec = try await write()["spec"]
        return (spec["clusterIPs"].strings + spec["ipFamilies"].strings).joined(separator: " ")
      } catch let error as StatusError { return error.message }
    }

    func create(_ name: String, _ spec: Value) async throws -> String {
      var service: Value = ["kind": "Service", "apiVersion": "v1", "metadata": ["name": Value(name)], "spec": spec]
      service["spec"]["ports"] = [["port": 80]]
      return try await outcome { try await api.create(.services, namespace: "default", service) }
    }

    func patch(_ name: String, _ spec: Value) async throws -> String {
      try await outcome { try await api.patch(.services, namespace: "default", name: name, .merge, ["spec": spec]) }
    }
  }

  private func withServer(
    _ ranges: String, store: MemoryStore = MemoryStore(), body: (Services) async throws -> Void
  ) async throws {
    let server = try await ServerFixture(store: store) { $0.serviceRange = ranges }
    let api = try APIClient(Kubeconfig(path: "\(server.directory.path)/kubeconfig"), userAgent: "test")
    try await body(Services(api: api))
    await server.stop()
  }

  @Test func `the second address comes and goes with the policy`() async throws {
    try await withServer("fd00::/64,10.96.0.0/30") { services in
      func check(_ found: String, _ suffix: String) { #expect(found.hasSuffix(suffix), "\(found)") }
      check(try await services.patch("kubernetes", [:]), "fd00::1 IPv6")
      check(try await services.create("a", ["clusterIP": "10.96.0.1"]), "10.96.0.1 IPv4")
      check(try await services.create("b", ["clusterIP": "fd00::1:0:b"]), "fd00::1:0:b IPv6")
      check(try await services.create("c", ["clusterIP": "FD00:0::1:0:B"]), "already allocated")
      check(try await services.patch("b", ["ipFamilyPolicy": "PreferDualStack"]), "fd00::1:0:b 10.96.0.2 IPv6 IPv4")
      // A full range of one family must not leak the other's address.
      let both: Value = ["clusterIP": "fd00::c", "ipFamilyPolicy": "RequireDualStack"]
      check(try await services.create("c", both), "range is full")
      check(try await services.patch("b", ["clusterIPs": ["fd00::1:0:b"]]), "to release the secondary cluster IP")
      check(try await services.patch("b", ["clusterIPs": ["fd00::1:0:b", "10.96.0.1"]]), "may not change once set")
      check(try await services.patch("a", ["ipFamilies": ["IPv6"]]), "as indicated by `ipFamilies[0]`")
      check(try await services.patch("a", ["ipFamilies": ["IPv4", "IPv6"]]), "multiple IP families are specified")
      check(try await services.patch("b", ["ipFamilyPolicy": "SingleStack"]), "fd00::1:0:b IPv6")
      check(try await services.create("c", both), "fd00::c 10.96.0.2 IPv6 IPv4")
    }
  }

  @Test func `a cluster that gains a family changes no Service`() async throws {
    let store = MemoryStore()
    try await withServer("10.96.0.0/24", store: store) { services in
      let preferring = try await services.create("a", ["clusterIP": "10.96.0.7", "ipFamilyPolicy": "PreferDualStack"])
      let requiring = try await services.patch("a", ["ipFamilyPolicy": "RequireDualStack"])
      #expect(preferring == "10.96.0.7 IPv4" && requiring.hasSuffix("not configured for dual-stack services"))
      try await services.api.delete(.serviceAccounts, namespace: "default", name: "default")
    }
    try await withServer("10.96.0.0/24,fd00::/112", store: store) { services in
      let preferring = try await services.patch("a", ["selector": ["app": "a"]])
      let requiring = try await services.patch("a", ["ipFamilyPolicy": "RequireDualStack"])
      #expect(preferring == "10.96.0.7 IPv4" && requiring.hasPrefix("10.96.0.7 fd00::"))
    }
  }
}
