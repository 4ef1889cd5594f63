import Primitives

/// Why a pod's volume or environment can't be prepared, in Kubernetes' words where it has any.
public struct PreparationError: MessageError, Sendable, CustomStringConvertible {
  var message: String
  public var cause: (any Error)?
  public init(_ message: String) { self.message = message }
  public var description: String { message }
}
