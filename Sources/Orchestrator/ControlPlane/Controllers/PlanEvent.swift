import KubeAPI
import KubeClient

/// An Event that a plan asks its controller to record.
public struct PlanEvent: Sendable, Equatable {
  public var isWarning: Bool = false
  public var reason: String
  public var message: String

  static func normal(_ reason: String, _ message: String) -> PlanEvent { PlanEvent(reason: reason, message: message) }

  static func warning(_ reason: String, _ message: String) -> PlanEvent {
    PlanEvent(isWarning: true, reason: reason, message: message)
  }
}

extension EventRecorder {
  func record(_ object: Value, _ event: PlanEvent) {
    record(object, event.isWarning ? .warning : .normal, reason: event.reason, message: event.message)
  }
}
