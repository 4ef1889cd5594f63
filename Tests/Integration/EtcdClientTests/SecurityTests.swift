import EtcdClient
import TestKit
import Testing

/// TLS and logins, on a member of each store that has both.
@Suite("The client library, secured", .serialized, .timeLimit(.minutes(2)), .needs("martlet", "etcd", "openssl"))
struct SecurityTests {
  @Test("checks the server, logs in, and again when the login has run out", arguments: Stores.all)
  func logins(_ store: StoreCluster.Implementation) async throws {
    let certificates = try TestCertificates()
    for authority in ["ca", "other"] { try certificates.issueAuthority(authority) }
    for name in ["server", "worker"] { try certificates.issue(name, by: "ca") }
    let cluster = try StoreCluster(
      store,
      flags: [
        "--cert-file", certificates.path("server.crt"), "--key-file", certificates.path("server.key"),
        "--trusted-ca-file", certificates.path("ca.crt"), "--auth-token", "simple", "--auth-token-ttl", "1",
      ], secured: .clients)
    func client(_ username: String?, _ password: String?, ca: String = "ca") throws -> Etcd {
      var configuration = Etcd.Configuration(endpoints: [cluster.members[0].endpoint])
      configuration.tls = Etcd.TLS(
        trustedCA: .file(certificates.path("\(ca).crt")), certificate: .file(certificates.path("worker.crt")),
        key: .file(certificates.path("worker.key")))
      configuration.username = username
      configuration.password = password
      configuration.requestTimeout = .seconds(10)
      return try Etcd(configuration)
    }
    // This client connects before authentication is enabled.
    let worker = try client("worker", "secret")
    try await worker.put("work/a", "1")
    let watch = try await worker.watch(.prefix("work/"))
    try enableLogins(at: cluster.members[0].endpoint, certificates)
    try await worker.put("work/a", "2")

    func code(_ body: () async throws -> Void) async -> EtcdClientError.Code? {
      await #expect(throws: EtcdClientError.self) { try await body() }?.code
    }
    #expect(await code { try await worker.put("other", "2") } == .permissionDenied)
    #expect(await code { _ = try await worker.watch("other") } == .permissionDenied)
    let start = ContinuousClock.now
    #expect(await code { try await client("worker", "wrong").put("work/a", "3") } == .authenticationFailed)
    #expect(ContinuousClock.now - start < .seconds(5), "a wrong password is no reason to try again")
    #expect(await code { try await client(nil, nil).put("work/a", "3") } == .usernameEmpty)
    var suspicious = try client("worker", "secret", ca: "other")
    suspicious.requestTimeout = .seconds(1)
    let stranger = suspicious
    let distrust = await #expect(throws: EtcdClientError.self) { try await stranger.put("work/a", "3") }
    #expect(distrust?.code == .unavailable)
    #expect(distrust?.message.hasSuffix("is an unknown CA") == true, "\(String(describing: distrust))")

    // The store forgets a token that nobody used for a second.
    let watcher = try client("worker", "secret")
    #expect(try await watcher.get("work/a")?.valueString == "2")
    try await Task.sleep(for: .seconds(2.5))
    _ = try await watcher.watch(.prefix("work/"), from: 2)
    try await worker.put("work/a", "4")
    var seen: [String] = []
    for try await event in watch {
      seen.append(event.keyValue.valueString)
      if seen.count == 2 { break }
    }
    #expect(seen == ["2", "4"])
  }

  /// Creates the users `root` and `worker`, gives `worker` access to `work/`, and enables authentication.
  private func enableLogins(at endpoint: String, _ certificates: TestCertificates) throws {
    let flags = [
      "ctl", "--endpoints", "https://\(endpoint)", "--cacert", certificates.path("ca.crt"),
      "--cert", certificates.path("worker.crt"), "--key", certificates.path("worker.key"),
    ]
    let commands = [
      "user add root:secret", "role add root", "user grant-role root root", "user add worker:secret", "role add worker",
      "role grant-permission --prefix=true worker readwrite work/", "user grant-role worker worker", "auth enable",
    ]
    for command in commands {
      let outcome = try Peers.martlet!.run(flags + command.split(separator: " ").map(String.init))
      guard outcome.status == 0 else { throw ProgramError("\(command): \(outcome.errors)") }
    }
  }
}
