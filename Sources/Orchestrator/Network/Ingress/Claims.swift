import IngressRules
import KubeAPI
import KubeClient
import Primitives

/// Orders Ingresses, the oldest first. Times are whole seconds, so the name decides within one.
struct Age: Comparable {
  private let created: Timestamp
  private let key: ObjectKey

  init(_ ingress: IngressView) {
    created = ingress.creationTime ?? Timestamp(secondsSinceEpoch: 0)
    key = ObjectKey(ingress.object)
  }

  static func < (left: Age, right: Age) -> Bool { (left.created, left.key) < (right.created, right.key) }
}

/// Tracks the things that Ingresses compete for, such as routes, and the order of precedence for each.
struct Claims<Subject: Hashable, Content> {
  struct Claim {
    let subject: Subject
    let value: Content
    /// A claim in a lower tier wins, even over the claim of an older Ingress.
    var tier: Int = 0
  }

  /// Within an Ingress, claims keep their order.
  private typealias Rank = (tier: Int, age: Age, index: Int)

  private var byIngress: [ObjectKey: (claims: [Claim], age: Age)] = [:]
  /// In the order of their ranks; never empty.
  private var bySubject: [Subject: [(rank: Rank, claim: Claim)]] = [:]

  /// Whether there is no Ingress, not even one without claims.
  var isEmpty: Bool { byIngress.isEmpty }

  /// The claims to a subject, in their order of precedence.
  subscript(subject: Subject) -> some Collection<Claim> { (bySubject[subject] ?? []).lazy.map { $0.claim } }

  /// Replaces the claims of an Ingress, and returns those that it had.
  ///
  /// - Parameter age: nil for an Ingress that is gone.
  mutating func replace(of key: ObjectKey, by claims: [Claim], age: Age?) -> [Claim] {
    let old = byIngress.removeValue(forKey: key)
    if let old {
      for (index, claim) in old.claims.enumerated() {
        let place = place(of: (claim.tier, old.age, index), for: claim.subject)
        bySubject[claim.subject]?.remove(at: place)
        if bySubject[claim.subject]?.isEmpty == true { bySubject[claim.subject] = nil }
      }
    }
    if let age {
      byIngress[key] = (claims, age)
      for (index, claim) in claims.enumerated() {
        let place = place(of: (claim.tier, age, index), for: claim.subject)
        bySubject[claim.subject, default: []].insert(((claim.tier, age, index), claim), at: place)
      }
    }
    return old?.claims ?? []
  }

  private func place(of rank: Rank, for subject: Subject) -> Int {
    bySubject[subject]?.partitioningIndex { $0.rank >= rank } ?? 0
  }
}
