import DNS
import Glibc
import KubeAPI
import Primitives

/// What the names of a cluster's services stand for.
///
/// | name, before `.cluster.local` | stands for |
/// |---|---|
/// | `SERVICE.NAMESPACE.svc` | the service's address; its endpoints' where it has none (headless) |
/// | `HOST.SERVICE.NAMESPACE.svc` | an endpoint: a pod with this host name and the service as its subdomain |
/// | `_PORT._tcp.SERVICE.NAMESPACE.svc` | SRV: a port by its name; all of them without the first two labels |
/// | `10-244-0-7.NAMESPACE.pod`, `fd00--7.NAMESPACE.pod` | that address |
/// | `7.0.244.10.in-addr.arpa`, `….ip6.arpa` | PTR: the service or the endpoint of an address |
/// | `dns-version` | TXT: the version of the specification |
///
/// A name that exists without a record of the type has an empty answer (NODATA); others are denied (NXDOMAIN).
/// Source: Kubernetes, "DNS-Based Service Discovery", version 1.1.0.
struct ClusterNames: Sendable {
  /// How long clients may keep what they heard, in seconds.
  private static let life: UInt32 = 5

  enum Answer: Equatable {
    /// What there is of the type that was asked for; perhaps nothing.
    case records([DomainNameRecord])
    case noSuchName
    /// A name outside of the cluster, which an ExternalName service leads to.
    case elsewhere(alias: DomainNameRecord)
    /// No name of the cluster.
    case unknown
  }

  let domain: String
  let service: @Sendable (_ namespace: String, _ name: String) -> Value?
  /// The EndpointSlices of a service.
  let slices: @Sendable (_ namespace: String, _ name: String) -> [Value]
  let hasServices: @Sendable (_ namespace: String) -> Bool
  /// At least the services that have an address, themselves or as an endpoint of a headless one.
  let services: @Sendable (IPAddress) -> [Value]

  /// The domain's SOA record, which goes with every answer that is empty.
  var zone: DomainNameRecord {
    DomainNameRecord(
      name: domain, .zone(server: "ns.dns.\(domain)", contact: "hostmaster.\(domain)"), seconds: Self.life)
  }

  /// The service whose endpoints decide the answer for a name; nil where none do.
  func serviceOfEndpoints(in name: String) -> (namespace: String, name: String)? {
    guard name.hasSuffix(".svc." + domain) else { return nil }
    let labels = name.dropLast(domain.count + 5).split(separator: ".").map(String.init)
    guard labels.count >= 2, let object = service(labels[labels.count - 1], labels[labels.count - 2]) else {
      return nil
    }
    let view = ServiceView(object)
    return view.isHeadless || labels.count == 3 ? (view.namespace, view.name) : nil
  }

  func answer(_ name: String, _ type: DomainNameQuery.RecordType) -> Answer {
    if let address = Self.address(ofReverseName: name) { return pointer(name, to: address, type) }
    guard name == domain || name.hasSuffix("." + domain) else { return .unknown }
    let labels = name.dropLast(domain.count + (name == domain ? 0 : 1)).split(separator: ".")
      .map(String.init)
    switch (labels.last, labels.count) {
    case (nil, _): return .records(type == .zone || type == .any ? [zone] : [])
    case ("dns-version", 1):
      let version = DomainNameRecord(name: name, .text("1.1.0"), seconds: 28_800)
      return .records(type == .text || type == .any ? [version] : [])
    case ("svc", 1), ("pod", 1), ("pod", 2): return .records([])
    case ("pod", 3):
      let address = Self.bytes(labels[0].replacing("-", with: ".")) ?? Self.bytes(labels[0].replacing("-", with: ":"))
      guard let address else { return .noSuchName }
      return .records(Self.records(name, [address], type))
    case ("svc", 2):
      return hasServices(labels[0]) ? .records([]) : .noSuchName
    case ("svc", 3...5): return answer(name, labels.dropLast(), type)
    default: return .noSuchName
    }
  }

  /// - Parameter labels: the service and its namespace, and what stands before them.
  private func answer(
    _ name: String, _ labels: ArraySlice<String>, _ type: DomainNameQuery.RecordType
  ) -> Answer {
    let (serviceName, namespace) = (labels[labels.count - 2], labels[labels.count - 1])
    guard let object = service(namespace, serviceName) else { return .noSuchName }
    let view = ServiceView(object)
    if view.type == "ExternalName" {
      let target = (object["spec"]["externalName"].string ?? "").lowercased()
      guard labels.count == 2, !target.isEmpty else { return .noSuchName }
      return .elsewhere(
        alias: DomainNameRecord(
          name: name, .alias(target.last == "." ? String(target.dropLast()) : target),
          seconds: Self.life))
    }
    let home = "\(serviceName).\(namespace).svc.\(domain)"
    if labels.count == 3 {
      let found = endpoints(namespace, serviceName) { address, hostname in
        hostname.map { $0 == labels[0] } ?? address.utf8.lazy.map(Self.dashed).elementsEqual(labels[0].utf8)
      }
      return found.isEmpty ? .noSuchName : .records(Self.records(name, found.map(\.address), type))
    }
    // Who answers for the service: itself, or its endpoints.
    let servers =
      view.isHeadless
      ? endpoints(namespace, serviceName).map {
        Endpoint(address: $0.address, host: "\($0.host).\(home)", ports: $0.ports)
      }
      : view.addresses.map { Endpoint(address: $0, host: home, ports: view.ports) }
    if labels.count == 2 {
      if servers.isEmpty { return .noSuchName }
      guard type == .service else { return .records(Self.records(name, servers.map(\.address), type)) }
      return .records(Self.records(name, servers) { _ in true })
    }
    let records = Self.records(name, servers) { port in
      "_\(port["name"].string ?? "")" == labels[0] && labels[0] != "_"
        && "_\(port["protocol"].string ?? "TCP")".lowercased() == labels[1]
    }
    if records.isEmpty { return .noSuchName }
    return .records(type == .service || type == .any ? records : [])
  }

  /// SRV records of some ports.
  private static func records(
    _ name: String, _ servers: [Endpoint], of isWanted: (Value) -> Bool
  ) -> [DomainNameRecord] {
    var known: Set<ServiceRecord> = []
    return servers.flatMap { server in
      // Members of a StatefulSet find each other by the SRV records of a service that may have no port.
      (server.ports.isEmpty ? [.null] : server.ports).filter(isWanted).map { port in
        ServiceRecord(
          priority: 0, weight: 100, port: UInt16(truncatingIfNeeded: port["port"].int ?? 0), target: server.host)
      }
    }.filter { known.insert($0).inserted }.map { DomainNameRecord(name: name, .service($0), seconds: life) }
  }

  /// Each address once: an endpoint may stand in several slices.
  private static func records(
    _ name: String, _ addresses: [String], _ type: DomainNameQuery.RecordType
  ) -> [DomainNameRecord] {
    var known: Set<String> = []
    return records(name, addresses.filter { known.insert($0).inserted }.compactMap(bytes), type)
  }

  private struct Endpoint {
    var address: String
    /// Its host name, or its address with dashes.
    var host: String
    var ports: [Value]
  }

  private static func dashed(_ byte: UInt8) -> UInt8 {
    byte == UInt8(ascii: ".") || byte == UInt8(ascii: ":") ? UInt8(ascii: "-") : byte
  }

  private func endpoints(
    _ namespace: String, _ name: String,
    where isWanted: (_ address: String, _ hostname: String?) -> Bool = { _, _ in true }
  ) -> [Endpoint] {
    var found: [Endpoint] = []
    for slice in slices(namespace, name) {
      for endpoint in slice["endpoints"].elements where endpoint["conditions"]["ready"] != false {
        let hostname: String? = endpoint["hostname"].string
        for case let address? in endpoint["addresses"].elements.lazy.map(\.string) where isWanted(address, hostname) {
          found.append(
            Endpoint(
              address: address, host: hostname ?? String(decoding: address.utf8.map(Self.dashed), as: UTF8.self),
              ports: slice["ports"].elements))
        }
      }
    }
    return found
  }

  /// Source: RFC 1035, section 3.5; RFC 3596, section 2.5.
  private static func address(ofReverseName name: String) -> IPAddress? {
    guard name.hasSuffix(".arpa") else { return nil }
    let parts = name.split(separator: ".").dropLast(2).reversed()
    if name.hasSuffix(".in-addr.arpa") { return IPAddress(v4: parts.joined(separator: ".")) }
    let digits = parts.compactMap { $0.count == 1 ? UInt8($0, radix: 16) : nil }
    guard name.hasSuffix(".ip6.arpa"), parts.count == 32, digits.count == 32 else { return nil }
    return IPAddress(bytes: stride(from: 0, to: 32, by: 2).map { digits[$0] << 4 | digits[$0 + 1] })
  }

  private func pointer(_ name: String, to address: IPAddress, _ type: DomainNameQuery.RecordType) -> Answer {
    let canonical = address.description
    // Only IPv6 addresses have several spellings.
    func isWanted(_ text: String) -> Bool { address.isV6 ? IPAddress(text) == address : text == canonical }
    for object in services(address) {
      let view = ServiceView(object)
      let home = "\(view.name).\(view.namespace).svc.\(domain)"
      var target: String?
      if view.addresses.contains(where: isWanted) {
        target = home
      } else if view.isHeadless {
        target = endpoints(view.namespace, view.name) { address, _ in isWanted(address) }.first
          .map { "\($0.host).\(home)" }
      }
      guard let target else { continue }
      return .records(
        type == .pointer || type == .any
          ? [DomainNameRecord(name: name, .pointer(target), seconds: Self.life)] : [])
    }
    return .unknown
  }

  /// The addresses of the kind that was asked for.
  static func records(
    _ name: String, _ addresses: [[UInt8]], _ type: DomainNameQuery.RecordType
  ) -> [DomainNameRecord] {
    addresses.filter { address in
      type == .any || type == (address.count == 4 ? .address : .longAddress)
    }.map { DomainNameRecord(name: name, .address($0), seconds: life) }
  }

  /// An address as the wire has it; nil for what is none.
  static func bytes(_ address: String) -> [UInt8]? { IPAddress(address)?.bytes }
}
