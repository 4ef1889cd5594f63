/// The order in which a node stops all its pods. A stage has ended, with its CNI DEL, before the next begins.
public enum ShutdownStage: CaseIterable, Comparable, Sendable {
  case ordinary
  /// May serve the ordinary pods, but needs the network add-on itself, as CoreDNS does.
  case critical
  /// May be the network add-on, without which the other pods' addresses leak.
  case hostNetwork

  public init(isCritical: Bool, usesHostNetwork: Bool) {
    self = usesHostNetwork ? .hostNetwork : isCritical ? .critical : .ordinary
  }

  init(_ record: SandboxRecord) { self.init(isCritical: record.isCritical, usesHostNetwork: record.usesHostNetwork) }
}
