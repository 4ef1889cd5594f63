/// Changes the links of an HTML page while it passes by, piece by piece; everything else keeps its bytes.
///
/// A page that a pod serves at `/` says `/style.css`, which for the page's reader is below this server's path to the
/// pod. Source: Kubernetes, "Access Services Running on Clusters"; for what is a tag, WHATWG, "HTML", section 13.2.5.
struct PageLinks {
  enum Limits {
    /// The longest tag that is looked at, in bytes. What never ends must not pile up here.
    static let tag = 64 << 10
  }

  /// Which attributes of which elements hold a link. Source: WHATWG, "HTML", the index of attributes, and HTML 4.01's.
  private static let links: [String: Set<String>] = [
    "a": ["href"], "applet": ["codebase"], "area": ["href"], "audio": ["src"], "base": ["href"],
    "blockquote": ["cite"], "body": ["background"], "button": ["formaction"], "del": ["cite"], "embed": ["src"],
    "form": ["action"], "frame": ["longdesc", "src"], "head": ["profile"], "html": ["manifest"],
    "iframe": ["longdesc", "src"], "img": ["longdesc", "src", "usemap"], "input": ["formaction", "src", "usemap"],
    "ins": ["cite"], "link": ["href"], "object": ["classid", "codebase", "data", "usemap"], "q": ["cite"],
    "script": ["src"], "source": ["src"], "video": ["poster", "src"],
  ]

  /// Elements whose content is text, whatever it looks like.
  private static let opaque: Set<String> = [
    "iframe", "noembed", "noframes", "noscript", "script", "style", "textarea", "title", "xmp",
  ]

  private enum Place {
    case page, comment
    /// Within an element whose content is text.
    case text(until: [UInt8])
  }

  private let change: (String) -> String
  /// What came and can't be judged yet.
  private var waiting: [UInt8] = []
  private var place = Place.page

  /// - Parameter change: what to put in the place of a link.
  init(change: @escaping (String) -> String) { self.change = change }

  /// - Returns: what can go on.
  mutating func take(_ piece: [UInt8]) -> [UInt8] {
    waiting += piece
    var output: [UInt8] = []
    var position = 0
    scan: while position < waiting.count {
      switch place {
      case .comment:
        guard pass(upTo: Array("-->".utf8), &position, &output) else { break scan }
        place = .page
      case .text(let end):
        guard pass(upTo: end, &position, &output) else { break scan }
        place = .page
      case .page:
        let start = waiting[position...].firstIndex(of: UInt8(ascii: "<")) ?? waiting.count
        output += waiting[position..<start]
        position = start
        let rest = waiting[start...]
        if rest.starts(with: Array("<!--".utf8)) {
          output += rest.prefix(4)
          position += 4
          place = .comment
        } else if rest.count < 4, Array("<!--".utf8).starts(with: rest) {
          // It may become a comment, or a tag.
          break scan
        } else if let tag = Tag(waiting, at: start) {
          output += rewritten(tag)
          position = tag.end
          if Self.opaque.contains(tag.name) { place = .text(until: Array("</\(tag.name)".utf8)) }
        } else if Tag.begins(waiting, at: start) {
          guard rest.count >= Limits.tag else { break scan }
          // With whatever looks like a tag in it: each would be read to the end, in vain.
          output += rest
          position = waiting.count
        } else if !rest.isEmpty {
          output.append(waiting[start])
          position += 1
        }
      }
    }
    waiting.removeFirst(position)
    return output
  }

  /// - Returns: what still waited when the page ended.
  mutating func finish() -> [UInt8] {
    defer { waiting = [] }
    return waiting
  }

  /// Lets everything pass through the next `end`, which is in lower case.
  ///
  /// - Returns: false where that hasn't come yet; then all passes that can't be its beginning.
  private func pass(upTo end: [UInt8], _ position: inout Int, _ output: inout [UInt8]) -> Bool {
    var index = position
    while index + end.count <= waiting.count {
      if zip(waiting[index...], end).allSatisfy({ Tag.lowercased($0) == $1 }) {
        output += waiting[position..<(index + end.count)]
        position = index + end.count
        return true
      }
      index += 1
    }
    output += waiting[position..<index]
    position = index
    return false
  }

  private func rewritten(_ tag: Tag) -> [UInt8] {
    let names = Self.links[tag.name] ?? []
    var output: [UInt8] = []
    var position = tag.start
    for (name, value) in tag.attributes where names.contains(name) {
      output += waiting[position..<value.lowerBound]
      output += change(String(decoding: waiting[value], as: UTF8.self)).utf8
      position = value.upperBound
    }
    return output + waiting[position..<tag.end]
  }
}

/// A start tag, and where in the page its parts are.
private struct Tag {
  let start: Int
  /// Behind its `>`.
  let end: Int
  /// In lower case, as are its attributes' names.
  let name: String
  var attributes: [(name: String, value: Range<Int>)] = []

  /// - Returns: nil for what is no start tag, and for one whose end is missing.
  init?(_ page: [UInt8], at start: Int) {
    guard Self.begins(page, at: start) else { return nil }
    var index = start + 1
    func skip(while condition: (UInt8) -> Bool) -> Range<Int> {
      let first = index
      while index < page.count, condition(page[index]) { index += 1 }
      return first..<index
    }
    func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || (0x09...0x0D).contains(byte) }
    func text(_ range: Range<Int>) -> String { String(decoding: page[range].map(Self.lowercased), as: UTF8.self) }
    let (slash, close, equals) = (UInt8(ascii: "/"), UInt8(ascii: ">"), UInt8(ascii: "="))
    self.start = start
    name = text(skip { !isSpace($0) && $0 != slash && $0 != close })
    while true {
      _ = skip { isSpace($0) || $0 == slash }
      guard index < page.count else { return nil }
      if page[index] == close { break }
      let first = index
      // A name may begin with the sign that ends others.
      index += 1
      _ = skip { !isSpace($0) && $0 != slash && $0 != close && $0 != equals }
      let name = text(first..<index)
      _ = skip(while: isSpace)
      guard index < page.count else { return nil }
      guard page[index] == equals else { continue }
      index += 1
      _ = skip(while: isSpace)
      guard index < page.count else { return nil }
      let quote = page[index]
      if quote == UInt8(ascii: "\"") || quote == UInt8(ascii: "'") {
        index += 1
        let value = skip { $0 != quote }
        guard index < page.count else { return nil }
        index += 1
        attributes.append((name, value))
      } else {
        attributes.append((name, skip { !isSpace($0) && $0 != close }))
      }
    }
    end = index + 1
  }

  /// Whether a start tag begins there; its end may be missing.
  static func begins(_ page: [UInt8], at start: Int) -> Bool {
    guard start + 1 < page.count, page[start] == UInt8(ascii: "<") else { return false }
    return (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(lowercased(page[start + 1]))
  }

  static func lowercased(_ byte: UInt8) -> UInt8 {
    (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains(byte) ? byte | 0x20 : byte
  }
}
