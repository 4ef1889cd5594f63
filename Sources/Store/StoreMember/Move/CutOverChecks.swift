import Primitives
import TransportSecurity

/// Compares a member's flags and certificates with those of the etcd that it replaces.
///
/// etcd's API reports none of its settings, and a dropped one shows only after the point of no return: as a full quota,
/// a refused request, a failed handshake or an open port. So what can't be checked refuses the cut-over too. A
/// difference that the operator chose is only a warning.
public struct CutOverChecks {
  public struct Finding: Sendable, Equatable {
    /// The finding's name for `--ignore-checks`: the flag's name, if there is one.
    public let name: String
    public let text: String
    /// False for a warning.
    public let isRefusal: Bool
  }

  public private(set) var findings: [Finding] = []
  /// The etcd to be replaced; nil if it was not found, which is itself a finding.
  public private(set) var process: EtcdProcess?
  /// Zero if it is unknown.
  public private(set) var etcdElectionMilliseconds: UInt32 = 0
  private let member: ServerFlags

  /// Looks for the etcd that listens on the member's client URLs.
  public init(member: ServerFlags, clusterID: UInt64) {
    self.member = member
    var etcd: ServerFlags?
    do {
      process = try EtcdProcess(listeningFor: member, clusterID: clusterID)
    } catch let error as EtcdProcess.OtherCluster {
      add("etcd-cluster", "\(error)")
    } catch {
      add(
        "etcd-process",
        "\(error), so its flags are unknown. Without those that demand certificates, the member would admit everybody: "
          + "compare all of etcd's flags with the member's yourself")
    }
    if case .failure(let error)? = process?.dataDirectory {
      add("etcd-data-dir", "\(error), so etcd could start again and serve stale data")
    }
    do { etcd = try process.map { try ServerFlags(processID: $0.id) } } catch {
      add("etcd-flags", "cannot read etcd's flags: \(error)")
    }
    compare(with: etcd)
  }

  init(member: ServerFlags, etcd: ServerFlags?) {
    self.member = member
    compare(with: etcd)
  }

  private mutating func compare(with etcd: ServerFlags?) {
    do { try checkCertificate(etcd) } catch { add("cert-file", "\(error)") }
    guard let etcd else { return }
    do { try compareTrust(etcd) } catch { add("trusted-ca-file", "\(error)") }
    etcdElectionMilliseconds = UInt32(clamping: etcd.number("election-timeout") ?? 1_000)
    compareCompaction(etcd)
    compareLimits(etcd)
    compareURLs(etcd)
    compareAccess(etcd)
    for name in Self.tuning where etcd.values[name] != nil && member.values[name] == nil {
      addDifference(name, etcd, "the default will apply", isRefusal: Self.tlsRestrictions.contains(name))
    }
  }

  private mutating func add(_ name: String, _ text: String, isRefusal: Bool = true) {
    findings.append(Finding(name: name, text: text, isRefusal: isRefusal))
  }

  private mutating func warn(_ name: String, _ text: String) { add(name, text, isRefusal: false) }

  /// - Parameter isRefusal: by default, whether the member lacks the flag.
  private mutating func addDifference(_ name: String, _ etcd: ServerFlags, _ effect: String, isRefusal: Bool? = nil) {
    let isRefusal = isRefusal ?? (member.values[name] == nil)
    func flag(_ flags: ServerFlags) -> String { flags.values[name].map { "--\(name)=\($0)" } ?? "no --\(name)" }
    add(name, "etcd has \(flag(etcd)), and the member has \(flag(member)): \(effect)", isRefusal: isRefusal)
  }

  // MARK: Flags

  /// Without these, the member would admit clients that etcd refuses.
  private static let tlsRestrictions: Set<String> = ["cipher-suites", "tls-min-version"]
  private static let tuning: [String] = [
    "auth-token-ttl", "bcrypt-cost", "cipher-suites", "enable-grpc-gateway", "grpc-keepalive-interval",
    "grpc-keepalive-min-time", "grpc-keepalive-timeout", "heartbeat-interval", "max-concurrent-streams", "max-learners",
    "election-timeout", "tls-max-version", "tls-min-version", "watch-progress-notify-interval",
  ]

  private mutating func compareCompaction(_ etcd: ServerFlags) {
    let (mode, retention) = ("auto-compaction-mode", "auto-compaction-retention")
    // A bare number is hours or revisions; the modes are compared first.
    func kept(_ flags: ServerFlags) -> Duration {
      flags.values[retention].flatMap { UInt32($0).map { .seconds($0) * 3_600 } ?? GoDuration.parse($0) } ?? .zero
    }
    if kept(member) == .zero {
      guard kept(etcd) > .zero else { return }
      addDifference(retention, etcd, "history would grow until the quota refuses writes")
    } else if kept(member) != kept(etcd) {
      addDifference(retention, etcd, "a different amount of history will be kept", isRefusal: false)
    }
    if kept(etcd) > .zero, kept(member) > .zero,
      etcd.values[mode] ?? "periodic" != member.values[mode] ?? "periodic"
    {
      addDifference(mode, etcd, "the retention would have a different unit")
    }
  }

  private mutating func compareLimits(_ etcd: ServerFlags) {
    let limits: [(name: String, standard: Int64, effect: String)] = [
      ("max-request-bytes", 1_572_864, "requests that etcd accepts would be refused"),
      ("max-txn-ops", 128, "transactions that etcd accepts would be refused"),
      ("quota-backend-bytes", 2 << 30, "writes would be refused earlier"),
    ]
    for (name, standard, effect) in limits {
      func limit(_ flags: ServerFlags) -> Int64 {
        let given = flags.number(name) ?? 0
        return given < 0 ? .max : given == 0 ? standard : given
      }
      if limit(member) < limit(etcd) { addDifference(name, etcd, effect) }
    }
  }

  private mutating func compareURLs(_ etcd: ServerFlags) {
    let clients = member.endpoints("listen-client-urls")
    for name in ["listen-client-urls", "listen-client-http-urls", "listen-metrics-urls"] {
      for url in etcd.endpoints(name) {
        let alike = (clients + member.endpoints(name)).filter { ($0.isTLS, $0.port) == (url.isTLS, url.port) }
        if alike.contains(where: { $0.isAnyAddress || Endpoint.areEquivalent([$0], [url]) }) { continue }
        if url.isAnyAddress, !alike.isEmpty {
          addDifference(name, etcd, "the machine's other addresses will not be served", isRefusal: false)
        } else {
          addDifference(name, etcd, "nothing would listen on \(url.url)", isRefusal: false)
        }
      }
    }
  }

  private mutating func compareAccess(_ etcd: ServerFlags) {
    if etcd.values["auth-token"]?.hasPrefix("jwt") == true, member.values["auth-token"]?.hasPrefix("jwt") != true {
      addDifference("auth-token", etcd, "signed tokens would be refused")
    }
    for name in ["cors", "host-whitelist"] where etcd.values[name] ?? "*" != "*" && member.values[name] ?? "*" == "*" {
      addDifference(name, etcd, "web pages that etcd refuses would be let in")
    }
    let restrictions = ["trusted-ca-file", "client-crl-file", "client-cert-allowed-cn", "client-cert-allowed-hostname"]
    guard Self.hasTLS(etcd) else { return }
    if etcd.values["trusted-ca-file"] != nil || etcd.isOn("client-cert-auth") { comparePlainURLs(etcd) }
    for name in restrictions where etcd.values[name] != nil && member.values[name] == nil {
      addDifference(name, etcd, "clients that etcd refuses would be let in")
    }
    if etcd.values["trusted-ca-file"] == nil, member.values["trusted-ca-file"] != nil {
      addDifference("trusted-ca-file", etcd, "clients without a certificate would be refused")
    }
    if etcd.isOn("client-cert-auth") != member.isOn("client-cert-auth") {
      addDifference("client-cert-auth", etcd, "clients would be authenticated differently")
    }
  }

  /// An `http://` URL asks for no certificate, whatever the other flags say.
  private mutating func comparePlainURLs(_ etcd: ServerFlags) {
    let names: [String] = ["listen-client-urls", "listen-client-http-urls"]
    let open: [Endpoint] = names.flatMap(etcd.endpoints).filter { !$0.isTLS }
    for name in names {
      for url in member.endpoints(name) where !url.isTLS && url.socketPath == nil {
        if open.contains(where: { $0.port == url.port && ($0.isAnyAddress || Endpoint.areEquivalent([$0], [url])) }) {
          continue
        }
        addDifference(name, etcd, "\(url.url) would let in clients without a certificate", isRefusal: true)
      }
    }
  }

  // MARK: Certificates

  private static func hasTLS(_ flags: ServerFlags) -> Bool {
    flags.endpoints("listen-client-urls").contains(where: \.isTLS)
  }

  private mutating func checkCertificate(_ etcd: ServerFlags?) throws {
    guard Self.hasTLS(member) else { return }
    guard let file = member.file("cert-file"), let path = member.values["cert-file"] else {
      guard let etcd, etcd.values["cert-file"] != nil else { return }
      return addDifference("cert-file", etcd, "clients would reject a self-signed certificate")
    }
    let (ours, theirs) = (try CertificateFile(file), try etcd?.file("cert-file").map(CertificateFile.init))
    var reasons = [ours.refusalAsServer].compactMap(\.self)
    if ours != theirs {
      if let roots = try member.file("move-from-cacert").map(CertificateFile.init) {
        if !ours.leads(to: roots) { reasons.append("its chain doesn't lead to a CA in --move-from-cacert") }
      } else if let theirs, !ours.hasIssuer(of: theirs) {
        warn("cert-file", "\(path) has another issuer than etcd's certificate: check that clients trust it")
      }
      let flags = ["advertise-client-urls"] + (theirs == nil ? [] : ["listen-client-urls"])
      let hosts = Set(flags.flatMap(member.endpoints).filter { $0.isTLS && !$0.isAnyAddress }.map(\.host))
      for host in hosts.sorted() where theirs?.isValid(for: host) != false && !ours.isValid(for: host) {
        reasons.append("it is not valid for \(host)")
      }
      let lost = theirs?.hosts.filter { !hosts.contains($0) && !ours.isValid(for: $0) } ?? []
      if !lost.isEmpty {
        warn("cert-names", "unlike etcd's certificate, \(path) is not valid for \(lost.joined(separator: ", "))")
      }
    }
    for reason in reasons { add("cert-file", "clients would reject \(path): \(reason)") }
  }

  private mutating func compareTrust(_ etcd: ServerFlags) throws {
    let name = "trusted-ca-file"
    guard Self.hasTLS(etcd), let ours = member.file(name), let theirs = etcd.file(name) else { return }
    let (kept, trusted) = (try CertificateFile(ours), try CertificateFile(theirs))
    // `--move-from-cert` is the only client certificate available to check. Other CAs may no longer be in use.
    let client = try member.file("move-from-cert").map(CertificateFile.init)
    let isInUse = client.map { $0.leads(to: trusted) && !$0.leads(to: kept) } ?? false
    for subject in trusted.subjects(missingFrom: kept) {
      addDifference(name, etcd, "client certificates issued by \(subject) would be refused", isRefusal: isInUse)
    }
  }
}
