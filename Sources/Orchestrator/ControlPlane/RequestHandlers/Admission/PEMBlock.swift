import KubeAPI

/// A block of PEM text, found by the rules of Go's `encoding/pem`.
///
/// `PEM` also takes indented blocks, which Go skips. The API must not accept a certificate that Go's clients can't see.
struct PEMBlock {
  let label: String
  let hasHeaders: Bool
  let der: [UInt8]

  private typealias Line = ArraySlice<UInt8>
  private static let blanks: [UInt8] = Array(" \t\r".utf8)

  /// The well-formed blocks of a text. Everything else in it is ignored.
  static func all(in text: String) -> [PEMBlock] {
    var blocks: [PEMBlock] = []
    var open: (label: String, start: Int)?
    let lines: [Line] = Array(text.utf8).split(separator: UInt8(ascii: "\n"))
    for (index, line) in lines.enumerated() {
      if let label: String = label(after: "-----BEGIN ", in: line) {
        open = (label, index + 1)
      } else if let block = open, let label: String = label(after: "-----END ", in: line) {
        open = nil
        let body: ArraySlice<Line> = lines[block.start..<index].drop { $0.contains(UInt8(ascii: ":")) }
        let base64: String = String(decoding: body.joined().filter { !blanks.contains($0) }, as: UTF8.self)
        guard label == block.label, let der: [UInt8] = Base64.decode(base64) else { continue }
        blocks.append(PEMBlock(label: label, hasHeaders: body.startIndex > block.start, der: der))
      }
    }
    return blocks
  }

  private static func label(after mark: String, in line: Line) -> String? {
    guard line.starts(with: mark.utf8) else { return nil }
    var rest: Line = line.dropFirst(mark.utf8.count)
    while let last: UInt8 = rest.last, blanks.contains(last) { rest.removeLast() }
    return rest.suffix(5).elementsEqual("-----".utf8) ? String(decoding: rest.dropLast(5), as: UTF8.self) : nil
  }
}
