/// An error that keeps the error that led to it, so that callers decide by type and code instead of by text.
public protocol CausedError: Error {
  var cause: (any Error)? { get set }
}

/// An error that is a message for people, and its cause.
public protocol MessageError: CausedError {
  init(_ message: String)
}

extension CausedError {
  /// The same error with a cause that its message already describes.
  public func caused(by error: any Error) -> Self {
    var copy = self
    copy.cause = error
    return copy
  }
}

extension MessageError {
  /// The message is `context: cause`, or the cause's alone.
  public init(_ context: String? = nil, cause: any Error) {
    self = Self(context.map { "\($0): \(cause)" } ?? "\(cause)").caused(by: cause)
  }
}

extension Error {
  /// The first error of a type in the chain of causes, which begins with this error.
  public func firstCause<Cause: Error>(_ type: Cause.Type) -> Cause? {
    self as? Cause ?? (self as? any CausedError)?.cause?.firstCause(type)
  }
}
