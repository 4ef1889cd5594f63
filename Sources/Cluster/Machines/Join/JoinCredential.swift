import Foundation
import Linux
import Primitives

/// A secret of a join command. It comes from a flag, a file or the environment, and must not stay where other users or
/// child processes can read it.
public enum JoinCredential: String, CaseIterable, Sendable {
  case token = "--token"
  case certificateKey = "--certificate-key"

  /// The most that a file may hold.
  private static let fileBytes: Int = 4_096

  public var flag: String { rawValue }
  var fileFlag: String { rawValue + "-file" }
  public var variable: String { self == .token ? "MARTLET_TOKEN" : "MARTLET_CERTIFICATE_KEY" }

  /// The flag's value, else the file's, else the variable's.
  ///
  /// - Throws: `UsageFailure` where both flags are given; `StartFailure` where the file can't be used.
  public func value(given: String?, file: String?) throws -> String? {
    guard given == nil || file == nil else { throw UsageFailure("give \(flag) or \(fileFlag), not both") }
    return try given ?? file.map(read) ?? Self.inherited[self]
  }

  private func read(_ path: String) throws -> String {
    guard let file = FileHandle(forReadingAtPath: path) else {
      throw StartFailure("\(fileFlag): cannot read \(path): \(errorText(errno))")
    }
    let bytes = (try? file.read(upToCount: Self.fileBytes + 1)) ?? Data()
    // The secrets are ASCII, so this drops white space, a byte order mark, and the zeros of UTF-16.
    let text = String(decoding: bytes.filter { (0x21...0x7E).contains($0) }, as: UTF8.self)
    guard !text.isEmpty, bytes.count <= Self.fileBytes else {
      throw StartFailure("\(fileFlag): \(path) must be a file that holds the value of \(flag) and nothing else")
    }
    return text
  }

  // MARK: Command lines

  /// Takes the secrets' flags, and those of their files, out of a command line.
  ///
  /// - Returns: the other words, and the values that the flags had.
  public static func extract(from arguments: [String]) -> (rest: [String], values: [JoinCredential: String]) {
    var (rest, values): ([String], [JoinCredential: String]) = ([], [:])
    var words = arguments[...]
    while let word = words.popFirst() {
      let name = String(word.prefix { $0 != "=" })
      guard let credential = allCases.first(where: { name == $0.flag || name == $0.fileFlag }) else {
        rest.append(word)
        continue
      }
      let value = name == word ? words.popFirst() : String(word.dropFirst(name.count + 1))
      if name == credential.flag { values[credential] = value }
    }
    return (rest, values)
  }

  // MARK: This process

  /// Overwrites the secrets in the memory that `ps` and `/proc/PID/environ` show, and takes them out of the environment
  /// that children inherit. Call it first: `value` still finds them.
  public static func hideInThisProcess() {
    _ = (inherited, CommandLine.arguments)
    var isValue = false
    for index in 1..<max(1, Int(CommandLine.argc)) {
      guard let argument = CommandLine.unsafeArgv[index] else { continue }
      let word = String(cString: argument)
      if isValue {
        overwrite(argument)
      } else if let credential = allCases.first(where: { word.hasPrefix($0.flag + "=") }) {
        overwrite(argument + credential.flag.utf8.count + 1)
      }
      isValue = !isValue && JoinCredential(rawValue: word) != nil
    }
  }

  /// The variables' values at the start. The first use removes the variables.
  private static let inherited: [JoinCredential: String] = allCases.reduce(into: [:]) { values, credential in
    guard let value = getenv(credential.variable) else { return }
    if value.pointee != 0 { values[credential] = String(cString: value) }
    overwrite(value)
    unsetenv(credential.variable)
  }

  private static func overwrite(_ text: UnsafeMutablePointer<CChar>) {
    text.update(repeating: CChar(UInt8(ascii: "*")), count: strlen(text))
  }
}
