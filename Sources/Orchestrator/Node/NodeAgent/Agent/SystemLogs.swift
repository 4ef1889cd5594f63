import Glibc
import HTTPServer
import Linux

/// What the machine's own programs log, as files under one directory.
///
/// Pods may mount that directory and put links there. They don't lead out of it.
struct SystemLogs: Sendable {
  var directory = "/var/log"

  private static let pieceBytes = 64 << 10

  /// Lets a response hold the file, which can't be copied.
  private final class OpenFile: Sendable {
    let file: Descriptor
    init(_ file: consuming Descriptor) { self.file = file }
  }

  /// A file, or the names in a directory as a page of links.
  func respond(to path: [String]) -> HTTPResponse {
    guard let root = try? Descriptor(opening: directory, O_RDONLY | O_DIRECTORY),
      let file = try? Descriptor(
        opening: path.isEmpty ? "." : path.joined(separator: "/"), inRoot: root, O_RDONLY | O_NONBLOCK)
    else { return .text(404, "404 page not found") }
    var info = stat()
    guard fstat(file.number, &info) == 0 else { return .text(404, "404 page not found") }
    switch info.st_mode & S_IFMT {
    case S_IFDIR:
      let place = "/proc/self/fd/\(file.number)"
      let links = Disk.names(in: place).map { name in
        let name = Disk.kind("\(place)/\(name)") == .directory ? name + "/" : name
        return "<a href=\"\(Self.address(name))\">\(Self.escaped(name))</a>\n"
      }
      return HTTPResponse(
        status: 200, fields: ["Content-Type": "text/html; charset=utf-8"],
        body: .bytes(Array("<!doctype html>\n<pre>\n\(links.joined())</pre>\n".utf8)))
    case S_IFREG:
      let open = OpenFile(file)
      let size = Int(info.st_size)
      return HTTPResponse(
        status: 200, fields: ["Content-Type": "text/plain; charset=utf-8"],
        body: .stream { writer in
          // What is added meanwhile isn't waited for.
          var rest = size
          while rest > 0 {
            let piece = try open.file.read(upTo: min(rest, Self.pieceBytes))
            if piece.isEmpty { return }
            try await writer.write(piece)
            rest -= piece.count
          }
        })
    default: return .text(404, "404 page not found")
    }
  }

  private static func address(_ name: String) -> String {
    // In front, so that no name reads as a scheme.
    "./"
      + name.utf8.map { byte in
        let isPlain =
          switch byte {
          case UInt8(ascii: "a")...UInt8(ascii: "z"), UInt8(ascii: "A")...UInt8(ascii: "Z"),
            UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-")...UInt8(ascii: "/"), UInt8(ascii: "_"):
            true
          default: false
          }
        return isPlain ? String(UnicodeScalar(byte)) : (byte < 16 ? "%0" : "%") + String(byte, radix: 16)
      }.joined()
  }

  private static func escaped(_ name: String) -> String {
    name.map { character in
      switch character {
      case "&": "&amp;"
      case "<": "&lt;"
      case ">": "&gt;"
      default: String(character)
      }
    }.joined()
  }
}
