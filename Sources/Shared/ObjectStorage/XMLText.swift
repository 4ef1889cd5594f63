import Foundation

/// Reads S3's answers. No element in them nests within one of its own name, and only the root has attributes.
///
/// Foundation's parser would make the programs depend on libxml2.
struct XMLText {
  /// The text, including XML markup.
  let raw: String

  private static let entities: [String: String] = ["amp": "&", "lt": "<", "gt": ">", "quot": "\"", "apos": "'"]

  static func escaped(_ text: String) -> String {
    text.replacing("&", with: "&amp;").replacing("<", with: "&lt;").replacing(">", with: "&gt;")
  }

  func hasEnd(of name: String) -> Bool { raw.contains("</\(name)>") }

  /// The contents of all elements of a name, at any depth.
  func all(_ name: String) -> [XMLText] {
    raw.components(separatedBy: "<\(name)>").dropFirst().compactMap { rest in
      rest.range(of: "</\(name)>").map { XMLText(raw: String(rest[..<$0.lowerBound])) }
    }
  }

  /// The text of the first element of a name.
  subscript(name: String) -> String? {
    guard let text = all(name).first?.raw else { return nil }
    guard text.contains("&") else { return text }
    return text.replacing(/&(#x|#)?(\w+);/) { match -> String in
      guard let mark = match.1 else { return Self.entities[String(match.2)] ?? String(match.0) }
      let scalar: Unicode.Scalar? = UInt32(match.2, radix: mark == "#" ? 10 : 16).flatMap { Unicode.Scalar($0) }
      return String(scalar ?? "\u{FFFD}")
    }
  }
}
