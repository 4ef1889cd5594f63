/// The values of `--audit-log-mode`: whether a request waits for its audit events.
public enum AuditMode: String, CaseIterable, Sendable {
  /// No request waits, so events are lost when the disk can't keep up.
  case batch
  /// A request is handled only after its first event is written, and answered only after its last one.
  case blocking
  /// As `blocking`, and a request is refused if the disk refuses its first event.
  case blockingStrict = "blocking-strict"
}
