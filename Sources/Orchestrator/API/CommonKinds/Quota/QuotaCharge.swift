import KubeAPI

/// One write as the quotas of its namespace see it: what an object uses before and after.
///
/// Only who asks for more is refused. What is there already stays, and a status tells what is, whatever quotas say.
public struct QuotaCharge: Sendable {
  public enum Decision: Sendable, Equatable {
    /// The write may take place, and these quotas change with it.
    case granted([Value])
    /// It may not, in the words that follow "is forbidden".
    case refused(String)
  }

  private let resource: GroupResource
  /// Null for an object that is made.
  private let old: Value
  /// Null for one that goes.
  private let new: Value
  private let usage: (before: ResourceAmounts, after: ResourceAmounts)
  private let isReport: Bool

  /// - Parameter isReport: the write is one of the status.
  public init(
    of resource: GroupResource, from old: Value, to new: Value, isReport: Bool = false,
    extended: ExtendedResourceQuota? = nil
  ) {
    self.resource = resource
    self.old = old
    self.new = new
    self.isReport = isReport
    // What a pod's claim was charged is unknown once the pod is gone. The controller releases it.
    let released: ExtendedResourceQuota? = new.isNull && ExtendedResourceQuota.owner(of: old) != nil ? nil : extended
    usage = (QuotaUsage.of(old, resource, extended: released), QuotaUsage.of(new, resource, extended: extended))
  }

  /// Whether a quota has a say in the write, be it counted or not.
  public func concerns(_ quota: Value) -> Bool { decide([quota]) != .granted([]) }

  /// Whether a quota must be counted before it can judge the write. What asks for no more needn't wait for that.
  public func needsCount(of quota: Value) -> Bool {
    !isReport && !new.isNull && !QuotaView(quota).isCounted && concerns(quota)
  }

  /// - Parameter quotas: all of the namespace; counted where `needsCount` says so.
  public func decide(_ quotas: [Value]) -> Decision {
    // One that goes doesn't count itself any more.
    let quotas = quotas.map(QuotaView.init).filter { old.isNull || $0.uid != AnyObjectView(old).uid }
    // What can be put right is told before what can't.
    for quota in quotas {
      if let problem = omission(quota) { return .refused("failed quota: \(quota.name): \(problem)") }
    }
    var changed: [Value] = []
    for quota in quotas {
      let difference = difference(quota)
      guard !difference.amounts.isEmpty else { continue }
      if !isReport, let excess = excess(difference, quota) {
        return .refused("exceeded quota: \(quota.name), \(excess)")
      }
      changed.append(charged(quota, difference))
    }
    return .granted(changed)
  }

  /// What the write changes of what a quota bounds.
  private func difference(_ quota: QuotaView) -> ResourceAmounts {
    var all = ResourceAmounts()
    if !new.isNull, quota.concerns(new, resource) { all.add(usage.after) }
    if !old.isNull, quota.concerns(old, resource) { all.subtract(usage.before) }
    if AnyObjectView(old).isBeingDeleted { all = QuotaView.counted(all, of: old, stuckPods: quota.stuckPods) }
    let bounds = quota.wanted
    var difference = ResourceAmounts()
    for (name, amount) in all.amounts where !amount.isZero && bounds.find(name) != nil { difference[name] = amount }
    return difference
  }

  /// The quota with its new usage. What isn't counted yet stays as it is, but is written: who counts must notice.
  private func charged(_ quota: QuotaView, _ difference: ResourceAmounts) -> Value {
    var object = quota.object
    let used = quota.used
    for (name, amount) in difference.amounts {
      if let known = used.find(name) { object["status"]["used"][name] = Value(max(.zero, known + amount)) }
    }
    return object
  }

  // MARK: Refusals

  /// Whether the write creates a pod, resizes it, or moves it into the scope `Terminating`.
  private var chargesPod: Bool {
    guard resource == QuotaResources.pods, !isReport, !new.isNull else { return false }
    return old.isNull || PodResize.isResize(new, from: old)
      || old["spec"]["activeDeadlineSeconds"].isNull != new["spec"]["activeDeadlineSeconds"].isNull
  }

  /// What a pod's containers don't name though the quota bounds it.
  private func omission(_ quota: QuotaView) -> String? {
    guard chargesPod, quota.concerns(new, resource) else { return nil }
    // Pod-level resources take the place of the containers'.
    if ["requests", "limits"].contains(where: { !new["spec"]["resources"][$0].isEmpty }) { return nil }
    let containers = PodView(new).containers + PodView(new).initContainers
    let bounds = quota.wanted
    let parts = QuotaResources.mandatory.filter { bounds.find($0) != nil }.compactMap { name -> String? in
      let part = name.hasPrefix("limits.") ? "limits" : "requests"
      let resource = name.split(separator: ".").last.map(String.init) ?? name
      let names = containers.filter { $0["resources"][part][resource].isNull }.compactMap { $0["name"].string }
      return names.isEmpty ? nil : "\(name) for: \(names.sorted().joined(separator: ","))"
    }
    return parts.isEmpty ? nil : "must specify \(parts.joined(separator: "; "))"
  }

  /// What there isn't enough of.
  private func excess(_ difference: ResourceAmounts, _ quota: QuotaView) -> String? {
    let (bounds, used) = (quota.wanted, quota.used)
    let names = difference.amounts.filter { name, amount in
      amount > .zero && bounds.find(name).map { used[name] + amount > $0 } ?? false
    }.map(\.name).sorted()
    func list(_ amounts: ResourceAmounts) -> String {
      names.map { "\($0)=\(amounts[$0])" }.joined(separator: ",")
    }
    return names.isEmpty ? nil : "requested: \(list(difference)), used: \(list(used)), limited: \(list(bounds))"
  }
}
