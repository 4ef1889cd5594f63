import KubeAPI
import Primitives

/// The rules between a Service's `ipFamilyPolicy`, `ipFamilies` and `clusterIPs`. All functions take the `spec`.
///
/// The two lists run in parallel. Their first entries never change; the policy adds or removes the second ones.
/// Source: Kubernetes, "IPv4/IPv6 dual-stack".
public enum ServiceFamilies {
  private static let path: FieldPath = FieldPath("spec")
  /// The two lists, and what messages call an entry.
  private static let lists: [(key: String, one: String, many: String)] = [
    ("clusterIPs", "cluster IP", "cluster IPs"), ("ipFamilies", "IP family", "IP families"),
  ]

  private static func family(isV6: Bool) -> String { isV6 ? "IPv6" : "IPv4" }

  /// Fills in the policy and the families, before addresses are allocated.
  ///
  /// - Parameters:
  ///   - old: null for a new Service.
  ///   - ranges: the cluster's Service ranges, the primary first.
  public static func complete(_ spec: inout Value, from old: Value, ranges: [CIDR]) -> [FieldError] {
    // An unrelated update must not change the addresses because the cluster has gained or lost a family.
    let isUnchanged = ["type", "ipFamilyPolicy", "ipFamilies", "clusterIPs"].allSatisfy { spec[$0] == old[$0] }
    if isUnchanged, spec["ipFamilyPolicy"] == "PreferDualStack" { return [] }
    // Endpoints that are written by hand may have any family.
    let isFree = spec["clusterIP"] == "None" && spec["selector"].isEmpty
    spec.setDefault("ipFamilyPolicy", to: isFree ? "RequireDualStack" : "SingleStack")
    var validation = PodValidation()
    ServiceStrategy().validateAddresses(spec, path, &validation)
    guard validation.errors.all.isEmpty else { return validation.errors.all }

    var available = ranges.map { family(isV6: $0.isV6) }
    if isFree, ranges.count == 1 { available.append(family(isV6: !ranges[0].isV6)) }
    var errors = policyConflicts(in: spec, from: old)
    var families = spec["ipFamilies"].strings
    for (index, address) in spec["clusterIPs"].strings.enumerated().dropFirst(families.count) where address != "None" {
      let name = family(isV6: IPAddress.isV6(address))
      families.append(name)
      if available.contains(name) { continue }
      errors.append(
        .invalid(path.child("clusterIPs").index(index), spec["clusterIPs"], "\(name) is not configured on this cluster")
      )
    }
    guard errors.isEmpty else { return errors }

    if spec["ipFamilyPolicy"] == "RequireDualStack", available.count < 2 {
      errors.append(invalidPolicy(spec, "this cluster is not configured for dual-stack services"))
    }
    for (index, name) in families.enumerated() where !available.contains(name) {
      errors.append(.invalid(path.child("ipFamilies").index(index), Value(name), "not configured on this cluster"))
    }
    families += available.filter { !families.contains($0) }
    spec["ipFamilies"] = .array(families.prefix(spec["ipFamilyPolicy"] == "SingleStack" ? 1 : 2).map { Value($0) })
    return errors
  }

  /// Setting `SingleStack` is enough to release the second address.
  static func dropSecondary(_ spec: inout Value, from old: Value) {
    guard spec["ipFamilyPolicy"] == "SingleStack" else { return }
    for (key, _, _) in lists where spec[key] == old[key] && spec[key].elements.count > 1 { spec[key] = [old[key][0]] }
  }

  /// Addresses of the wrong family. All must be valid addresses.
  static func mismatches(in spec: Value) -> [FieldError] {
    let (addresses, path) = (spec["clusterIPs"], path.child("clusterIPs"))
    let kinds = addresses.strings.map(IPAddress.isV6)
    var errors: [FieldError] = []
    if kinds.count > 1, Set(kinds).count == 1 {
      errors.append(.invalid(path, addresses, "may specify no more than one IP for each IP family"))
    }
    for (index, isV6) in kinds.prefix(2).enumerated() where spec["ipFamilies"][index].string == family(isV6: !isV6) {
      let problem = "expected an \(family(isV6: !isV6)) value as indicated by `ipFamilies[\(index)]`"
      errors.append(.invalid(path.index(index), addresses[index], problem))
    }
    return errors
  }

  static func validateUpdate(_ spec: Value, from old: Value) -> [FieldError] {
    func immutable(_ key: String, _ index: Int) -> FieldError {
      .invalid(path.child(key).index(index), spec[key], "may not change once set")
    }
    let pairs = zip(spec["clusterIPs"].elements, old["clusterIPs"].elements)
    var errors = pairs.enumerated().filter { $1.0 != $1.1 }.map { immutable("clusterIPs", $0.offset) }
    // A headless Service may change its families.
    if spec["clusterIP"] != "None", old["clusterIP"] != "None", !old["ipFamilies"].isEmpty,
      spec["ipFamilies"][0] != old["ipFamilies"][0]
    {
      errors.append(immutable("ipFamilies", 0))
    }
    return errors
  }

  private static func policyConflicts(in spec: Value, from old: Value) -> [FieldError] {
    lists.compactMap { key, one, many in
      let count = spec[key].elements.count
      if spec["ipFamilyPolicy"] == "SingleStack" {
        guard count > 1 else { return nil }
        return invalidPolicy(
          spec, "must be 'RequireDualStack' or 'PreferDualStack' when multiple \(many) are specified")
      }
      guard count < old[key].elements.count else { return nil }
      return invalidPolicy(spec, "must be 'SingleStack' to release the secondary \(one)")
    }
  }

  private static func invalidPolicy(_ spec: Value, _ problem: String) -> FieldError {
    .invalid(path.child("ipFamilyPolicy"), spec["ipFamilyPolicy"], problem)
  }
}
