import Containers
import HTTPServer
import KubeAPI
import KubeClient

extension LogOptions {
  /// Reads the query of a log request.
  ///
  /// - Throws: 400 for a malformed parameter, and 422 for a number that is too small.
  init(_ target: RequestTarget, now: Timestamp) throws(StatusError) {
    self.init()
    func number(_ name: String, least: Int) throws(StatusError) -> Int? {
      guard let value = try target.integer(name) else { return nil }
      guard value >= least else {
        throw StatusError(code: 422, reason: .invalid, message: "invalid value \"\(value)\" of \(name)")
      }
      return Int(value)
    }
    (follow, previous, timestamps) = (target.isTrue("follow"), target.isTrue("previous"), target.isTrue("timestamps"))
    tailLines = try number("tailLines", least: 0)
    // kubelet still takes the parameter's first name.
    if let tail: String = target.value(of: "tail"), !tail.isEmpty {
      tailLines = tail == "all" ? nil : try number("tail", least: 0)
    }
    limitBytes = try number("limitBytes", least: 1)
    since = try target.time("sinceTime")
    if let seconds = try number("sinceSeconds", least: 1) {
      since = now.adding(.seconds(-min(seconds, Int(Int32.max))))
    }
  }
}
