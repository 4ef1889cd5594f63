import CommonKinds
import KubeAPI
import KubeSchema
import Primitives

/// Who may speak with a namespace's pods. Source: Kubernetes, "Network Policies".
struct NetworkPolicyStrategy: ResourceStrategy {
  let hasGeneration = true

  private static func problems(ofPort port: Value, _ path: FieldPath) -> [FieldError] {
    var validation = PodValidation()
    validation.supported(port["protocol"], ["TCP", "UDP", "SCTP"], path.child("protocol"))
    let (end, place) = (port["endPort"], path.child("endPort"))
    switch port["port"] {
    case .null:
      if !end.isNull {
        validation.errors.append(
          .invalid(place, end, "may not be specified when `port` is not specified"))
      }
    case .string(let name):
      if !end.isNull {
        validation.errors.append(
          .invalid(place, end, "may not be specified when `port` is non-numeric"))
      }
      validation.errors += Names.portNameProblems(name).map {
        .invalid(path.child("port"), .string(name), $0)
      }
    default:
      validation.port(port["port"], path.child("port"))
      guard let last = end.integer else { break }
      if last < port["port"].integer ?? 0 {
        validation.errors.append(
          .invalid(place, port["port"], "must be greater than or equal to `port`"))
      }
      validation.port(end, place)
    }
    return validation.errors.all
  }

  private static func problems(ofPeer peer: Value, _ path: FieldPath) -> [FieldError] {
    var errors = ["podSelector", "namespaceSelector"].flatMap {
      SelectorValidation.validate(peer[$0], path.child($0))
    }
    if !peer["ipBlock"].isNull { errors += problems(ofBlock: peer["ipBlock"], path.child("ipBlock")) }
    if peer.isEmpty {
      errors.append(.required(path, "must specify a peer"))
    } else if !peer["ipBlock"].isNull, peer.members.count > 1 {
      errors.append(.forbidden(path, "may not specify both ipBlock and another peer"))
    }
    return errors
  }

  private static func problems(ofBlock block: Value, _ path: FieldPath) -> [FieldError] {
    let malformed = "must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)"
    let text = block["cidr"].string ?? ""
    if text.isEmpty { return [.required(path.child("cidr"))] }
    guard let whole = CIDR(text) else { return [.invalid(path.child("cidr"), block["cidr"], malformed)] }
    return block["except"].elements.enumerated().mapErrors { index, hole in
      let place = path.child("except").index(index)
      guard let part = hole.string.flatMap({ CIDR($0) }) else { return .invalid(place, hole, malformed) }
      let isSmaller = part.prefixLength > whole.prefixLength && whole.contains(part)
      return isSmaller ? nil : .invalid(place, hole, "must be a strict subset of `cidr`")
    }
  }

  /// A policy is always about what comes in, and about what goes out where it says so.
  func applyDefaults(_ policy: inout Value) {
    guard policy["spec"]["policyTypes"].isEmpty else { return }
    policy["spec"]["policyTypes"] = policy["spec"]["egress"].isEmpty ? ["Ingress"] : ["Ingress", "Egress"]
  }

  func validate(_ policy: Value) -> [FieldError] {
    let path = FieldPath("spec")
    var errors = FieldErrors(SelectorValidation.validate(policy["spec"]["podSelector"], path.child("podSelector")))
    for (index, type) in policy["spec"]["policyTypes"].elements.enumerated()
    where type != "Ingress" && type != "Egress" {
      errors.append(
        .notSupported(path.child("policyTypes").index(index), type, ["Ingress", "Egress"], keepsOrder: true))
    }
    for (list, peers) in [("ingress", "from"), ("egress", "to")] {
      for (index, rule) in policy["spec"][list].elements.enumerated() {
        let path = path.child(list).index(index)
        for (index, port) in rule["ports"].elements.enumerated() {
          errors += Self.problems(ofPort: port, path.child("ports").index(index))
        }
        for (index, peer) in rule[peers].elements.enumerated() {
          errors += Self.problems(ofPeer: peer, path.child(peers).index(index))
        }
      }
    }
    return errors.all
  }
}
