import Glibc

/// Reads text files as editors and shells save them. Every file that a user gives Martlet comes through here.
///
/// | the file | the text |
/// |---|---|
/// | UTF-8, or UTF-16 in either byte order | the same characters |
/// | a byte order mark at its start, or at the start of a line after `cat a b` | no mark |
/// | lines that end with CRLF or CR | lines that end with LF |
/// | NUL bytes, half a character | an error that names the line |
///
/// Parsers need the LF: to Swift, CRLF is one `Character` that is not equal to `"\n"`.
public enum TextFile {
  public enum Limits {
    /// The default size limit for a file. The certificates of all public CAs take a quarter of a megabyte.
    public static let bytes: Int = 16 << 20
    /// The longest field name that a message quotes, and the longest if it contains digits. Secret keys and tokens are
    /// longer than that.
    static let shownKey: Int = 64
    static let shownKeyWithDigits: Int = 15
  }

  /// Why a file can't be read. It quotes nothing of the content.
  public struct Failure: Error, Equatable, CustomStringConvertible {
    /// The path, safe to print: a private key that was given in place of a path is redacted.
    public let path: String
    public let reason: String
    /// The kernel's error number; 0 where the content is at fault.
    public let number: Int32

    init(_ path: String, reason: String? = nil, number: Int32 = 0) {
      let isKey = path.contains("PRIVATE KEY") || path.contains(PEM.startInBase64)
      self.path = isKey ? "(PEM data in place of a file name)" : path
      self.reason = reason ?? String(cString: strerror(number))
      self.number = number
    }

    public var isMissing: Bool { number == ENOENT || number == ENOTDIR }
    public var description: String { "can't read \(path): \(reason)" }
  }

  /// Why bytes are not text.
  public struct EncodingFailure: Error, Equatable, CustomStringConvertible {
    /// Counted from 1.
    public let line: Int
    public let problem: String

    public var description: String { "line \(line): \(problem)" }
  }

  /// What to do with bytes that are not UTF-8, such as an umlaut in Latin-1.
  public enum InvalidBytes: Sendable {
    case refuse
    /// Replace them with U+FFFD. For formats whose content is ASCII, but whose comments may contain anything.
    case replace
  }

  /// Reads a file, or a pipe such as `/dev/stdin`, as text.
  public static func read(
    _ path: String, limit: Int = Limits.bytes, invalidBytes: InvalidBytes = .refuse
  ) throws(Failure) -> String {
    let content = try bytes(path, limit: limit)
    do throws(EncodingFailure) { return try decode(content, invalidBytes: invalidBytes) } catch {
      throw Failure(path, reason: error.description)
    }
  }

  /// Reads certificates and keys. See ``PEM/normalized(_:)``.
  public static func readPEM(_ path: String, limit: Int = Limits.bytes) throws(Failure) -> String {
    PEM.normalized(try read(path, limit: limit, invalidBytes: .replace))
  }

  /// A file's bytes as they are.
  public static func bytes(_ path: String, limit: Int = Limits.bytes) throws(Failure) -> [UInt8] {
    let descriptor = open(path, O_RDONLY | O_CLOEXEC)
    guard descriptor >= 0 else { throw Failure(path, number: errno) }
    defer { close(descriptor) }
    var bytes: [UInt8] = []
    var piece = [UInt8](repeating: 0, count: 16 << 10)
    while true {
      let count = Glibc.read(descriptor, &piece, piece.count)
      if count == 0 { return bytes }
      if count < 0, errno == EINTR { continue }
      guard count > 0 else { throw Failure(path, number: errno) }
      bytes += piece[..<count]
      guard bytes.count <= limit else {
        let size = limit % (1 << 20) == 0 ? "\(limit >> 20) MiB" : "\(limit) bytes"
        throw Failure(path, reason: "it is larger than \(size)", number: EFBIG)
      }
    }
  }

  /// The text of a file's bytes.
  public static func decode(_ bytes: [UInt8], invalidBytes: InvalidBytes = .refuse) throws(EncodingFailure) -> String {
    let start = Array(bytes.prefix(2))
    // Without a byte order mark, UTF-16 is recognized by the zero byte in its first character.
    let isUnmarked = start.count == 2 && start.count { $0 == 0 } == 1
    let isBigEndian = start == [0xFE, 0xFF] || isUnmarked && start[0] == 0
    guard isBigEndian || isUnmarked || start == [0xFF, 0xFE] else {
      return try text(of: bytes, codec: UTF8(), name: "UTF-8", invalidBytes)
    }
    let (high, low) = isBigEndian ? (0, 1) : (1, 0)
    var units = stride(from: 0, to: bytes.count - 1, by: 2).map { (index: Int) -> UInt16 in
      UInt16(bytes[index + high]) << 8 | UInt16(bytes[index + low])
    }
    // An odd byte is half a character, as is a lone surrogate.
    if bytes.count % 2 == 1 { units.append(0xD800) }
    return try text(of: units, codec: UTF16(), name: "UTF-16", .refuse)
  }

  private static func text<Codec: UnicodeCodec>(
    of units: [Codec.CodeUnit], codec: Codec, name: String, _ invalidBytes: InvalidBytes
  ) throws(EncodingFailure) -> String {
    var (codec, input) = (codec, units.makeIterator())
    var output: [UInt8] = []
    output.reserveCapacity(units.count)
    var line = 1
    var previous: Unicode.Scalar = "\n"
    while true {
      var scalar: Unicode.Scalar = "\u{FFFD}"
      switch codec.decode(&input) {
      case .emptyInput: return String(decoding: output, as: UTF8.self)
      case .scalarValue(let value): scalar = value
      case .error where invalidBytes == .replace: break
      case .error: throw EncodingFailure(line: line, problem: "this is not \(name) text; save the file as UTF-8")
      }
      switch scalar {
      case "\0": throw EncodingFailure(line: line, problem: "a NUL byte: the file is damaged, or mixes encodings")
      case "\u{FEFF}" where previous == "\n" || previous == "\r": continue
      case "\n" where previous == "\r": break
      case "\n", "\r":
        output.append(UInt8(ascii: "\n"))
        line += 1
      default: UTF8.encode(scalar) { output.append($0) }
      }
      previous = scalar
    }
  }

  /// Quotes a field name from a file for a message. A typo can make a secret part of the name: `password:secret` lacks
  /// a space. So only the first word is shown, and only if it doesn't look like a token.
  public static func quotedKey(_ key: String) -> String {
    let word = key.prefix { $0 != ":" && $0 != "=" && !$0.isWhitespace }
    let limit = word.contains(where: \.isNumber) ? Limits.shownKeyWithDigits : Limits.shownKey
    return word.count <= limit ? String(word).debugDescription : "(not shown)"
  }
}
