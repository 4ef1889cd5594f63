import KubeAPI
import Synchronization

/// Caches whether recent claims fit one node's devices, so that the pods of one template share a search.
///
/// The answers hold for one state of the classes and of these devices. `DeviceInventory` replaces the object at a change.
final class DeviceAnswers: Sendable {
  /// The result of `DeviceAllocator.rank`. A failure contains the claim names of the pod that ran the search.
  typealias Answer = Result<Int, AllocationFailure>

  private static let capacity: Int = 8
  private let entries: Mutex<[(specs: [Value], answer: Answer)]> = Mutex([])

  func answer(for specs: [Value]) -> Answer? { entries.withLock { $0.last { $0.specs == specs }?.answer } }

  func add(_ answer: Answer, for specs: [Value]) {
    entries.withLock { $0 = $0.suffix(Self.capacity - 1) + [(specs, answer)] }
  }
}
