import ClusterHealth
import HealthEvidence
import KubeAPI
import Primitives
import RequestHandlers

/// Puts the times of objects on this server's clock, for one verdict. It also knows which nodes owe a record, since
/// both follow from their Leases.
package struct ClusterClocks: Sendable {
  package static let leasePrefix: String = "/registry/leases/"

  package let now: Timestamp
  /// The machine that reports for each node that has one.
  package private(set) var machines: [String: String] = [:]
  private let timeline: WriteTimeline
  private let uptime: Duration
  /// How far each node's clock is ahead of this server's, if a heartbeat has shown it.
  private var leads: [String: Duration] = [:]
  private var controllersLead: Duration?

  /// - Parameter uptime: the present, as `timeline` counts it.
  package init(cache: WatchCache, timeline: WriteTimeline, uptime: Duration, now: Timestamp) {
    (self.timeline, self.uptime, self.now) = (timeline, uptime, now)
    for object in cache.list(prefix: Self.leasePrefix, namespace: "kube-node-lease").objects {
      let lease: Value = object.valueWithoutManagers
      (machines[object.name], leads[object.name]) = (MachineMark.machine(ofLease: lease), lead(of: object, lease))
    }
    if let object = cache.get(key: Self.leasePrefix + "kube-system/kube-controller-manager", prefix: Self.leasePrefix) {
      controllersLead = lead(of: object, object.valueWithoutManagers)
    }
  }

  private func lead(of object: StoredObject, _ lease: Value) -> Duration? {
    guard age(of: object).isExact else { return nil }
    return lease["spec"]["renewTime"].timestamp?.since(written(object))
  }

  /// The least time since an object's last write, and whether this server saw that write.
  package func age(of object: StoredObject) -> (age: Duration, isExact: Bool) {
    timeline.age(of: object.revision.rawValue, at: uptime)
  }

  /// When an object was last written, at the latest.
  package func written(_ object: StoredObject) -> Timestamp { now.adding(.zero - age(of: object).age) }

  /// - Parameter sooner: by how much the time is cut that the pod has to become ready.
  func health(of pod: PodEntry, _ object: StoredObject, sooner: Duration) -> PodHealth {
    pod.health.rebased(written: written(object).adding(.zero - sooner), lead: leads[pod.node].map { $0 + sooner })
  }

  /// An event with the time of its last occurrence on this server's clock.
  package func event(_ object: StoredObject) -> Value {
    var event: Value = object.valueWithoutManagers
    var time: Timestamp = written(object)
    if !age(of: object).isExact {
      let lead: Duration? = event["source"]["host"].string.map { leads[$0] } ?? controllersLead
      time = min(time, Events.time(of: event).adding(.zero - (lead ?? .zero)))
    }
    event["series"]["lastObservedTime"] = Value(time)
    return event
  }
}
