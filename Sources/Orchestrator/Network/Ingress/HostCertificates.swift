import IngressRules
import KubeClient

/// Decides which certificate each host gets, from the Secrets that Ingresses name. Pure.
///
/// A host gets the certificate of the oldest Ingress that has a usable one. The cost of a change is proportional to the
/// number of hosts of the changed Ingress or Secret.
struct HostCertificates<Certificate> {
  /// The result of reading a Secret.
  enum Reading {
    case valid(Certificate, version: String)
    /// The last valid certificate stays: a broken update must not take a site down.
    case unusable(version: String?)
    case missing
  }

  private struct Secret {
    /// For each host, the number of claims that refer to this Secret; never empty.
    var hosts: [String: Int] = [:]
    /// The resource version that was read last.
    var version: String?
    var certificate: Certificate?
  }

  private var claims: Claims<String, ObjectKey> = Claims()
  private var secrets: [ObjectKey: Secret] = [:]
  /// The Secrets that were never read.
  private var unread: Set<ObjectKey> = []
  private var changedHosts: Set<String> = []

  /// Whether every Secret was read once.
  var isLoaded: Bool { unread.isEmpty }
  var named: some Collection<ObjectKey> { secrets.keys }

  /// Whether an Ingress names a Secret and this version of it wasn't read. A nil version is always new.
  func needs(_ key: ObjectKey, version: String? = nil) -> Bool {
    secrets[key].map { version == nil || $0.version != version } ?? false
  }

  /// - Parameter ingress: nil if it is gone, or not ours.
  /// - Returns: the Secrets that it names.
  mutating func update(_ key: ObjectKey, to ingress: IngressView?) -> Set<ObjectKey> {
    let new = (ingress?.certificates ?? []).flatMap { secret, hosts in
      hosts.filter { ingress?.holds(.certificate, of: $0) == true }.map {
        Claims<String, ObjectKey>.Claim(subject: $0, value: ObjectKey(namespace: key.namespace, name: secret))
      }
    }
    // New claims first, so that a Secret that stays keeps its certificate.
    for claim in new {
      if secrets[claim.value] == nil { unread.insert(claim.value) }
      secrets[claim.value, default: Secret()].hosts[claim.subject, default: 0] += 1
      changedHosts.insert(claim.subject)
    }
    for claim in claims.replace(of: key, by: new, age: ingress.map(Age.init)) {
      let left = (secrets[claim.value]?.hosts[claim.subject] ?? 1) - 1
      secrets[claim.value]?.hosts[claim.subject] = left == 0 ? nil : left
      changedHosts.insert(claim.subject)
      guard secrets[claim.value]?.hosts.isEmpty == true else { continue }
      secrets[claim.value] = nil
      unread.remove(claim.value)
    }
    return Set(new.map(\.value))
  }

  mutating func update(secret key: ObjectKey, _ reading: Reading) {
    guard var secret = secrets[key] else { return }
    let (wasUnread, hadCertificate) = (unread.remove(key) != nil, secret.certificate != nil)
    var isChanged = wasUnread
    switch reading {
    case .valid(let certificate, let version):
      (secret.certificate, secret.version, isChanged) = (certificate, version, true)
    case .unusable(let version): secret.version = version
    case .missing: (secret.certificate, secret.version, isChanged) = (nil, nil, wasUnread || hadCertificate)
    }
    secrets[key] = secret
    if isChanged { changedHosts.formUnion(secret.hosts.keys) }
  }

  /// The hosts whose certificate may have changed since the last call; nil for one that has none now.
  mutating func takeChanges() -> [(host: String, certificate: Certificate?)] {
    var changes: [(host: String, certificate: Certificate?)] = []
    for host in changedHosts {
      let candidates = claims[host]
      let best = candidates.first { secrets[$0.value]?.certificate != nil }
      // A host that moves to another Secret keeps its certificate until that one is read.
      if best == nil, candidates.contains(where: { unread.contains($0.value) }) { continue }
      changes.append((host, best.flatMap { secrets[$0.value]?.certificate }))
    }
    changedHosts = []
    return changes
  }
}
