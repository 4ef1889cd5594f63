import KubeAPI

/// A base chain of another program's firewall, and the edits that let marked packets through it.
///
/// The rule for pod traffic goes after the operator's rules, so that they still apply, but before a final catch-all.
/// The rule for probes goes first in the input chain, because many firewalls drop or rate-limit pings.
struct FirewallChain: Equatable {
  enum Rule: Equatable {
    case probes, pods
    /// A rule that drops every packet that reaches it.
    case catchAll
    case other
  }

  /// Positions count from 0, in the chain as it was listed. The edits come in an order that keeps them valid.
  enum Edit: Equatable {
    case insert(Rule, at: Int)
    case delete(at: Int)

    var deleted: Int? { if case .delete(let index) = self { index } else { nil } }
  }

  var isInput: Bool
  var dropsByDefault: Bool
  var rules: [Rule]

  func edits(opening: Bool) -> [Edit] {
    let foreign = rules.indices.filter { rules[$0] == .catchAll || rules[$0] == .other }
    var wanted: [Edit] = []
    if opening, isInput, dropsByDefault || !foreign.isEmpty, !rules.contains(.probes) {
      wanted.append(.insert(.probes, at: 0))
    }
    let end = rules.firstIndex(of: .catchAll) ?? rules.count
    let placed = rules.indices.first { index in
      opening && rules[index] == .pods && index < end && !rules[index..<end].contains(.other)
    }
    for index in 0...rules.count {
      if index == end, opening, placed == nil, dropsByDefault || end < rules.count {
        wanted.append(.insert(.pods, at: end))
      }
      guard index < rules.count, index != placed, rules[index] == .pods || rules[index] == .probes && !opening
      else { continue }
      wanted.append(.delete(at: index))
    }
    return wanted.reversed()
  }
}

extension FirewallChain.Rule {
  /// The rule's comment, by which it is found again.
  var comment: String { self == .probes ? "martlet-probes" : "martlet-pods" }

  /// - Parameter words: the words that follow `-A CHAIN` in a line of `iptables -S`.
  init(iptables words: [String]) {
    let isUnconditional =
      words.first == "-j" || words.starts(with: ["-m", "comment"]) && words.count { $0 == "-m" } == 1
    let target = isUnconditional ? words.drop { $0 != "-j" }.dropFirst().first ?? "" : ""
    // ufw logs and rejects in chains of its own, which come after the user's rules.
    let isLast = ["DROP", "REJECT"].contains(target) || target.hasPrefix("ufw") && target.contains("-after-")
    self = [.probes, .pods].first { words.contains($0.comment) } ?? (isLast ? .catchAll : .other)
  }

  init(nft rule: Value) {
    let statements = Set(rule["expr"].elements.flatMap { $0.members.map(\.key) }).subtracting(["counter", "log"])
    // firewalld rejects inside the chains of its zones.
    let isLast =
      statements == ["drop"] || statements == ["reject"] || rule["table"] == "firewalld" && statements == ["jump"]
    self = [.probes, .pods].first { rule["comment"].string == $0.comment } ?? (isLast ? .catchAll : .other)
  }
}
