/// Rewrites PEM text into the one form that all our parsers take. Source: RFC 7468, sections 2 and 3.
///
/// BoringSSL skips a block whose first line has anything before the dashes, and swift-asn1 requires lines of exactly 64
/// characters. Go, and therefore etcd and Kubernetes, is more lenient, so users have files that rely on that.
public enum PEM {
  /// The prefix of base64-encoded PEM text.
  static let startInBase64: String = "LS0tLS1CRUdJTi"
  private static let dashes: String = "-----"
  private static let begin: String = "-----BEGIN "
  private static let end: String = "-----END "
  private static let lineLength: Int = 64

  private struct Block {
    var label: Substring
    /// Header lines, such as `Proc-Type: 4,ENCRYPTED`.
    var headers: [Substring] = []
    var body: [UInt8] = []
    /// Nil where the text ends, or the next block begins, without an END line. The parser then refuses the block.
    var endLabel: Substring?

    var text: String {
      var lines: [String] = ["\(begin)\(label)\(dashes)"]
      if !headers.isEmpty { lines += headers.map(String.init) + [""] }
      for start in stride(from: 0, to: body.count, by: lineLength) {
        lines.append(String(decoding: body[start...].prefix(lineLength), as: UTF8.self))
      }
      if let endLabel { lines.append("\(end)\(endLabel)\(dashes)") }
      return lines.joined(separator: "\n") + "\n"
    }
  }

  /// The blocks of a text, each with lines of 64 characters and a final LF. Indentation, trailing spaces, byte order
  /// marks and what stands between blocks are gone. A text without blocks stays as it is.
  public static func normalized(_ text: String) -> String {
    // OpenSSL writes the curve's name in a block before an EC key. The key names the curve too, so drop that block.
    let blocks = blocks(in: text).filter { $0.label != "EC PARAMETERS" }
    return blocks.isEmpty ? text : blocks.map(\.text).joined()
  }

  /// The same for bytes in any encoding of ``TextFile``. What is not text, such as DER, stays as it is.
  public static func normalized(bytes: [UInt8]) -> [UInt8] {
    guard let text = try? TextFile.decode(bytes, invalidBytes: .replace), text.contains(begin) else { return bytes }
    return Array(normalized(text).utf8)
  }

  /// The first block whose label ends with `label`, for parsers that take only one. The text itself if it has none.
  public static func first(_ label: String, in text: String) -> String {
    blocks(in: text).first { $0.label.hasSuffix(label) }?.text ?? text
  }

  /// Every block whose label ends with `label`.
  public static func all(_ label: String, in text: String) -> [String] {
    blocks(in: text).filter { $0.label.hasSuffix(label) }.map(\.text)
  }

  /// Every certificate, without header lines.
  public static func certificates(in text: String) -> [String] {
    blocks(in: text).filter { $0.label == "CERTIFICATE" && $0.endLabel == $0.label }
      .map { Block(label: $0.label, body: $0.body, endLabel: $0.label).text }
  }

  private static func blocks(in text: String) -> [Block] {
    var blocks: [Block] = []
    var isInside = false
    for var rest in text.split(whereSeparator: \.isNewline) {
      // A line may hold several parts: `cat` joins files that lack a final LF, and input forms that drop line breaks
      // put a whole block on one line.
      while true {
        rest = rest.drop { $0.isWhitespace || $0 == "\u{FEFF}" }
        if let label = takeLabel(after: begin, from: &rest) {
          blocks.append(Block(label: label))
          isInside = true
        } else if !isInside || rest.isEmpty {
          break
        } else if let label = takeLabel(after: end, from: &rest) {
          blocks[blocks.count - 1].endLabel = label
          isInside = false
        } else if rest.contains(":"), blocks[blocks.count - 1].body.isEmpty {
          blocks[blocks.count - 1].headers.append(rest)
          break
        } else {
          let stop = rest.dropFirst().firstIndex(of: "-") ?? rest.endIndex
          blocks[blocks.count - 1].body += String(rest[..<stop].filter { !$0.isWhitespace }).utf8
          rest = rest[stop...]
        }
      }
    }
    return blocks
  }

  private static func takeLabel(after mark: String, from line: inout Substring) -> Substring? {
    guard line.hasPrefix(mark) else { return nil }
    let label = line.dropFirst(mark.count).prefix { $0 != "-" }
    guard line[label.endIndex...].hasPrefix(dashes) else { return nil }
    line = line[label.endIndex...].dropFirst(dashes.count)
    return label
  }
}
