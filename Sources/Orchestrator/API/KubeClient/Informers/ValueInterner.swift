import KubeAPI
import Synchronization

/// Lets cached objects share equal values that a transform has rebuilt, such as the containers of the pods of one
/// template.
public final class ValueInterner: Sendable {
  enum Limits {
    /// Maximum number of keys. The table is cleared when it is full.
    static let keys = 1_024
  }

  private let values = Mutex<[String: Value]>([:])

  public init() {}

  /// The last value of this key if that is equal; otherwise `value`, which becomes the last one.
  public func intern(_ value: Value, for key: String) -> Value {
    values.withLock { values in
      if let known = values[key], known == value { return known }
      if values.count >= Limits.keys { values = [:] }
      values[key] = .some(value)
      return value
    }
  }
}
