import Foundation
import Testing

/// A log as a pipeline reads it.
struct JSONLog {
  var entries: [[String: Any]] = []

  /// Fails the test unless every finished line is an object with a time and a message.
  init(_ text: String, sourceLocation: SourceLocation = #_sourceLocation) throws {
    for line in text.split(separator: "\n", omittingEmptySubsequences: false).dropLast() {
      let entry = try #require(
        try? JSONSerialization.jsonObject(with: Data(line.utf8)) as? [String: Any], "\(line)",
        sourceLocation: sourceLocation)
      #expect(entry["ts"] != nil && entry["msg"] is String, "\(line)", sourceLocation: sourceLocation)
      entries.append(entry)
    }
  }

  /// The text fields of the entries with this message.
  subscript(message: String) -> [[String: String]] {
    entries.filter { $0["msg"] as? String == message }.map { $0.compactMapValues { $0 as? String } }
  }
}
