import KubeAPI

/// Keeps the hosts, paths and certificates that are being served with their namespaces. Pure.
///
/// An Ingress's age doesn't say who came first, because an old Ingress can be edited. So the controller records each
/// namespace's claims in an annotation of the IngressClass `martlet`, which nodes can read and namespaces can't write:
///
/// ```
/// shop.example.com shop prefix/cart tls
/// shop.example.com blog prefix/news
/// ```
///
/// A recorded claim stays while an Ingress of its namespace makes it. Other claims are granted, the oldest Ingress
/// first, unless they would take requests from another namespace. Here `blog` can get `/` but not `/cart/pay`.
/// Within a namespace nothing is refused.
///
/// The controller, the nodes and `martlet explain` all run this code on the same objects. So the nodes agree, and
/// serve a new Ingress without waiting for the controller. A change costs as much as the claims on its hosts.
public struct IngressOwners: Sendable {
  /// An Ingress's namespace and name.
  public struct Key: Hashable, Sendable {
    public let namespace: String
    public let name: String

    public init(namespace: String, name: String) { (self.namespace, self.name) = (namespace, name) }
  }

  private typealias Grant = HostOwners.Grant

  public static let recordAnnotation: String = "martlet.io/ingress-owners"
  /// On an Ingress, for its hosts; on the IngressClass, for all hosts.
  static let sharingAnnotation: String = "martlet.io/share-hosts-with"
  /// An object's annotations may have 256 KiB together.
  private static let recordBytes: Int = 240 << 10

  /// By host and Ingress. No entry is empty.
  private var requests: [String: [Key: [HostOwners.Request]]] = [:]
  private var ingresses: [Key: IngressView] = [:]
  private var claims: [Key: [IngressClaim]] = [:]
  private var hosts: [String: HostOwners] = [:]
  /// By host; nil until a record was read.
  private var recorded: [String: [Grant]]?
  private var recordText: String?
  private var everywhere: Set<String> = []
  private var changedHosts: Set<String> = []
  private var updated: Set<Key> = []

  public init() {}

  /// - Parameter ingress: nil if it is gone, or not ours.
  public mutating func update(_ key: Key, to ingress: IngressView?) {
    ingresses[key] = ingress
    updated.insert(key)
    for claim in claims.removeValue(forKey: key) ?? [] {
      requests[claim.host]?[key] = nil
      if requests[claim.host]?.isEmpty == true { requests[claim.host] = nil }
      changedHosts.insert(claim.host)
    }
    guard let ingress else { return }
    let (created, guests) = (ingress.creationTime?.secondsSinceEpoch ?? 0, Self.guests(ingress.annotations))
    let settings = IngressSettings(ingress)
    let isProtection = settings.isClosed || settings.nginx.isProtected || settings.nginx.redirect != nil
    for (claim, rule) in ingress.claims(settings) {
      let request = HostOwners.Request(
        grant: Grant(namespace: key.namespace, claim: claim), rule: rule, created: created, guests: guests,
        isProtection: isProtection)
      requests[claim.host, default: [:]][key, default: []].append(request)
      claims[key, default: []].append(claim)
      changedHosts.insert(claim.host)
    }
  }

  /// Decides again about the hosts that have changed.
  ///
  /// - Returns: the Ingresses that were updated, or whose refusals have changed.
  @discardableResult
  public mutating func settle(_ classes: IngressClasses) -> Set<Key> {
    read(classes.own["metadata"]["annotations"])
    let wildcards = changedHosts.filter { $0.hasPrefix("*") }
    if !wildcards.isEmpty { changedHosts.formUnion(requests.keys.filter { wildcards.contains(Self.wildcard(of: $0)) }) }
    var affected = updated
    for host in Array(wildcards) + changedHosts.subtracting(wildcards) {
      let old = hosts.removeValue(forKey: host)
      guard let asking = requests[host] else { continue }
      let ordered = asking.sorted {
        ($0.value[0].created, $0.key.namespace, $0.key.name) < ($1.value[0].created, $1.key.namespace, $1.key.name)
      }
      let new = HostOwners(
        ordered.flatMap(\.value), recorded: recorded.map { $0[host] ?? [] }, wildcard: hosts[Self.wildcard(of: host)],
        everywhere: everywhere)
      hosts[host] = new
      for (key, own) in asking where own.contains(where: { old?.refusals[$0.grant] != new.refusals[$0.grant] }) {
        affected.insert(key)
      }
    }
    (changedHosts, updated) = ([], [])
    return affected
  }

  /// The version of an Ingress that was judged, with its refusals. A newer version may have claims that weren't.
  public subscript(key: Key) -> IngressView? {
    var ingress = ingresses[key]
    ingress?.refusals = refusals(of: key)
    return ingress
  }

  /// The claims of an Ingress that other namespaces hold, as of the last `settle`.
  public func refusals(of key: Key) -> [IngressClaim: IngressProblem] {
    var refusals: [IngressClaim: IngressProblem] = [:]
    for claim in claims[key] ?? [] {
      refusals[claim] = hosts[claim.host]?.refusals[Grant(namespace: key.namespace, claim: claim)].map {
        $0.namespace == key.namespace
          ? .protectionRefused(claim, protection: $0.claim) : .claimRefused(claim, holder: $0.namespace, held: $0.claim)
      }
    }
    return refusals
  }

  /// Whether other namespaces hold all paths that an Ingress asks for.
  public func refusesAllPaths(of key: Key) -> Bool {
    let (paths, refused) = (claims[key]?.filter(\.hasPaths) ?? [], refusals(of: key))
    return !paths.isEmpty && paths.allSatisfy { refused[$0]?.removesRoute == true }
  }

  /// The text to record. If it would be too long, the namespaces with the most claims are `truncated`, so that no
  /// namespace can push a smaller one out.
  public var record: (text: String, truncated: Set<String>) {
    var lines: [(namespace: String, text: String)] = []
    for (host, owners) in hosts.sorted(by: { $0.key < $1.key }) {
      var words = Dictionary(grouping: owners.grants, by: \.namespace)
      for grant in owners.grants {
        guard let own = words.removeValue(forKey: grant.namespace) else { continue }
        let text = ([host.isEmpty ? "*" : host, grant.namespace] + own.map(\.claim.word)).joined(separator: " ")
        lines.append((grant.namespace, text + "\n"))
      }
    }
    var budgets = Dictionary(lines.map { ($0.namespace, $0.text.utf8.count) }, uniquingKeysWith: +)
    var left = Self.recordBytes
    for (index, need) in budgets.sorted(by: { ($0.value, $0.key) < ($1.value, $1.key) }).enumerated() {
      let share = min(need.value, left / (budgets.count - index))
      (budgets[need.key], left) = (share, left - share)
    }
    var (text, truncated): (String, Set<String>) = ("", [])
    for line in lines {
      budgets[line.namespace, default: 0] -= line.text.utf8.count
      if budgets[line.namespace, default: 0] < 0 { truncated.insert(line.namespace) } else { text += line.text }
    }
    return (text, truncated)
  }

  private mutating func read(_ annotations: Value) {
    if case let guests = Self.guests(annotations), guests != everywhere {
      everywhere = guests
      changedHosts.formUnion(requests.keys)
    }
    // If the IngressClass is deleted or replaced, the last record holds until the controller has written it again.
    guard let text = annotations[Self.recordAnnotation].string, text != recordText else { return }
    var new: [String: [Grant]] = [:]
    for line in text.utf8.split(separator: UInt8(ascii: "\n")) {
      let words = line.split(separator: UInt8(ascii: " ")).map { Substring($0) }
      for word in words.dropFirst(2) {
        guard let claim = IngressClaim(word: word, of: words[0] == "*" ? "" : String(words[0])) else { continue }
        new[claim.host, default: []].append(Grant(namespace: String(words[1]), claim: claim))
      }
    }
    changedHosts.formUnion(requests.keys.filter { recorded == nil || recorded?[$0] != new[$0] })
    (recorded, recordText) = (new, text)
  }

  private static func guests(_ annotations: Value) -> Set<String> {
    Set(AnnotationReader.items(annotations[sharingAnnotation].string ?? ""))
  }

  private static func wildcard(of host: String) -> String { "*" + host.drop { $0 != "." } }
}
