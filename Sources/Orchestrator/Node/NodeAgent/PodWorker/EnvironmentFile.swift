import CLinux
import Containers
import Glibc
import KubeAPI
import Linux
import TextFiles

/// The file that a `fileKeyRef` names: lines of `NAME='value'`, and comments. Source: Kubernetes, KEP-3721.
///
/// A container writes it and root reads it. So links are followed only inside of the volume, nothing but a regular file
/// is opened, and no error quotes the content.
enum EnvironmentFile {
  static let mostBytes: Int = 1 << 20

  /// Nil where an optional file or key is missing. Blocks.
  static func value(of reference: Value, in volume: String) throws -> String? {
    let (key, path): (String, String) = (reference["key"].string ?? "", reference["path"].string ?? "")
    let isOptional: Bool = reference["optional"] == true
    do {
      if let value: String = try value(of: key, inText: TextFile.decode(read(path, in: volume))) { return value }
    } catch let error as SystemError where error.number == ENOENT && isOptional {
      return nil
    } catch {
      throw PreparationError("couldn't parse env file \"\(path)\"", cause: error)
    }
    guard isOptional else {
      throw PreparationError("environment variable key \"\(key)\" not found in file \"\(path)\"")
    }
    return nil
  }

  private static func read(_ path: String, in volume: String) throws -> [UInt8] {
    let root: Descriptor = try Descriptor(opening: volume, CLINUX_OPEN_PATH | O_DIRECTORY)
    let number: Int32 = try SystemError.check(clinux_open_in_root(root.number, path, CLINUX_OPEN_PATH, 0), "open", path)
    defer { close(number) }
    let opened: String = "/proc/self/fd/\(number)"
    guard Disk.type(opened) == S_IFREG else { throw PreparationError("it is not a regular file") }
    // Without `O_NONBLOCK`, a container that holds a lease on the file would block the `open`.
    let bytes: [UInt8] = try Descriptor(opening: opened, O_RDONLY | O_NONBLOCK).read(upTo: mostBytes + 1)
    guard bytes.count <= mostBytes else { throw PreparationError("it has more than \(mostBytes) bytes") }
    return bytes
  }

  /// The key's first assignment wins. The text between the quotes is taken literally, and may span lines.
  private static func value(of key: String, inText text: String) throws -> String? {
    var rest: Substring.UnicodeScalarView = text[...].unicodeScalars
    func take(until ends: Unicode.Scalar...) -> String {
      let part: Substring.UnicodeScalarView = rest.prefix { !ends.contains($0) }
      rest = rest[part.endIndex...]
      return String(part)
    }
    func skipEndOfLine() -> Bool {
      rest = rest.drop { $0 == " " || $0 == "\t" }
      guard rest.isEmpty || rest.first == "#" || rest.first == "\n" else { return false }
      _ = take(until: "\n")
      rest = rest.dropFirst()
      return true
    }
    while !rest.isEmpty {
      if skipEndOfLine() { continue }
      let start: String.Index = rest.startIndex
      func fault(_ problem: String) -> PreparationError {
        PreparationError("line \(text.unicodeScalars[..<start].count { $0 == "\n" } + 1): \(problem)")
      }
      let name: String = take(until: "=", "\n")
      guard rest.popFirst() == "=", name.last?.isWhitespace == false else { throw fault("expected NAME='value'") }
      var value: String = ""
      if rest.first == "'" {
        rest = rest.dropFirst()
        value = take(until: "'")
        guard rest.popFirst() == "'" else { throw fault("the closing quote is missing") }
      }
      guard rest.first != "#", skipEndOfLine() else { throw fault("the value must be enclosed in single quotes") }
      if name == key { return value }
    }
    return nil
  }
}
