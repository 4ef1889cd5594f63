import KubeAPI
import Synchronization

/// Lets cached objects share the parts that a transform has made anew: the containers of a template's pods, say.
public final class ValueInterner: Sendable {
  enum Limits {
    /// Keys whose value is remembered. Beyond this all are forgotten.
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
