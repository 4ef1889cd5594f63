import Logging

extension PathReport {
  /// A node that loses its link loses thousands of paths at once.
  private static let loggedPaths: Int = 20

  func logChanges(since last: PathReport?, to logger: Logger) {
    let before = Dictionary((last?.paths ?? []).map { ($0.podCIDR, $0) }) { first, _ in first }
    for path in paths.filter({ $0.state != .unknown && $0 != before[$0.podCIDR] }).prefix(Self.loggedPaths) {
      var values: Logger.Metadata = ["node": "\(path.node)", "range": "\(path.podCIDR)"]
      if let problem = path.problem {
        values["cause"] = "\(problem.message)"
        logger.warning("no path to {range} on node {node}: {cause}", metadata: values)
      } else {
        (values["transport"], values["mtu"]) = ("\(path.transport.rawValue)", "\(path.mtu)")
        logger.info("reaching {range} on node {node} by {transport}, with MTU {mtu}", metadata: values)
      }
    }
    for problem in problems where last?.problems.contains(problem) != true {
      logger.warning("pod network: {cause}", metadata: ["cause": "\(problem.message)"])
    }
    if let last, last.podMTU != podMTU { logger.info("the pods' MTU is now {mtu}", metadata: ["mtu": "\(podMTU)"]) }
  }
}
