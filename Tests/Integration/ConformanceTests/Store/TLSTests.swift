import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Both ports under TLS: whose certificates count, what changes while a member runs.
  @Suite(.serialized, .needs("curl", "etcdctl", "openssl"))
  struct TLS {
    /// - Parameter seconds: a refused client tries for that long.
    private func run(
      _ cluster: StoreCluster, _ command: String, _ certificates: TestCertificates,
      authority: String = "ca", client: String? = nil, member: Int = 0, seconds: Int = 20
    ) throws -> Program.Outcome {
      var arguments = command.split(separator: " ").map(String.init)
      arguments += [
        "--endpoints", "https://\(cluster.members[member].endpoint)", "--dial-timeout", "\(seconds)s",
        "--command-timeout", "\(seconds)s", "--cacert", certificates.path("\(authority).crt"),
      ]
      if let client {
        arguments += [
          "--cert", certificates.path("\(client).crt"), "--key",
          certificates.path("\(client).key"),
        ]
      }
      return try Peers.etcdctl!.run(arguments, environment: ["ETCDCTL_API": "3"])
    }

    @Test("Clients show certificates, are named by them, and lose them")
    func clientCertificates() throws {
      let certificates = try TestCertificates()
      try certificates.issueAuthority("ca")
      try certificates.issueAuthority("other")
      try certificates.issue("server", by: "ca")
      for (name, authority) in [("alice", "ca"), ("root", "ca"), ("stranger", "other")] {
        try certificates.issue(name, by: authority)
      }
      try certificates.issue("printer", by: "ca", for: "serverAuth")
      try certificates.revoke([], by: "ca")
      let cluster = try StoreCluster(
        flags: [
          "--cert-file", certificates.path("server.crt"), "--key-file",
          certificates.path("server.key"), "--trusted-ca-file", certificates.path("ca.crt"),
          "--client-cert-auth", "--client-crl-file", certificates.path("ca.crl"),
        ], secured: .clients)
      func succeeds(_ command: String, _ client: String?, authority: String = "ca") throws -> Bool {
        try run(cluster, command, certificates, authority: authority, client: client).status == 0
      }
      func isRefused(_ client: String?, authority: String = "ca") throws -> Bool {
        try run(cluster, "get a", certificates, authority: authority, client: client, seconds: 1).status != 0
      }
      #expect(try succeeds("put a 1", "alice"))
      #expect(try isRefused(nil), "a client without a certificate")
      #expect(try isRefused("stranger"), "a client of another authority")
      #expect(try isRefused("printer"), "a certificate for servers")
      let log = cluster.log(of: 0)
      for reason in [
        "the certificate of \"stranger\" is not signed by any of the CAs in \(certificates.path("ca.crt"))",
        "the certificate of \"printer\" can't be used: its extended key usage is serverAuth",
      ] { #expect(log.contains(reason), "\(log)") }
      #expect(!log.contains(".build/"), "paths of the machine that built the program: \(log)")

      // Plain HTTP on the same port, for clients that would take HTTP/2 as well.
      let version = try Program(path: "/usr/bin/curl").run([
        "-s", "--cacert", certificates.path("ca.crt"), "--cert",
        certificates.path("alice.crt"), "--key", certificates.path("alice.key"),
        "https://\(cluster.members[0].endpoint)/version",
      ])
      #expect(version.output.contains("etcdserver"), "\(version.errors)")

      // A certificate's common name is its user.
      for command in [
        "user add root --no-password", "role add root", "user grant-role root root",
        "user add alice --no-password", "role add app", "role grant-permission app read a",
        "user grant-role alice app", "auth enable",
      ] {
        #expect(try succeeds(command, "alice"), "\(command)")
      }
      #expect(try run(cluster, "get a", certificates, client: "alice").output == "a\n1\n")
      #expect(
        try run(cluster, "get b", certificates, client: "alice").errors
          .contains("etcdserver: permission denied"))
      #expect(try succeeds("put b 1", "root"))

      // A new certificate and a longer list of revoked ones count without a restart.
      try certificates.issue("server", by: "other")
      try certificates.revoke(["alice"], by: "ca")
      usleep(1_200_000)
      #expect(try succeeds("get b", "root", authority: "other"))
      #expect(try isRefused("root", authority: "ca"))
      #expect(try isRefused("alice", authority: "other"), "a revoked certificate")
    }

    /// One that asks every client for a certificate.
    private func cluster(with certificates: TestCertificates, trusting trusted: String) throws -> StoreCluster {
      try StoreCluster(
        flags: [
          "--cert-file", certificates.path("server.crt"), "--key-file", certificates.path("server.key"),
          "--trusted-ca-file", trusted, "--client-cert-auth",
        ], secured: .clients)
    }

    @Test("An authority that issues is trusted without the root above it, as in etcd, and nobody else of that root")
    func issuingAuthority() throws {
      let certificates = try TestCertificates()
      try certificates.issueAuthority("root")
      try certificates.issueAuthority("issuing", by: "root")
      for (name, authority) in [("server", "issuing"), ("alice", "issuing"), ("stranger", "root")] {
        try certificates.issue(name, by: authority)
      }
      let trusted = certificates.path("issuing.crt")
      let cluster = try cluster(with: certificates, trusting: trusted)
      let put = try run(cluster, "put a 1", certificates, authority: "issuing", client: "alice")
      #expect(put.output == "OK\n", "\(put.errors)\(cluster.log(of: 0))")
      #expect(try run(cluster, "get a", certificates, authority: "issuing", client: "stranger", seconds: 1).status != 0)
      // Our own client looks at the server's certificate in the same way.
      let get = try Peers.martlet!.run([
        "ctl", "--endpoints", "https://\(cluster.members[0].endpoint)", "--cacert", trusted,
        "--cert", certificates.path("alice.crt"), "--key", certificates.path("alice.key"), "get", "a",
      ])
      #expect(get.output == "a\n1\n", "\(get.errors)")
    }

    @Test("An authority that issues is trusted beside a new root that has its old one's name, as in etcd")
    func renewedRoot() throws {
      let certificates = try TestCertificates()
      try certificates.issueAuthority("root")
      try certificates.issueAuthority("issuing", by: "root")
      try certificates.issue("alice", by: "issuing")
      try certificates.issueAuthority("root")
      try certificates.issue("server", by: "root")
      let trusted = certificates.path("trusted.crt")
      try ["issuing", "root"].map { try String(contentsOfFile: certificates.path("\($0).crt"), encoding: .utf8) }
        .joined().write(toFile: trusted, atomically: true, encoding: .utf8)
      let cluster = try cluster(with: certificates, trusting: trusted)
      let put = try run(cluster, "put a 1", certificates, authority: "root", client: "alice")
      #expect(put.output == "OK\n", "\(put.errors)\(cluster.log(of: 0))")
    }

    @Test("A client's own certificate may stand among the trusted ones, as in etcd, and lets in nobody else")
    func listedCertificate() throws {
      let certificates = try TestCertificates()
      for authority in ["ca", "other"] { try certificates.issueAuthority(authority) }
      for (name, authority) in [("server", "ca"), ("alice", "ca"), ("friend", "other"), ("stranger", "other")] {
        try certificates.issue(name, by: authority)
      }
      let trusted = certificates.path("trusted.crt")
      try ["ca", "friend"].map { try String(contentsOfFile: certificates.path("\($0).crt"), encoding: .utf8) }
        .joined().write(toFile: trusted, atomically: true, encoding: .utf8)
      let cluster = try cluster(with: certificates, trusting: trusted)
      for name in ["alice", "friend"] {
        let put = try run(cluster, "put a 1", certificates, client: name)
        #expect(put.output == "OK\n", "\(name): \(put.errors)\(cluster.log(of: 0))")
      }
      for name in ["stranger", nil] {
        #expect(try run(cluster, "get a", certificates, client: name, seconds: 1).status != 0, "\(name ?? "nobody")")
      }
    }

    @Test("Files that can't be used are named, each with the reason")
    func badFiles() throws {
      let certificates = try TestCertificates()
      try certificates.issueAuthority("ca")
      for name in ["server", "other"] { try certificates.issue(name, by: "ca") }
      let folder = TestFolder()
      let (own, key, foreign) = (
        certificates.path("server.crt"), certificates.path("server.key"), certificates.path("other.key")
      )
      let pair = ["--cert-file", own, "--key-file", key]
      for (flags, reason) in [
        (["--cert-file", own, "--key-file", foreign], "\(foreign) does not match the certificate \(own)"),
        (pair + ["--peer-cert-file", own, "--peer-key-file", foreign], "the private key \(foreign) does not match"),
        (["--cert-file", key, "--key-file", key], "\(key) holds no certificate"),
        (pair + ["--trusted-ca-file", "/nowhere/ca.crt"], "cannot read /nowhere/ca.crt: No such file"),
        (pair + ["--trusted-ca-file", own, "--client-crl-file", own], "\(own) holds no certificate revocation list"),
      ] {
        let outcome = try Peers.martlet!.run(
          ["store", "--data-dir", folder.path + "/data", "--listen-client-urls", "https://127.0.0.1:1"] + flags)
        #expect(outcome.status == 1 && outcome.errors.contains(reason), "\(outcome.errors)")
        #expect(!outcome.errors.contains(".build/"), "\(outcome.errors)")
      }
    }

    @Test("The API server and the kubelet name a key that doesn't match, too")
    func badFilesOfComponents() throws {
      let certificates = try TestCertificates()
      try certificates.issueAuthority("ca")
      for name in ["server", "other"] { try certificates.issue(name, by: "ca") }
      let folder = TestFolder()
      let (own, foreign) = (certificates.path("server.crt"), certificates.path("other.key"))
      let serving = ["--tls-cert-file", own, "--tls-private-key-file", foreign]
      let apiServer = ["apiserver", "--etcd-servers", "https://127.0.0.1:1"]
      for command in [
        apiServer + serving, apiServer + ["--etcd-certfile", own, "--etcd-keyfile", foreign],
        ["node", "--client-ca-file", certificates.path("ca.crt")] + serving,
      ] {
        let outcome = try Peers.martlet!.run(command + ["--data-dir", folder.path + "/data"])
        #expect(outcome.status == 1, "\(command)")
        #expect(outcome.errors.contains("\(foreign) does not match the certificate \(own)"), "\(outcome.errors)")
      }
    }

    @Test("Versions of TLS and cipher suites are those that the flags allow")
    func versionsAndCiphers() throws {
      let certificates = try TestCertificates()
      try certificates.issueAuthority("ca")
      try certificates.issue("server", by: "ca")
      func accepted(_ flags: [String], _ offers: [String]) throws -> [Bool] {
        let cluster = try StoreCluster(
          flags: [
            "--cert-file", certificates.path("server.crt"), "--key-file", certificates.path("server.key"),
          ] + flags, secured: .clients)
        return try offers.map { offer in
          try Program(path: "/bin/sh").run([
            "-c", "echo | openssl s_client -connect \(cluster.members[0].endpoint) \(offer)",
          ]).status == 0
        }
      }
      let one = "-tls1_2 -cipher ECDHE-ECDSA-AES256-GCM-SHA384"
      let other = "-tls1_2 -cipher ECDHE-ECDSA-AES128-GCM-SHA256"
      let older = try accepted(
        ["--tls-max-version", "TLS1.2", "--cipher-suites", "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"],
        [one, other, "-tls1_3"])
      #expect(older == [true, false, false])
      let newer = try accepted(["--tls-min-version", "TLS1.3"], [one, "-tls1_3"])
      #expect(newer == [false, true])
    }

    @Test("One port takes clients with TLS and without, where its URLs name both schemes")
    func bothSchemes() throws {
      let certificates = try TestCertificates()
      try certificates.issueAuthority("ca")
      try certificates.issue("server", by: "ca")
      let cluster = try StoreCluster(
        flags: [
          "--cert-file", certificates.path("server.crt"), "--key-file", certificates.path("server.key"),
        ], secured: .someClients)
      #expect(try run(cluster, "put a 1", certificates).status == 0)
      let plain = try Peers.etcdctl!.run(
        ["--endpoints", "http://\(cluster.members[0].endpoint)", "get", "a"], environment: ["ETCDCTL_API": "3"])
      #expect(plain.output == "a\n1\n", "\(plain.errors)")
    }

    @Test("RFC 9113, 9.2: TLS 1.2 or later, without compression, with the cipher suite that every server must have")
    func demandsOfHTTP2() throws {
      let folder = TestFolder()
      defer { withExtendedLifetime(folder) {} }
      let (certificate, key) = (folder.path + "/crt", folder.path + "/key")
      // The suite is one for RSA.
      try Program(path: "/bin/sh").setUp([
        "-c",
        "openssl req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN=server -keyout \(key) -out \(certificate)",
      ])
      let cluster = try StoreCluster(flags: ["--cert-file", certificate, "--key-file", key], secured: .clients)
      func connect(_ options: String, offering protocols: String = "h2") throws -> String {
        let endpoint = cluster.members[0].endpoint
        return try Program(path: "/bin/sh").run([
          "-c", "sleep 0.5 | openssl s_client -connect \(endpoint) -alpn \(protocols) \(options) 2>&1",
        ]).output
      }
      let answer = try connect("-tls1_2 -cipher ECDHE-RSA-AES128-GCM-SHA256 -curves P-256")
      for line in ["ALPN protocol: h2", "Compression: NONE", "Cipher is ECDHE-RSA-AES128-GCM-SHA256"] {
        #expect(answer.contains(line), "\(answer)")
      }
      #expect(try connect("", offering: "http/1.1,h2").contains("ALPN protocol: h2"), "as proxies do for gRPC")
      #expect(try connect("-tls1_1 -cipher ALL@SECLEVEL=0").contains("alert protocol version"))
    }

    @Test("Members know each other by certificates, and nobody else")
    func peerCertificates() throws {
      let certificates = try TestCertificates()
      try certificates.issueAuthority("ca")
      try certificates.issue("member", by: "ca")
      // The allowed name has a Kelvin sign, which only Unicode's equivalence takes for a K.
      try certificates.issue("Kim", by: "ca")
      let cluster = try StoreCluster(
        members: 3,
        flags: [
          "--peer-cert-file", certificates.path("member.crt"), "--peer-key-file",
          certificates.path("member.key"), "--peer-trusted-ca-file", certificates.path("ca.crt"),
          "--peer-client-cert-auth", "--peer-cert-allowed-cn", "member,\u{212A}im", "--auto-tls",
        ], secured: .both)
      // The client port's certificate signs itself: it is its own authority.
      for member in 0..<3 {
        let outcome = try Peers.etcdctl!.run(
          [
            "put", "k\(member)", "v", "--cacert",
            cluster.dataDirectory(of: member) + "/fixtures/client/cert.pem", "--endpoints",
            "https://\(cluster.members[member].endpoint)",
          ], environment: ["ETCDCTL_API": "3"])
        #expect(outcome.output == "OK\n", "\(outcome.errors)")
      }
      // A handshake with another name, or in the clear, leads nowhere.
      let port = cluster.members[0].peerPort
      func connect(_ name: String) throws -> Program.Outcome {
        try Program(path: "/bin/sh").run([
          "-c",
          "sleep 1 | openssl s_client -connect 127.0.0.1:\(port) -cert \(certificates.path(name)).crt"
            + " -key \(certificates.path(name)).key -CAfile \(certificates.path("ca.crt"))",
        ])
      }
      #expect(try connect("member").output.contains("Verify return code: 0"))
      _ = try connect("Kim")
      _ = waitUntil(seconds: 2) { cluster.log(of: 0).contains("common name Kim") }
      #expect(cluster.log(of: 0).contains("the certificate's common name Kim is not allowed"))

      // A certificate with an allowed name must also fit its caller's address.
      func isServed(hosts: String) throws -> Bool {
        try certificates.issue("Kim", by: "ca", hosts: hosts)
        return try Program(path: "/usr/bin/curl").run([
          "-s", "--cacert", certificates.path("ca.crt"), "--cert", certificates.path("Kim.crt"), "--key",
          certificates.path("Kim.key"), "https://127.0.0.1:\(port)/version",
        ]).output.contains("etcdserver")
      }
      func restart(_ flags: String...) throws {
        cluster.kill(0)
        try cluster.start(0, flags: ["--peer-cert-allowed-cn=member,Kim"] + flags)
        try cluster.waitUntilHealthy()
      }
      try restart()
      #expect(try isServed(hosts: "DNS:localhost"))
      #expect(try !isServed(hosts: "IP:192.0.2.7"))
      #expect(waitUntil(seconds: 5) { cluster.log(of: 0).contains("for 192.0.2.7, but the caller is at 127.0.0.1") })
      try restart("--peer-skip-client-san-verification")
      #expect(try isServed(hosts: "IP:192.0.2.7"))
    }

    @Test(
      "Flags that don't fit are refused with the reason",
      arguments: [
        (["--cert-file", "x"], "--cert-file and --key-file must be given together"),
        (["--listen-client-urls", "https://127.0.0.1:1"], "https:// URLs need a certificate"),
        (["--tls-min-version", "TLS1.1"], "--tls-min-version must be TLS1.2 or TLS1.3"),
        (["--tls-min-version", "TLS1.3", "--tls-max-version", "TLS1.2"], "must not be above"),
        (["--tls-min-version=TLS1.3", "--cipher-suites=x"], "--cipher-suites cannot be chosen"),
        (["--client-crl-file", "x"], "none are requested"),
        (
          ["--cipher-suites", "NONSENSE"],
          #"unexpected TLS cipher suite "NONSENSE""#
        ),
        (["--auth-token", "jwt"], "needs a sign-method"),
        (["--bcrypt-cost", "3"], "--bcrypt-cost must be 4 to 31"),
      ])
    func badFlags(flags: [String], reason: String) throws {
      let folder = TestFolder()
      let outcome = try Peers.martlet!.run(
        ["store", "--data-dir", folder.path + "/data"] + flags, seconds: 10)
      #expect(outcome.status == 2 && outcome.errors.contains(reason), "\(outcome.errors)")
    }
  }
}
