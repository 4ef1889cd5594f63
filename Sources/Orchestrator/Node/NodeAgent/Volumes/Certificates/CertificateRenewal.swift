import KubeAPI
import PKI
import TextFiles

/// A private key and its certificate chain, both in PEM.
struct PodCredential: Sendable, Equatable {
  var key: String
  var chain: String
}

/// Decides when one `podCertificate` projection needs a certificate, and what a signer's answer means. Pure.
///
/// ```
///   no certificate ──Issued──▶ fresh ──beginRefreshAt──▶ due ──Issued──▶ fresh …
///         └────────── Denied or Failed ──▶ refused ◀──────┘
/// ```
///
/// A refusal is final for the pod, as in Kubernetes. The pod keeps the certificate that it has. Nothing here is stored,
/// so a restarted agent begins with the credential in the pod's volume, and that is due at once.
struct CertificateRenewal: Sendable {
  enum Limits {
    /// How long after its `beginRefreshAt` a certificate counts as overdue. The value is kubelet's.
    static let overdue: Duration = .seconds(600)
    /// The most by which a renewal is delayed, to spread those of pods that started together. The value is kubelet's.
    static let jitter: Duration = .seconds(300)
    /// The least time between two certificates. A node whose clock is far ahead would otherwise ask without a pause.
    static let interval: Duration = .seconds(60)
  }

  struct Warning: Sendable, Equatable {
    let reason: String
    let message: String
  }

  /// What the pod's files hold; nil before the first certificate.
  private(set) var credential: PodCredential?
  /// The signer's final refusal: the metric's state, and the error of the mount.
  private(set) var refusal: (state: String, message: String)?
  /// When the credential's renewal begins.
  private var refreshAt: Timestamp
  /// Nil without a certificate, and for an inherited key whose certificate the pod doesn't mount.
  private var notAfter: Timestamp?
  /// The reasons of the warnings that were given for this credential.
  private var warned: Set<String> = []

  /// - Parameter inherited: what an earlier agent has written into the running pod's volume.
  init(inherited: PodCredential? = nil, now: Timestamp) {
    credential = inherited
    refreshAt = now
    notAfter = CABundle(inherited?.chain ?? "").certificates.first.map {
      Timestamp(secondsSinceEpoch: Int64($0.notValidAfter.timeIntervalSince1970))
    }
  }

  /// How long until a request is due: zero or less if it is, nil after a refusal.
  func timeToRequest(at now: Timestamp) -> Duration? {
    guard refusal == nil else { return nil }
    return credential == nil ? .zero : refreshAt.since(now)
  }

  /// The label `state` of `kubelet_podcertificate_states`.
  func state(at now: Timestamp) -> String {
    if let refusal { return refusal.state }
    if credential == nil { return "not_yet_issued" }
    return isExpired(at: now) ? "expired" : isOverdue(at: now) ? "overdue_for_refresh" : "fresh"
  }

  private func isExpired(at now: Timestamp) -> Bool { notAfter.map { $0 < now } ?? false }

  private func isOverdue(at now: Timestamp) -> Bool { credential != nil && now.since(refreshAt) > Limits.overdue }

  /// The events that time has made due. Each comes once for a certificate.
  mutating func warnings(at now: Timestamp) -> [Warning] {
    var due: [Warning] = []
    if isOverdue(at: now) {
      due.append(Warning(reason: "CertificateOverdueForRefresh", message: "PodCertificate refresh overdue"))
    }
    if isExpired(at: now) { due.append(Warning(reason: "CertificateExpired", message: "PodCertificate expired")) }
    return due.filter { warned.insert($0.reason).inserted }
  }

  enum Answer: Sendable, Equatable {
    case pending, issued
    case refused(Warning)
  }

  /// Takes the status of the request that was made for `key`.
  ///
  /// - Parameter chance: a random number from 0 to 1.
  mutating func receive(_ request: Value, key: String, now: Timestamp, chance: Double) -> Answer {
    let status: Value = request["status"]
    for condition in status["conditions"].elements where condition["status"] == "True" {
      switch condition["type"].string {
      case "Issued":
        credential = PodCredential(
          key: key, chain: PEM.certificates(in: status["certificateChain"].string ?? "").joined())
        (notAfter, warned) = (status["notAfter"].timestamp, [])
        let wanted: Timestamp = status["beginRefreshAt"].timestamp ?? now
        // Counted from the certificate's start, the wait is right even if the node's clock is behind.
        let wait: Duration = max(Limits.interval, wanted.since(max(now, status["notBefore"].timestamp ?? now)))
        refreshAt = now.adding(wait + min(Limits.jitter, wait / 100) * chance)
        return .issued
      case let type? where type == "Denied" || type == "Failed":
        let (reason, message): (String, String) =
          (quoted(condition["reason"].string ?? ""), quoted(condition["message"].string ?? ""))
        let state: String = type.lowercased()
        refusal = (state, "PodCertificateRequest was permanently \(state): reason=\(reason) message=\(message)")
        let name: String = "\(AnyObjectView(request).namespace)/\(AnyObjectView(request).name)"
        let verb: String = type == "Denied" ? "was denied" : "failed"
        return .refused(
          Warning(reason: type, message: "PodCertificateRequest \(name) \(verb), reason=\(reason), message=\(message)"))
      default: continue
      }
    }
    return .pending
  }

  /// The PodCertificateRequest for a projection.
  ///
  /// - Parameter stub: the PKCS #10 request in base64.
  static func request(for source: Value, of pod: PodManifest, account: Value, node: Value, stub: String) -> Value {
    var spec: Value = [
      "signerName": source["signerName"], "podName": Value(pod.name), "podUID": Value(pod.uid),
      "serviceAccountName": account["metadata"]["name"], "serviceAccountUID": account["metadata"]["uid"],
      "nodeName": node["metadata"]["name"], "nodeUID": node["metadata"]["uid"], "stubPKCS10Request": Value(stub),
    ]
    if let seconds: Value = source.find("maxExpirationSeconds") { spec["maxExpirationSeconds"] = seconds }
    if let annotations: Value = source.find("userAnnotations") { spec["unverifiedUserAnnotations"] = annotations }
    let owner: Value = ["apiVersion": "v1", "kind": "Pod", "name": Value(pod.name), "uid": Value(pod.uid)]
    return [
      "apiVersion": "certificates.k8s.io/v1", "kind": "PodCertificateRequest",
      "metadata": ["generateName": "req-", "namespace": Value(pod.namespace), "ownerReferences": [owner]], "spec": spec,
    ]
  }
}

extension PodCredential {
  /// The files of a projection, by their paths in the volume.
  func files(for source: Value) -> [(path: String, content: String)] {
    [("credentialBundlePath", key + chain), ("keyPath", key), ("certificateChainPath", chain)].compactMap {
      guard let path: String = source[$0].string, !path.isEmpty else { return nil }
      return (path, $1)
    }
  }

  /// Recovers the credential from the files of a projection. Fails unless this agent would have written the same files.
  init?(for source: Value, read: (_ path: String) -> String?) {
    let texts: [String?] = PodCredential(key: "", chain: "").files(for: source).map { read($0.path) }
    let keys: [String] = texts.flatMap { PEM.all("PRIVATE KEY", in: $0 ?? "") }
    let chains: [String] = texts.map { PEM.certificates(in: $0 ?? "").joined() }
    self.init(key: keys.first ?? "", chain: chains.first { !$0.isEmpty } ?? "")
    guard !texts.isEmpty, !texts.contains(""), files(for: source).map(\.content) == texts else { return nil }
  }
}
