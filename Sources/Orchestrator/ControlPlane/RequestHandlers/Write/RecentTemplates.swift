import Synchronization

/// What was computed for the last few pod templates. A controller sends the same pod hundreds of times in a row.
///
/// Besides the work this saves memory traffic: all those pods share the result's storage.
final class RecentTemplates<Template: Equatable & Sendable, Result: Sendable>: Sendable {
  /// Equal to the number of workers of the ReplicaSet controller.
  private static var capacity: Int { 8 }

  /// Larger templates aren't kept: parsed they take up to fifty times their bytes.
  private static var templateBytes: Int { 64 << 10 }

  /// The newest last.
  private let entries = Mutex<[(template: Template, result: Result)]>([])

  /// - Parameter bytes: returns the template's size. Its argument is a limit at which it may stop counting.
  func result<Failure>(
    for template: Template, bytes: (Int) -> Int, compute: () throws(Failure) -> Result
  ) throws(Failure) -> Result {
    if let known = entries.withLock({ $0 }).last(where: { $0.template == template }) { return known.result }
    let result = try compute()
    guard bytes(Self.templateBytes) <= Self.templateBytes else { return result }
    entries.withLock { $0 = $0.suffix(Self.capacity - 1) + [(template, result)] }
    return result
  }
}
