/// Why a part could not start: one sentence that says what to do about it.
public struct StartFailure: MessageError, CustomStringConvertible {
  public var description: String
  public var cause: (any Error)?
  public init(_ description: String) { self.description = description }
}

/// A flag whose value makes no sense: one sentence that says what it should be.
public struct UsageFailure: MessageError, CustomStringConvertible {
  public var description: String
  public var cause: (any Error)?
  public init(_ description: String) { self.description = description }
}
