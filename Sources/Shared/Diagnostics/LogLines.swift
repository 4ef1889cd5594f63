import Glibc
import Logging

/// A log in which each entry is one line. Entries quote what clients send, and a line feed there would forge another
/// entry; an escape sequence would reach the terminal of whoever reads the log.
public struct LogLines: TextOutputStream, Sendable {
  public static let standardError: LogLines = LogLines { _ = LogFile.write($0, to: STDERR_FILENO) }
  public static let standardOutput: LogLines = LogLines { _ = LogFile.write($0, to: STDOUT_FILENO) }

  /// Writes one line with its line feed.
  public let output: @Sendable (String) -> Void

  public init(output: @escaping @Sendable (String) -> Void) {
    self.output = output
  }

  /// Makes the handler of a logger.
  public var handler: @Sendable (_ label: String) -> any LogHandler {
    { label in
      guard LogFormat.current == .text else { return JSONLogHandler(label: label, format: .current, output: output) }
      return TextLogHandler(stream: StreamLogHandler(label: label, stream: self))
    }
  }

  /// Takes one whole entry, as `StreamLogHandler` writes it.
  public func write(_ entry: String) {
    let scalars = entry.unicodeScalars
    output(Self.escaped(String(scalars.dropLast(scalars.last == "\n" ? 1 : 0))) + "\n")
  }

  /// The text with control characters and Unicode's line separators spelled out, as `\n` or `\u{1B}`.
  public static func escaped(_ text: String) -> String {
    guard text.unicodeScalars.contains(where: isControl) else { return text }
    return text.unicodeScalars.map { isControl($0) ? $0.escaped(asASCII: true) : String($0) }.joined()
  }

  static func isControl(_ scalar: Unicode.Scalar) -> Bool {
    scalar.value < 0x20 || (0x7F...0x9F).contains(scalar.value) || (0x2028...0x2029).contains(scalar.value)
  }
}
