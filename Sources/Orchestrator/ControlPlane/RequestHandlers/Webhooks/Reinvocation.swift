/// Finds out which mutating webhooks are asked a second time: those that want to know of changes that came after them.
struct Reinvocation {
  /// Asked since the last change, and want to know of the next one.
  private var waiting: [AdmissionWebhook] = []
  /// In the order in which they were asked.
  private(set) var due: [AdmissionWebhook] = []
  /// Whether anything has changed at all.
  private(set) var hasChange = false

  /// To be called after the webhook's own change, which is no reason to ask it again.
  mutating func noteAsked(_ webhook: AdmissionWebhook) {
    if webhook.isReinvoked { waiting.append(webhook) }
  }

  mutating func noteChange() {
    hasChange = true
    due += waiting
    waiting = []
  }

  /// The next webhook of the second round. A change in that round makes the remaining webhooks due as well.
  mutating func takeDue() -> AdmissionWebhook? { due.isEmpty ? nil : due.removeFirst() }
}
