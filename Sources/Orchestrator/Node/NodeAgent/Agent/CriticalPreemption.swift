import KubeAPI

/// Chooses the pods that make room for a critical pod on a full node. Pure.
///
/// The scheduler preempts for the pods that it places. A static pod or one with `spec.nodeName` bypasses the scheduler,
/// and may be what the node needs to work at all, so the node preempts for it.
///
/// Any number of pods of a lower QoS class go before one of a higher class. Within a class the fewest pods go, and of
/// pods that help equally the smallest. If 500m of CPU are missing, two Burstable pods of 300m go and a Guaranteed pod
/// of 500m stays. If 700m are missing, the Guaranteed pod must go anyway, so one Burstable pod stays.
enum CriticalPreemption {
  /// Missing or requested amounts, one for each shortage. Sums of `Double` can't overflow, whatever pods request.
  private typealias Amounts = [Double]

  /// - Returns: the victims, or a rejection if even all pods that may be preempted would not free enough.
  static func victims(
    for pod: PodView, _ shortages: [PodAdmission.Shortage], among others: [PodView]
  ) -> Result<[PodView], PodAdmission.Rejection> {
    let deficit: Amounts = shortages.map { Double($0.requested) + Double($0.used) - Double($0.capacity) }
    func rest(of missing: Amounts, without gone: PodView) -> Amounts {
      let requests: ResourceAmounts = gone.requests
      return zip(missing, shortages).map { amount, shortage in
        max(0, amount - (shortage.resource == "pods" ? 1 : Double(requests.units(of: shortage.resource))))
      }
    }
    /// The lowest cost leaves the least missing. Squares favour a pod that helps with every resource.
    func cost(of victim: PodView, _ missing: Amounts) -> (Double, Quantity, Quantity, String) {
      let shares: [Double] = zip(rest(of: missing, without: victim), missing).map { $1 > 0 ? $0 / $1 : 0 }
      return (shares.reduce(0) { $0 + $1 * $1 }, victim.requests["memory"], victim.requests["cpu"], victim.key)
    }
    var candidates: [PodView] = others.filter {
      !EvictionRanking.isStatic($0) && (!EvictionRanking.isCritical($0) || $0.priority < pod.priority)
    }
    var victims: [PodView] = []
    for qosClass in [PodView.QoSClass.guaranteed, .burstable, .bestEffort] {
      var peers: [PodView] = candidates.filter { $0.qosClass == qosClass }
      candidates.removeAll { $0.qosClass == qosClass }
      var missing: Amounts = (victims + candidates).reduce(deficit, rest)
      while missing.contains(where: { $0 > 0 }) {
        guard let next = peers.indices.min(by: { cost(of: peers[$0], missing) < cost(of: peers[$1], missing) }) else {
          return .failure(rejection(shortages, missing))
        }
        missing = rest(of: missing, without: peers[next])
        victims.append(peers.remove(at: next))
      }
    }
    return .success(victims)
  }

  private static func rejection(_ shortages: [PodAdmission.Shortage], _ missing: Amounts) -> PodAdmission.Rejection {
    let unmet: [String] = zip(shortages, missing).filter { $1 > 0 }.map {
      "(res: \($0.resource), q: \(Int64(exactly: $1) ?? .max)), "
    }
    return PodAdmission.Rejection(
      reason: "UnexpectedAdmissionError",
      message: """
        Unexpected error while attempting to recover from admission failure: preemption: error finding a set of pods \
        to preempt: no set of running pods found to reclaim resources: [\(unmet.joined())]
        """)
  }
}
