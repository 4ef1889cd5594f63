/// Decides which namespace gets which claim on one host. Pure. `IngressOwners` explains the rules.
struct HostOwners: Sendable {
  /// A claim of a namespace.
  struct Grant: Hashable, Sendable {
    let namespace: String
    let claim: IngressClaim
  }

  /// A claim of one Ingress.
  struct Request: Sendable {
    let grant: Grant
    /// The path as written; nil for a claim that doesn't come from a path.
    let rule: String?
    /// The Ingress's creation time, in seconds.
    let created: Int64
    /// The namespaces with which the Ingress shares its hosts; `*` for all.
    let guests: Set<String>
    /// Whether the Ingress keeps some requests from its backends.
    let isProtection: Bool
  }

  /// In the order in which they were granted.
  private(set) var grants: [Grant] = []
  /// For each refused claim, the grant that is in its way. For a grant that must stay closed, the refused protection
  /// of the same namespace.
  private(set) var refusals: [Grant: Grant] = [:]
  /// The creation time of the Ingress that got each grant; `.min` for a grant that was on record.
  private var ages: [Grant: Int64] = [:]
  /// By namespace, the namespaces with which it shares this host.
  private var guests: [String: Set<String>] = [:]
  private var byNamespace: [String: [Grant]] = [:]
  /// The keys of `byNamespace`, in the order of their first grants.
  private var namespaces: [String] = []

  /// - Parameters:
  ///   - requests: the oldest Ingress first.
  ///   - recorded: nil in a cluster that has no record yet.
  ///   - wildcard: the owners of the wildcard that matches this host.
  ///   - everywhere: the namespaces that the administrator admits to all hosts.
  init(_ requests: [Request], recorded: [Grant]?, wildcard: HostOwners?, everywhere: Set<String>) {
    for request in requests { guests[request.grant.namespace, default: everywhere].formUnion(request.guests) }
    guard let recorded else {
      adopt(requests)
      return
    }
    let (wanted, former) = (Set(requests.map(\.grant)), Dictionary(grouping: recorded, by: \.namespace))
    for grant in recorded where wanted.contains(grant) { add(grant, age: .min) }
    // A holder that edits its rule comes before those that wait for the path.
    let open = requests.filter { ages[$0.grant] == nil }
    let edited = open.filter { request in
      let claim = request.grant.claim
      return former[request.grant.namespace]?.contains {
        !wanted.contains($0) && ($0.claim.covers(claim) || claim.covers($0.claim))
      } == true
    }
    for request in edited + open where ages[request.grant] == nil && refusals[request.grant] == nil {
      let own = former[request.grant.namespace] ?? []
      let isNewHere = !own.contains { $0.claim.hasPaths }
      if let held = obstacle(to: request.grant, own) ?? (isNewHere ? wildcard?.obstacle(below: request) : nil) {
        refusals[request.grant] = held
      } else {
        add(request.grant, age: request.created)
      }
    }
    // The requests that a refused pattern was to protect must not reach the namespace's other rules.
    for request in open where request.isProtection && ages[request.grant] == nil {
      guard request.grant.claim.kind == .pattern else { continue }
      for grant in byNamespace[request.grant.namespace] ?? [] where request.grant.claim.takes(from: grant.claim) {
        refusals[grant] = request.grant
      }
    }
  }

  /// Grants what a release without the record serves: every rule that doesn't repeat the rule of an older Ingress.
  private mutating func adopt(_ requests: [Request]) {
    var first: [String: Grant] = [:]
    for request in requests {
      if let older = request.rule.flatMap({ first[$0] }) {
        if ages[request.grant] == nil { refusals[request.grant] = older }
        continue
      }
      if let rule = request.rule { first[rule] = request.grant }
      refusals[request.grant] = nil
      add(request.grant, age: .min)
    }
  }

  private mutating func add(_ grant: Grant, age: Int64) {
    guard ages.updateValue(age, forKey: grant) == nil else { return }
    if byNamespace[grant.namespace] == nil { namespaces.append(grant.namespace) }
    byNamespace[grant.namespace, default: []].append(grant)
    grants.append(grant)
  }

  private func shares(_ holder: String, with guest: String) -> Bool {
    holder == guest || guests[holder]?.isDisjoint(with: [guest, "*"]) == false
  }

  /// - Parameter own: the recorded grants of the asking namespace.
  private func obstacle(to new: Grant, _ own: [Grant]) -> Grant? {
    let claim = new.claim
    // The holder of `/blog` may add `/blog/admin`, although another namespace has `/`.
    func hasRequests(of held: IngressClaim) -> Bool {
      own.contains {
        $0.claim.kind != .exact && $0.claim.covers(claim) && claim.path.hasPrefix($0.claim.path)
          && $0.claim.path.utf8.count >= held.path.utf8.count
      }
    }
    // The holder of the certificate must be able to renew it, although another namespace has `/`.
    let isRenewal: Bool =
      claim.kind != .pattern && claim.path.hasPrefix("/.well-known/acme-challenge/")
      && own.contains { $0.claim.kind == .certificate }
    for holder in namespaces where holder != new.namespace {
      let isShared = shares(holder, with: new.namespace)
      for held in byNamespace[holder] ?? [] {
        // Patterns with the same start may still match different paths.
        if held.claim == claim, claim.kind != .pattern { return held }
        if isShared || isRenewal { continue }
        if claim.kind == .certificate, holder == namespaces.first { return held }
        if claim.takes(from: held.claim), !hasRequests(of: held.claim) { return held }
      }
    }
    return nil
  }

  /// The grant on this wildcard that keeps a request from a host that the wildcard matches.
  private func obstacle(below request: Request) -> Grant? {
    grants.first {
      $0.claim.hasPaths && ages[$0] ?? .min < request.created && !shares($0.namespace, with: request.grant.namespace)
    }
  }
}
