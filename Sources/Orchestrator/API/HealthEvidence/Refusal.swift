import ClusterHealth
import KubeAPI

/// What a part of Martlet has refused or failed to do for an object, read from its Warning event.
///
/// So a new warning reaches the verdict without further code. No event says that a refusal has ended, so the caller
/// passes only those whose object hasn't been written since, and most of them count for a few minutes only.
public enum Refusal {
  /// A recorder writes a frequent event once in five minutes.
  private static let repetition: Duration = .seconds(330)
  private static let repetitions: Int64 = 3
  /// The reasons that hold until the object itself changes.
  private static let standing: Set<String> = [
    "NodePortReserved", "ProvisioningFailed", "VolumeMismatch", "FailedBinding", "ClaimLost", "ClaimMisbound",
    "VolumeResizeFailed", "UnparseableSchedule", "UnknownTimeZone",
  ]
  /// The reasons that are reported once, and may end by a change of something else.
  private static let outright: Set<String> = ["NodePortInUse", "FailedToStartServiceHealthcheck", "CIDRNotAvailable"]
  /// The only reasons that the trace of an Ingress doesn't judge afresh.
  private static let ofIngresses: Set<String> = ["IngressPortTaken", "IngressPortConflict", "UnsupportedAnnotation"]

  /// Whether a warning can add to what the object's state says. The caller then needn't parse the others.
  public static func mayCount(kind: String, reason: String) -> Bool {
    switch kind {
    case "Pod": false
    case "Ingress": ofIngresses.contains(reason)
    case "CronJob": true
    default: !["FailedCreate", "ApplyManifestFailed"].contains(reason)
    }
  }

  /// - Parameter age: the time since the event was last written.
  /// - Returns: a trouble or a warning; neither for an event that is too old, or another program's.
  public static func judge(_ event: Value, age: Duration) -> (trouble: Trouble?, warning: String?) {
    // Only Martlet's recorder fills in the times of both APIs for events.
    guard let first = event["firstTimestamp"].timestamp, !event["eventTime"].isNull else { return (nil, nil) }
    let (object, reason): (Value, String) = (event["involvedObject"], event["reason"].string ?? "")
    guard age < repetition || standing.contains(reason) else { return (nil, nil) }
    let (kind, message): (String, String) = (object["kind"].string ?? "", event["message"].string ?? "")
    let count: Int64 = event["count"].integer ?? 1
    // A node's warnings are mostly about what it has repaired. The pods of a deleted node are deleted within a minute.
    let endsByItself: Bool =
      kind == "Node" || reason == "FailedToUpdateEndpointSlices" && message.hasSuffix(" Not Found")
    let isRetried: Bool =
      !endsByItself && count >= repetitions && Events.time(of: event).since(first) / count < repetition
    // The same reason also says that a policy is enforced for all but some odd packets.
    let isUnenforced: Bool = reason == "NotEnforced" && !message.hasPrefix("Enforced")
    let view: AnyObjectView = AnyObjectView(["metadata": object])
    guard isRetried || standing.contains(reason) || outright.contains(reason) || isUnenforced else {
      return (nil, "\(kind) \(view.namespace.isEmpty ? "" : view.namespace + "/")\(view.name): \(message)")
    }
    let subject: Subject = Subject(view, apiVersion: object["apiVersion"].string ?? "", kind: kind)
    return (Trouble(subject, summary: reason, cause: message), nil)
  }
}
