import NodeNetwork
import Supervisor

struct StoreFacts {
  struct Member: Sendable {
    var name: String
    var url: String
    var isLearner: Bool = false
    /// Nil where it answers.
    var error: String?
  }

  var members: [Member]
  /// Whether a linearizable request through this machine's members has succeeded.
  var hasQuorum: Bool
  /// What the members without a leader report, each after its name.
  var errors: [String] = []

  var findings: [Finding] {
    let voters = members.filter { !$0.isLearner }
    let (answering, quorum) = (voters.count { $0.error == nil }, voters.count / 2 + 1)
    let tally = "\(answering) of \(voters.count) voting members answer, and the quorum is \(quorum)"
    var found: [Finding] = []
    if !hasQuorum, answering >= quorum, !errors.isEmpty {
      found.append(
        .failure(
          "NoQuorum", "the store has no leader: \(errors.joined(separator: "; "))",
          remedy: "start the members that are down; the log of the member that reports this has other remedies"))
    } else if !hasQuorum {
      found.append(
        .failure(
          "NoQuorum", "the store cannot commit writes through this machine: \(tally)",
          remedy: answering >= quorum
            ? "open the peer port, usually TCP 2380, between the control-plane machines, and check their disks"
            : "bring the members back; if they are lost for good, see 'martlet snapshot restore --help'"))
    }
    for member in members {
      guard let error = member.error else { continue }
      found.append(
        .warning(
          "StoreMemberDown", "member \(member.name) at \(member.url) doesn't answer: \(error)",
          remedy: "start Martlet there and open that port; remove a lost machine by 'martlet remove NAME'"))
    }
    if voters.count == 2 {
      found.append(
        .warning(
          "TwoMembers", "the store has two members, and stops if either one fails",
          remedy: "join a third control-plane machine"))
    }
    return found.orOK(tally)
  }
}

struct APIFacts {
  struct Server: Sendable {
    var url: String
    /// The HTTP status of `/readyz?verbose`; nil if the server didn't answer.
    var status: Int?
    /// The body, or the error.
    var text: String

    fileprivate var failedChecks: [String] {
      // Many checks can fail for the same reason; only the first of them is listed.
      var reasons: Set<Substring> = []
      return text.split(separator: "\n")
        .filter { line in
          line.hasPrefix("[-]") && (line.hasSuffix("withheld") || reasons.insert(line.drop { $0 != " " }).inserted)
        }.map { String($0.dropFirst(3)) }
    }
  }

  var servers: [Server]

  var findings: [Finding] {
    let status: Finding.Status = servers.contains { $0.status == 200 } ? .warning : .failure
    return servers.filter { $0.status != 200 }.map { server in
      let (reason, cause, remedy) =
        switch server.status {
        case nil:
          (
            "APIServerUnreachable", "can't be reached: \(server.text)",
            "start Martlet there and open that port; after a TLS error, see the 'clock' and 'certificates' checks. "
              + "If it has a new address, run 'martlet rejoin --server URL' here"
          )
        case 401, 403:
          (
            "APIServerRefuses", "refuses this machine's credentials",
            "if this is a control-plane machine, restart Martlet; if it is a worker, run a new join command"
          )
        case let code?:
          (
            "APIServerNotReady", "isn't ready (status \(code)): \(server.failedChecks.listed)",
            "run 'martlet doctor store' there, and read logs/apiserver.log"
          )
        }
      return Finding(status: status, reason: reason, cause: "\(server.url) \(cause)", remedy: remedy)
    }.orOK("ready: \(servers.map(\.url).listed)")
  }

  /// The store's health according to the API servers. A worker has no certificate to ask the members directly.
  var storeFindings: [Finding] {
    if let server = servers.first(where: { $0.text.contains("[+]etcd ok") }) {
      return [Finding(status: .ok, cause: "\(server.url) reports that the store answers")]
    }
    let remedy = "run 'martlet doctor store' on a control-plane machine"
    guard let failure = servers.flatMap(\.failedChecks).first(where: { $0.hasPrefix("etcd ") }) else {
      return [.skipped("NoAPI", "no API server reports on the store", remedy: remedy)]
    }
    return [.failure("NoQuorum", "no API server can use the store: \(failure)", remedy: remedy)]
  }
}

struct NodeFacts {
  struct Node: Sendable {
    var name: String
    /// Address and port of its agent.
    var place: String
    var isReady: Bool = true
    /// Nil where it wasn't tried.
    var contact: Contact?
  }

  var nodes: [Node] = []
  /// The nodes whose agents run on this machine, but which the API server doesn't list.
  var unregistered: [String] = []
  var reports: [PathReport] = []
  /// Why the nodes, or the paths to their pods, aren't known.
  var obstacles: [Finding] = []

  var findings: [Finding] {
    var found: [Finding] = unregistered.map {
      .failure(
        "NodeNotRegistered", "node \($0) runs on this machine, but the cluster has no Node of that name",
        remedy: "if the Node was deleted by mistake, restart Martlet on it; otherwise run 'martlet leave' on it")
    }
    found += obstacles + reports.findings(of: .nodes)
    for node in nodes {
      if let contact = node.contact, contact != .answered {
        found.append(
          .failure(
            "NodeUnreachable", "node \(node.name) at \(node.place) \(contact)",
            remedy: node.isReady
              ? "if Martlet still runs there, open that port in its firewall and in any firewall in between"
              : "start that machine and Martlet on it, or run 'martlet remove \(node.name)'"))
      } else if !node.isReady {
        found.append(.failure("NodeNotReady", "node \(node.name) isn't Ready", remedy: "run 'martlet doctor' there"))
      }
    }
    if case let untried = nodes.count(where: { $0.contact == nil }), untried > 0 {
      found.append(
        .skipped("NodesNotTried", "timed out before \(untried) nodes were checked", remedy: "raise --timeout"))
    }
    for report in reports {
      for path in report.paths {
        let name = "the path from \(report.node) to the pods of \(path.node) (\(path.podCIDR), \(path.transport))"
        if let problem = path.problem {
          found.append(problem.finding(prefix: name + ": "))
        } else if path.state == .down {
          found.append(.failure("PathDown", "\(name) is down", remedy: "run 'martlet doctor' on \(path.node)"))
        } else if path.state == .unknown {
          found.append(
            .skipped(
              "PathUnknown", "\(name) has not answered a probe yet",
              remedy: "try again in a few seconds, and check that both nodes can send and answer probes"))
        }
      }
    }
    return found.orOK("nodes that answer: \(nodes.count); paths to their pods: \(reports.flatMap(\.paths).count)")
  }
}

/// What a new pod on one node reaches.
struct ServiceFacts {
  var node: String
  /// The cluster IP of the Service `kubernetes`.
  var address: String
  var service: Contact
  var nameServer: String
  var lookup: Contact
  /// The addresses that the Service's name resolves to.
  var resolved: [String]
  /// Pings to other nodes' pod networks. The Service's endpoint may be this machine, which needs no forwarding.
  var peers: [(node: String, contact: Contact)] = []
  var isFromPod: Bool = true

  var findings: [Finding] {
    let pod = isFromPod ? "from a pod on \(node)" : "from node \(node) itself (the CNI plugins' network isn't tested)"
    var found: [Finding] = []
    if service != .answered {
      found.append(
        .failure(
          "ServiceUnreachable", "\(pod), the Service kubernetes at \(address) \(service)",
          remedy: "if the 'api' check passes, read logs/proxy-\(node).log, and look in 'nft list ruleset' for a rule "
            + "that drops pods' packets"))
    }
    if lookup != .answered || !resolved.contains(address) {
      let fault = lookup == .answered ? "resolves the Service to [\(resolved.listed)], not \(address)" : "\(lookup)"
      found.append(
        .failure(
          "ClusterDNSFailed", "\(pod), the name server \(nameServer) \(fault)",
          remedy: "read logs/dns-\(node).log, or your own CoreDNS's, and look for a rule or another program on "
            + "port 53: ss -lunp"))
    }
    for peer in peers where peer.contact != .answered {
      found.append(
        .failure(
          "PodTrafficDropped", "\(pod), the pod network of \(peer.node) \(peer.contact), though the node reaches it",
          remedy: "see the 'firewall' check, and look in 'nft list ruleset' for a rule that drops forwarded packets"))
    }
    let others = peers.isEmpty ? "" : ", and so does the pod network of \(Set(peers.map(\.node)).sorted().listed)"
    return found.orOK("\(pod), the Service kubernetes resolves and answers\(others)")
  }
}
