import ClusterPlan
import NodeNetwork
import Primitives
import Supervisor

struct FirewallFacts {
  /// The firewall that filters incoming packets, and its commands that open the cluster's ports.
  var active: (name: String, commands: [String])?
  /// The kernel's switches for forwarding that are off although a node runs.
  var disabledForwarding: [String] = []
  var reports: [PathReport] = []
  /// Why a started node's report is missing.
  var obstacle: Finding?

  var findings: [Finding] {
    var found = [obstacle].compactMap(\.self) + reports.findings(of: .firewall)
    found += disabledForwarding.map {
      .failure(
        "ForwardingOff", "\($0) is 0, so pods can reach only their own node",
        remedy: "run 'sysctl \($0)=1', and remove the setting from /etc/sysctl.d")
    }
    if let active {
      found.append(
        .warning(
          "FirewallActive",
          "\(active.name) filters incoming packets; 'martlet doctor' on another machine shows whether ports are open",
          remedy: "if you haven't yet, open the ports: " + active.commands.joined(separator: "; ")))
    }
    return found.orOK("no firewall was found that drops incoming packets by default")
  }
}

struct RangeFacts {
  /// Nil before the first start.
  var network: ClusterNetwork?
  /// The machine's networks, without the cluster's own.
  var used: [UsedNetwork]
  var lacksIPv4: Bool = false

  var findings: [Finding] {
    guard let network else {
      guard let free = try? RangePlan().found(families: [lacksIPv4], among: used, random: 0) else {
        return [
          .failure(
            "NoFreeRange", "every default range overlaps a network of this machine",
            remedy: "give 'martlet up' an unused --cluster-cidr and --service-cidr")
        ]
      }
      let ranges = lacksIPv4 ? "random IPv6 ranges" : "\(free.pods.flagValue) and \(free.services.flagValue)"
      return [Finding(status: .ok, cause: "a new cluster would use \(ranges), which are free")]
    }
    // A plan that is given the ranges lets a wider route pass, such as 10.0.0.0/8: the operator may have confirmed it.
    let confirmed = try? RangePlan(pods: network.pods.flagValue, services: network.services.flagValue)
    let certain = (confirmed ?? RangePlan()).collisions(of: network, with: used)
    let links = used.leftoverLinks(in: network)
    let lasting = RangePlan().collisions(of: network, with: used.filter { !links.contains($0.interface) })
    let renumber =
      "if hosts on that network use these addresses, renumber them, or create the cluster again with another "
      + "--cluster-cidr and --service-cidr"
    return RangePlan().collisions(of: network, with: used).map {
      Finding(
        status: certain.contains($0) ? .failure : .warning, reason: "RangeCollision", cause: $0,
        remedy: lasting.contains($0) ? renumber : used.leftoverRemedy(in: network))
    }.orOK("no network of this machine overlaps \(network.ranges.map(\.description).listed)")
  }
}

struct MTUFacts {
  /// IPv6's minimum MTU plus the headers of VXLAN over IPv6.
  private static let least: Int = 1_280 + 70

  var linkMTU: Int
  var reports: [PathReport] = []
  /// Why a started node's paths aren't known.
  var obstacle: Finding?

  var findings: [Finding] {
    var found = [obstacle].compactMap(\.self) + reports.findings(of: .mtu)
    if linkMTU < Self.least {
      found.append(
        .warning(
          "MTUTooSmall", "the machine's link has MTU \(linkMTU); IPv6 in VXLAN needs \(Self.least)",
          remedy: "raise the MTU if the network allows: ip link set LINK mtu \(Self.least)"))
    }
    for report in reports {
      for path in report.paths {
        let name = "the path from \(report.node) to \(path.node)"
        let carried = "\(name) carries packets of \(path.mtu) bytes"
        if path.state != .up {
          found.append(.skipped("PathNotMeasured", "\(name) doesn't answer probes", remedy: "see the 'nodes' check"))
        } else if path.mtu < path.expectedMTU {
          found.append(
            .warning(
              "PathMTULow", "\(carried), not \(path.expectedMTU): the machines' own connections may hang",
              remedy: "give both machines' links and the switches between them the same MTU"))
        }
      }
    }
    let pods = reports.map(\.podMTU).min().map { ", pods get \($0)" } ?? "; paths are measured once a node runs"
    return found.orOK("the machine's link has MTU \(linkMTU)\(pods)")
  }
}

struct DNSFacts {
  var servers: [(address: String, contact: Contact)]

  var findings: [Finding] {
    let remedy = "correct /etc/resolv.conf, or the file of --resolv-conf"
    let effect = "pods cannot resolve names outside the cluster"
    if servers.isEmpty { return [.warning("NoNameServer", "no name server is configured: \(effect)", remedy: remedy)] }
    let down = servers.filter { $0.contact != .answered }.map { "name server \($0.address) \($0.contact)" }
    if down.count == servers.count { return [.failure("NameServersDown", "\(down.listed): \(effect)", remedy: remedy)] }
    return down.map { Finding.warning("NameServerDown", $0, remedy: remedy) }
      .orOK("every name server answers: \(servers.map(\.address).listed)")
  }
}

extension [PathReport] {
  /// The problems that concern no single path. Each belongs to one check.
  func findings(of check: Check) -> [Finding] {
    let checks: [String: Check] = ["FirewallNotOpened": .firewall, "PodMTUTooLarge": .mtu]
    return flatMap(\.problems).filter { checks[$0.reason, default: .nodes] == check }.map { $0.finding() }
  }
}

extension PathReport.Problem {
  func finding(prefix: String = "") -> Finding {
    // VXLAN packets from an unknown sender are only a warning: they were dropped and did no harm.
    Finding(
      status: reason == "ForeignVXLANPackets" ? .warning : .failure, reason: reason, cause: prefix + cause,
      remedy: remedy)
  }
}
