import Containers
import HTTPServer
import KubeAPI

extension LogOptions {
  /// Reads the query of a log request.
  ///
  /// - Throws: ``PreparationError`` naming the parameter that makes no sense.
  init(_ target: RequestTarget, now: Timestamp) throws {
    self.init()
    func flag(_ name: String) throws -> Bool {
      switch target.value(of: name) {
      case nil, "false", "0": return false
      case "true", "1", "": return true
      case let text?: throw PreparationError("invalid value \"\(text)\" of \(name)")
      }
    }
    func number(_ name: String, least: Int) throws -> Int? {
      guard let text = target.value(of: name) else { return nil }
      guard let value = Int(text), value >= least else {
        throw PreparationError("invalid value \"\(text)\" of \(name)")
      }
      return value
    }
    follow = try flag("follow")
    previous = try flag("previous")
    timestamps = try flag("timestamps")
    tailLines = try number("tailLines", least: 0)
    limitBytes = try number("limitBytes", least: 1)
    if let seconds = try number("sinceSeconds", least: 1) {
      since = now.adding(.seconds(-min(seconds, Int(Int32.max))))
    } else if let text = target.value(of: "sinceTime") {
      guard let time = try? Timestamp(text) else {
        throw PreparationError("invalid value \"\(text)\" of sinceTime")
      }
      since = time
    }
  }
}
