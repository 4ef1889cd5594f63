import KubeAPI
import Primitives

// Warnings about the kinds that pods use: services, volumes and their classes.

extension PodWarnings {
  /// - Parameter kind: a built-in kind. Warnings about pod templates come from `about(_:at:)`.
  public static func about(_ object: Value, ofKind kind: String) -> [String] {
    var warnings = PodWarnings()
    let (spec, path) = (object["spec"], FieldPath("spec"))
    func checkAnnotation(_ key: String, _ text: String) {
      if object["metadata"]["annotations"].has(key) { warnings.add(FieldPath("metadata.annotations").key(key), text) }
    }
    switch kind {
    case "Service": warnings.checkService(object)
    case "PersistentVolumeClaim", "PersistentVolume":
      checkAnnotation(
        "volume.beta.kubernetes.io/storage-class", #"deprecated since v1.8; use "storageClassName" attribute instead"#)
      if kind == "PersistentVolume" { warnings.checkVolume(spec, path) } else { warnings.checkSize(of: spec, path) }
    case "StatefulSet":
      for (index, claim) in spec["volumeClaimTemplates"].elements.enumerated() {
        warnings.checkSize(of: claim["spec"], path.child("volumeClaimTemplates").index(index))
      }
    case "StorageClass":
      for (index, term) in object["allowedTopologies"].elements.enumerated() {
        for (position, label) in term["matchLabelExpressions"].elements.enumerated() {
          guard let text = replacement(of: label["key"].string ?? "") else { continue }
          warnings.add("allowedTopologies[\(index)].matchLabelExpressions[\(position)].key: \(text)")
        }
      }
    case "Secret" where object["type"] == "kubernetes.io/tls":
      for (key, noun) in [("tls.crt", "certificate"), ("tls.key", "key")] {
        let bytes = object["data"][key].string.flatMap(Base64.decode) ?? []
        if bytes.split(separator: UInt8(ascii: "\n")).contains(where: { $0.starts(with: "-----BEGIN ".utf8) }) {
          continue
        }
        return ["tls: failed to find any PEM data in \(noun) input"]
      }
    case "ServiceAccount":
      checkAnnotation(
        "kubernetes.io/enforce-mountable-secrets",
        "deprecated in v1.32+; prefer separate namespaces to isolate access to mounted secrets")
    case "EndpointSlice" where object["addressType"] == "FQDN":
      warnings.add("spec.addressType: FQDN endpoints are deprecated")
    case "NetworkPolicy":
      for (rules, peers) in [("ingress", "from"), ("egress", "to")] {
        for (index, rule) in spec[rules].elements.enumerated() {
          for (position, peer) in rule[peers].elements.enumerated() {
            warnings.checkBlock(
              peer["ipBlock"]["cidr"], path.child(rules).index(index).child(peers).index(position).child("ipBlock.cidr")
            )
          }
        }
      }
    default: break
    }
    return warnings.texts
  }

  private mutating func checkVolume(_ spec: Value, _ path: FieldPath) {
    if spec["persistentVolumeReclaimPolicy"] == "Recycle" {
      add(
        path.child("persistentVolumeReclaimPolicy"),
        "The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.")
    }
    for (index, term) in spec["nodeAffinity"]["required"]["nodeSelectorTerms"].elements.enumerated() {
      checkTerm(term, path.child("nodeAffinity.required.nodeSelectorTerms").index(index))
    }
    checkSources(of: spec, path)
  }

  private mutating func checkService(_ service: Value) {
    let (spec, old) = (service["spec"], "service.kubernetes.io/topology-aware-hints")
    if service["metadata"]["annotations"].has(old) {
      add("annotation \(old) is deprecated, please use service.kubernetes.io/topology-mode instead")
    }
    if spec["clusterIP"] == "None" {
      for field in ["loadBalancerIP", "externalIPs"] where !spec[field].isEmpty {
        add("spec.\(field) is ignored for headless services")
      }
      if spec["sessionAffinity"] != "None" { add("spec.SessionAffinity is ignored for headless services") }
    }
    for (index, range) in spec["loadBalancerSourceRanges"].elements.enumerated() {
      checkBlock(range, FieldPath("spec.loadBalancerSourceRanges").index(index))
    }
    if spec["type"] == "ExternalName" {
      if !spec["externalIPs"].isEmpty { add(#"spec.externalIPs is ignored when spec.type is "ExternalName""#) }
    } else if !spec["externalName"].isEmpty {
      add(#"spec.externalName is ignored when spec.type is not "ExternalName""#)
    }
  }

  /// Warns about a CIDR with host bits set, which could mean either the network or the single address.
  mutating func checkBlock(_ value: Value, _ path: FieldPath) {
    guard let text = value.string, let block = CIDR(text), block != block.masked else { return }
    let single = "\(text.prefix { $0 != "/" })/\(block.isV6 ? 128 : 32)"
    add(
      path, "CIDR value \(quoted(text)) is ambiguous in this context (should be \"\(block.masked)\" or \"\(single)\"?)")
  }
}
