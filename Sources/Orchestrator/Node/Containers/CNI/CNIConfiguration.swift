import Images
import KubeAPI
import Linux
import Primitives

/// A network of the Container Network Interface: its chain of plug-ins, their input, and what their result means.
/// Source: the CNI specification 1.1 and its conventions.
struct CNIConfiguration: Sendable, Equatable {
  static let interface: String = "eth0"
  private static let versions: [String] = ["0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0"]

  let name: String
  let version: String
  /// At least one. Each has a `type` that is a file name.
  let plugins: [Value]

  /// - Parameter document: a list of plug-ins, or a single one.
  init(_ document: Value) throws {
    name = document["name"].string ?? ""
    let offered = document["cniVersions"].strings + [document["cniVersion"].string ?? Self.versions[0]]
    guard let version = Self.versions.last(where: offered.contains) else {
      throw RuntimeError(.network, "cniVersion \(offered[0]) is not supported")
    }
    self.version = version
    plugins = document.has("type") ? [document] : document["plugins"].elements
    guard !name.isEmpty else { throw RuntimeError(.network, "the network has no name") }
    guard !plugins.isEmpty else { throw RuntimeError(.network, "the network has no plugins") }
    guard plugins.map({ $0["type"].string ?? "" }).allSatisfy({ !$0.isEmpty && !$0.contains("/") }) else {
      throw RuntimeError(.network, "each plugin needs a type, the file name of its program")
    }
  }

  /// The first file by name. A broken one is not skipped: the next may be that of a former network. Blocks.
  static func load(from directory: String) throws -> CNIConfiguration {
    let names = Disk.names(in: directory).filter { [".conf", ".conflist", ".json"].contains(where: $0.hasSuffix) }
    guard let name = names.min() else { throw RuntimeError(.network, "no network configuration in \(directory)") }
    do { return try CNIConfiguration(Disk.readJSON("\(directory)/\(name)")) } catch {
      throw RuntimeError(.network, "invalid network configuration \(directory)/\(name): \(error)")
    }
  }

  var json: Value { ["name": Value(name), "cniVersion": Value(version), "plugins": .array(plugins)] }

  func hasCapability(_ name: String) -> Bool { plugins.contains { $0["capabilities"][name] == true } }

  /// A plug-in's standard input. It gets only the capabilities that it declares.
  func input(of plugin: Value, capabilities: Value, previous: Value) -> Value {
    var input = plugin
    (input["name"], input["cniVersion"]) = (Value(name), Value(version))
    if !previous.isNull { input["prevResult"] = previous }
    for member in capabilities.members where plugin["capabilities"][member.key] == true {
      input["runtimeConfig"][member.key] = member.value
    }
    return input
  }

  /// The pod's arguments for each capability that a plug-in of this network declares.
  func capabilities(of pod: SandboxConfiguration, cgroupPath: String, podCIDRs: [CIDR]) throws -> Value {
    var all: Value = ["cgroupPath": Value(cgroupPath)]
    for (port, hostIP) in pod.portMappings {
      all["portMappings"].append([
        "hostPort": Value(port.port), "containerPort": Value(port.containerPort),
        "protocol": Value(port.transport.rawValue), "hostIP": Value(hostIP),
      ])
    }
    for direction in ["ingress", "egress"] {
      let key = "kubernetes.io/\(direction)-bandwidth"
      guard let text = pod.annotations[key] else { continue }
      guard let rate = Value(text).quantity?.value, (1_000...1_000_000_000_000_000).contains(rate) else {
        throw RuntimeError(.invalidConfiguration, "\(key) must be from 1k to 1P bits a second, not \"\(text)\"")
      }
      all["bandwidth"][direction + "Rate"] = Value(rate)
      all["bandwidth"][direction + "Burst"] = Value(UInt32.max)
    }
    for block in podCIDRs { all["ipRanges"].append([["subnet": Value(block.description)]]) }
    for (key, value) in pod.annotations { all["io.kubernetes.cri.pod-annotations"][key] = Value(value) }
    for words in pod.resolverConfiguration.split(separator: "\n").map({ $0.split(separator: " ") }) {
      let lists: [Substring?: String] = ["nameserver": "servers", "search": "searches", "options": "options"]
      guard let list = lists[words.first] else { continue }
      for word in words.dropFirst() { all["dns"][list].append(Value(String(word))) }
    }
    return all.members.filter { hasCapability($0.key) }.reduce(into: [:]) { $0[$1.key] = $1.value }
  }

  /// The first address of each family that a result gives to ``interface``, the primary family first.
  static func addresses(in result: Value, isV6Primary: Bool) -> [IPAddress] {
    let names = result["interfaces"].elements.map { $0["name"].string }
    let own = result["ips"].elements.filter { entry in
      entry["interface"].int.map { !names.indices.contains($0) || names[$0] == interface } ?? true
    }
    // Before 0.3.0 each family had a field.
    let texts = own.map { $0["address"] } + [result["ip4"]["ip"], result["ip6"]["ip"]]
    let all = texts.compactMap { $0.string.flatMap { IPAddress($0.prefix { $0 != "/" }) } }
    return [isV6Primary, !isV6Primary].compactMap { isV6 in all.first { $0.isV6 == isV6 } }
  }
}

extension SandboxConfiguration {
  /// The host ports as plug-ins take them: one mapping without an address stands for both families.
  var portMappings: [(port: HostPort, hostIP: String)] {
    hostPorts.compactMap { port in
      var twin = port
      twin.address = port.address == nil ? IPAddress("::") : nil
      if port.singleAddress == nil, hostPorts.contains(twin) { return port.address == nil ? (port, "") : nil }
      return (port, port.address?.description ?? "0.0.0.0")
    }
  }
}
