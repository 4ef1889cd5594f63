import KubeAPI
import KubeSchema
import Primitives

// What addresses services get, and who has which. Source: Kubernetes, "Extend Service IP Ranges".

/// An address that is taken, by a Service or by whoever else wrote it down. Its name is the address.
struct IPAddressStrategy: ResourceStrategy {
  func nameProblems(_ name: String, isPrefix: Bool) -> [String] {
    guard let address = IPAddress(name) else { return ["ParseAddr(\(quoted(name))): unable to parse IP"] }
    let isCanonical = address.description == name
    return isCanonical ? [] : ["must be a canonical format IP address"]
  }

  func validate(_ object: Value) -> [FieldError] {
    let parent = object["spec"]["parentRef"]
    let path = FieldPath("spec").child("parentRef")
    if parent.isNull { return [.required(path)] }
    var errors: [FieldError] = []
    // Services are of the group without a name.
    if !parent["group"].isEmpty {
      errors += Names.subdomainProblems(parent["group"].string ?? "").map {
        .invalid(path.child("group"), parent["group"], $0)
      }
    }
    for key in ["resource", "name", "namespace"] {
      let value = parent[key]
      if !value.isEmpty {
        errors += Names.pathSegmentProblems(value.string ?? "").map { .invalid(path.child(key), value, $0) }
      } else if key != "namespace" {
        errors.append(.required(path.child(key)))
      }
    }
    return errors
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    let parent = object["spec"]["parentRef"]
    return parent == old["spec"]["parentRef"]
      ? [] : [.invalid(FieldPath("spec").child("parentRef"), parent, "field is immutable")]
  }
}

/// A block of addresses for Services, besides the one that API servers are started with.
struct ServiceCIDRStrategy: ResourceStrategy {
  let hasStatus = true
  var metadataFixedInStatus: [String] { Self.ownMetadata }

  private static let path = FieldPath("spec").child("cidrs")

  func prepareForCreate(_ object: inout Value) {
    // Addresses are given out of it from now on: nothing has to be prepared.
    let message: Value =
      object["metadata"]["name"] == "kubernetes"
      ? "Kubernetes default Service CIDR is ready" : "Kubernetes Service CIDR is ready"
    object["status"] = [
      "conditions": [
        [
          "type": "Ready", "status": "True", "reason": "", "message": message,
          "lastTransitionTime": object["metadata"]["creationTimestamp"],
        ]
      ]
    ]
  }

  func validate(_ object: Value) -> [FieldError] {
    let blocks = object["spec"]["cidrs"].strings
    if blocks.isEmpty { return [.required(Self.path, "at least one CIDR required")] }
    if blocks.count > 2 { return [.invalid(Self.path, object["spec"]["cidrs"], "may only hold up to 2 values")] }
    if blocks.count == 2, blocks[0].contains(":") == blocks[1].contains(":") {
      return [
        .invalid(
          Self.path, object["spec"]["cidrs"],
          "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64")
      ]
    }
    return blocks.enumerated().compactMap { index, block in
      Self.problem(of: block).map { .invalid(Self.path.index(index), .string(block), $0) }
    }
  }

  func validateUpdate(_ object: Value, from old: Value) -> [FieldError] {
    let blocks = object["spec"]["cidrs"]
    let before = old["spec"]["cidrs"].elements
    // A block of the other family may be added.
    if before == [blocks[0]], blocks.elements.count == 2 { return validate(object) }
    guard blocks.elements.count == before.count else { return [.invalid(Self.path, blocks, "field is immutable")] }
    return before.indices.filter { blocks[$0] != before[$0] }.map {
      .invalid(Self.path.index($0), blocks[$0], "field is immutable")
    }
  }

  private static func problem(of block: String) -> String? {
    func unreadable(_ why: String) -> String { "netip.ParsePrefix(\(quoted(block))): \(why)" }
    guard let slash = block.lastIndex(of: "/") else { return unreadable("no '/'") }
    let text = String(block[..<slash])
    guard let address = IPAddress(text) else {
      return unreadable("ParseAddr(\(quoted(text))): unable to parse IP")
    }
    let digits = block[block.index(after: slash)...]
    let width = address.isV6 ? 128 : 32
    guard let length = Int(digits), "\(length)" == digits else {
      return unreadable("bad bits after slash: \(quoted(String(digits)))")
    }
    guard (0...width).contains(length) else { return unreadable("prefix length out of range") }
    let hosts = width - length == 128 ? UInt128.max : (UInt128(1) << UInt128(width - length)) - 1
    if address.number & hosts != 0 { return "wrong CIDR format, IP doesn't match network IP address" }
    let isCanonical = address.description == text
    return isCanonical ? nil : "CIDR not in RFC 5952 canonical format"
  }
}
