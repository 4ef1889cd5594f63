import ArgumentParser
import Controllers
import Primitives

/// The flags of the controller that gives Services of type LoadBalancer the nodes' addresses.
struct LoadBalancerFlags: ParsableArguments {
  @Option(
    help: "Whether Services of type LoadBalancer get the nodes' addresses; false if another controller serves them.")
  var loadBalancer = true

  @Option(
    help: """
      TCP ports that no LoadBalancer Service may use, separated by commas. The ports of API servers and node agents \
      are always reserved.
      """)
  var loadBalancerReservedPorts = LoadBalancerSettings().reservedPorts.sorted().map(String.init).joined(separator: ",")

  func settings() throws -> LoadBalancerSettings {
    var settings = LoadBalancerSettings()
    settings.isEnabled = loadBalancer
    settings.reservedPorts = try PortList.parse(loadBalancerReservedPorts, flag: "--load-balancer-reserved-ports")
    return settings
  }
}

/// A flag's value such as `22,6443`.
enum PortList {
  /// - Throws: `UsageFailure` for an item that is no port.
  static func parse(_ text: String, flag: String) throws -> Set<Int> {
    var ports: Set<Int> = []
    for item in text.split(whereSeparator: { $0 == "," || $0 == " " }) {
      guard let port = UInt16(item), port > 0 else {
        throw UsageFailure("\(flag) must list ports from 1 to 65535 such as 22,6443, not '\(item)'")
      }
      ports.insert(Int(port))
    }
    return ports
  }
}
