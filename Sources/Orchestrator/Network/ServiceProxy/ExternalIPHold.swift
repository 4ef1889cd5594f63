import KubeAPI
import KubeClient
import Primitives

/// Keeps a Service's new external IPs out of the rules until the controllers have judged them. Pure.
///
/// The verdict is the condition `ExternalIPs`, which follows the Service by a moment. In that moment the Service could
/// take the traffic of any node, pod or other Service. Kubernetes' controllers and those of earlier releases write no
/// verdict, so the wait has a timeout.
struct ExternalIPHold {
  static let timeout: Duration = .seconds(5)

  /// For each routed Service without a verdict, from when each of its external IPs is served.
  private var unjudged: [ObjectKey: (uid: Value, servedFrom: [String: Duration])] = [:]

  /// Removes the external IPs that must still wait.
  ///
  /// - Parameters:
  ///   - service: nil if it is deleted.
  ///   - now: a monotonic time.
  ///   - wasServed: whether an earlier proxy may have served the Service. A restart must not interrupt its traffic.
  /// - Returns: whether a wait has begun, so that the call must be repeated after ``timeout``.
  mutating func apply(to service: inout Value?, _ key: ObjectKey, now: Duration, wasServed: Bool) -> Bool {
    let known = unjudged.removeValue(forKey: key)
    guard let object: Value = service, !object["spec"]["externalIPs"].isEmpty, !RuleSet.isAnothers(object),
      IPAddress.isValid(object["spec"]["clusterIP"].string ?? ""), AnyObjectView(object).condition("ExternalIPs") == nil
    else { return false }
    let (uid, addresses): (Value, [String]) = (object["metadata"]["uid"], object["spec"]["externalIPs"].strings)
    let before: [String: Duration] = known?.uid == uid ? known?.servedFrom ?? [:] : [:]
    var servedFrom: [String: Duration] = [:]
    for address in addresses { servedFrom[address] = before[address] ?? (wasServed ? now : now + Self.timeout) }
    unjudged[key] = (uid, servedFrom)
    service?["spec"]["externalIPs"] = Value(addresses.filter { servedFrom[$0, default: now] <= now })
    return !wasServed && addresses.contains { before[$0] == nil }
  }
}
