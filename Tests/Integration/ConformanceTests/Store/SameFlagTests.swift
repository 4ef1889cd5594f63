import Foundation
import TestKit
import Testing

extension StoreConformance {
  /// Every flag that `Docs/Reference/EtcdCompatibility.md` calls "same" has a test that sees its effect.
  @Suite struct SameFlags {
    /// For each test, as file and function, the flags whose effect it sees.
    private static let tests: [String: [String]] = [
      "FlagEffectTests.identity": [
        "name", "listen-client-urls", "listen-peer-urls", "initial-advertise-peer-urls", "initial-cluster",
        "initial-cluster-token", "log-level", "metrics", "enable-grpc-gateway",
      ],
      "FlagEffectTests.smallestLimits": ["max-txn-ops", "quota-backend-bytes", "max-request-bytes"],
      "FlagEffectTests.membershipChecks": ["max-learners", "strict-reconfig-check"],
      "FlagEffectTests.shortestIntervals": ["watch-progress-notify-interval", "election-timeout"],
      "FlagEffectTests.heartbeats": ["heartbeat-interval"],
      "FlagEffectTests.keepAlives": ["grpc-keepalive-timeout", "grpc-keepalive-min-time"],
      "FlagEffectTests.passwordsAndTokens": ["bcrypt-cost", "auth-token-ttl", "auth-token"],
      "FlagEffectTests.selfSignedPeers": ["auto-tls", "peer-auto-tls", "self-signed-cert-validity"],
      "FlagEffectTests.certificatesOfCallers": [
        "peer-client-cert-file", "peer-client-key-file", "peer-crl-file", "peer-cert-allowed-hostname",
        "client-cert-allowed-hostname",
      ],
      "FlagTests.socketsAndHTTP": ["listen-client-http-urls"],
      "ConfigurationTests.theFileIsAllThereIs": [
        "listen-metrics-urls", "auto-compaction-mode", "auto-compaction-retention",
      ],
      "ConfigurationTests.filesOfPeople": ["log-outputs", "enable-log-rotation", "log-rotation-config-json"],
      "DisasterTests.walDir": ["wal-dir"],
      "ReleasedStoreTests.opened": ["force-new-cluster"],
      "DiscoveryTests.run": ["discovery-srv"],
      "DiscoveryTests.refused": ["discovery-srv-name"],
      "ReadinessTests.waiting": ["wait-cluster-ready-timeout"],
      "SnapshotTests.savedAndRestoredToThreeMembers": ["initial-cluster-state"],
      "TLSTests.clientCertificates": [
        "cert-file", "key-file", "trusted-ca-file", "client-cert-auth", "client-crl-file",
      ],
      "TLSTests.peerCertificates": [
        "peer-cert-file", "peer-key-file", "peer-trusted-ca-file", "peer-client-cert-auth", "peer-cert-allowed-cn",
        "peer-skip-client-san-verification",
      ],
      "TLSTests.versionsAndCiphers": ["cipher-suites", "tls-min-version", "tls-max-version"],
    ]

    /// Its effect shows only when the machine loses power.
    private static let invisible: Set<String> = ["unsafe-no-fsync"]

    @Test func eachHasATest() {
      let same = Set(Flags.rows.filter(\.isSame).map(\.name))
      #expect(same.count > 40)
      let untested = same.subtracting(Self.tests.values.joined()).subtracting(Self.invisible)
      #expect(untested.isEmpty, "write a test that sees the effect, and list it here")
    }

    @Test func theTestsGiveTheirFlags() throws {
      let folder = "\(Peers.repository)/Tests/Integration/ConformanceTests/Store"
      for (test, flags) in Self.tests {
        let place = test.split(separator: ".")
        let source = try String(contentsOfFile: "\(folder)/\(place[0]).swift", encoding: .utf8)
        let start = try #require(source.firstRange(of: "func \(place[1])("), "\(test) is gone")
        let body = source[start.upperBound...].split(separator: "@Test", maxSplits: 1)[0]
        // As a flag, or as a key of the configuration file.
        let words = Set(body.split { !$0.isLetter && $0 != "-" }.map { String($0.drop { $0 == "-" }) })
        #expect(Set(flags).subtracting(words).isEmpty, "\(test)")
      }
    }
  }
}
