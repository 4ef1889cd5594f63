import HTTP1Client
import KubeAPI

extension Error {
  /// Whether a write that failed with this error may have been applied all the same.
  public var leavesOutcomeUnknown: Bool {
    if let status = self as? StatusError { return status.code >= 500 }
    return ![.cannotConnect, .invalid].contains((self as? HTTPClientError)?.code)
  }
}
