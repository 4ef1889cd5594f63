/// Searches in texts as Go does them.
enum Texts {
  /// The first place at or behind `start`, in bytes.
  static func find(_ wanted: String, in text: [UInt8], from start: Int) -> Int? {
    let wanted = Array(wanted.utf8)
    guard let first = wanted.first else { return start }
    guard text.count >= wanted.count else { return nil }
    var place = start
    while place <= text.count - wanted.count {
      if text[place] == first, text[place..<place + wanted.count].elementsEqual(wanted) {
        return place
      }
      place += 1
    }
    return nil
  }

  /// The parts between separators, or the characters where that is empty.
  ///
  /// - Parameter limit: the greatest number of parts; negative for any.
  static func split(_ text: String, by separator: String, limit: Int64) -> [String] {
    if limit == 0 { return [] }
    if limit == 1 { return [text] }
    let most = limit < 0 ? Int.max : Int(limit)
    if separator.isEmpty {
      let scalars = Array(text.unicodeScalars)
      guard scalars.count > most else { return scalars.map { String($0) } }
      return scalars.prefix(most - 1).map { String($0) } + [string(scalars[(most - 1)...])]
    }
    let bytes = Array(text.utf8)
    var parts: [String] = []
    var start = 0
    while parts.count < most - 1, let place = find(separator, in: bytes, from: start) {
      parts.append(String(decoding: bytes[start..<place], as: UTF8.self))
      start = place + separator.utf8.count
    }
    return parts + [String(decoding: bytes[start...], as: UTF8.self)]
  }

  /// The text with another one in the place of a part.
  ///
  /// - Parameter limit: how often at most; negative for any.
  static func replace(_ old: String, in text: String, by new: String, limit: Int64) -> String {
    if limit == 0 || old == new { return text }
    guard !old.isEmpty else {
      // An empty text is in front of each character, and at the end.
      var result = String.UnicodeScalarView()
      var count: Int64 = 0
      for scalar in text.unicodeScalars {
        if limit < 0 || count < limit { result.append(contentsOf: new.unicodeScalars) }
        count += 1
        result.append(scalar)
      }
      return String(result) + (limit < 0 || count < limit ? new : "")
    }
    return split(text, by: old, limit: limit < 0 || limit == .max ? -1 : limit + 1).joined(separator: new)
  }

  static func string(_ scalars: some Sequence<Unicode.Scalar>) -> String {
    var view = String.UnicodeScalarView()
    view.append(contentsOf: scalars)
    return String(view)
  }
}
