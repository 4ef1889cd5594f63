/// The events by which a node's DNS reports that the name servers outside the cluster don't answer.
public enum UpstreamOutage {
  public static let began: String = "UpstreamDNSFailed"
  public static let ended: String = "UpstreamDNSRecovered"
  /// How often the first event is repeated while the outage lasts. An event recorder drops more frequent ones.
  public static let repetition: Duration = .seconds(300)
}
