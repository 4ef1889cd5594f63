import Primitives

@testable import Images

/// An archive parses the same however its bytes are split and whether or not contents are skipped. Parsed entries parse
/// the same after being written back.
///
/// The header checksums are corrected first, since a fuzzer would never get past them.
enum TarFuzzer: Fuzzer {
  struct Archive: Equatable {
    var entries: [TarEntry] = []
    var contents: [[UInt8]] = []
    var failure: String?
  }

  private struct Pieces: ByteSource {
    var rest: ArraySlice<UInt8>
    let size: Int

    mutating func next() -> [UInt8] {
      defer { rest = rest.dropFirst(size) }
      return Array(rest.prefix(size))
    }
  }

  static func run(_ bytes: [UInt8]) -> Bool {
    let bytes = withChecksums(bytes)
    let whole = read(bytes)
    invariant(whole == read(bytes, cut: 50 + bytes.pieceSize), "the same archive, cut differently, reads differently")
    let listed = read(bytes, readsContents: false)
    invariant(listed.entries == whole.entries && listed.failure == whole.failure, "skipping changes the entries")
    for (entry, content) in zip(whole.entries, whole.contents) {
      invariant(entry.size == content.count, "an entry's content has another size than its header says")
      invariant(
        [entry.path, entry.target].allSatisfy { $0.count < 4_096 && !$0.contains(0) }, "a name that is no path")
    }
    guard whole.failure == nil else { return false }
    invariant(read(zip(whole.entries, whole.contents).flatMap(written)) == whole, "entries change when written again")
    return true
  }

  static func read(_ bytes: [UInt8], cut: Int = .max, readsContents: Bool = true) -> Archive {
    var archive = Archive()
    var reader = TarReader(Pieces(rest: bytes[...], size: cut))
    do {
      while let entry = try reader.next() {
        archive.entries.append(entry)
        var content: [UInt8] = []
        while readsContents, case let piece = try reader.readContent(), !piece.isEmpty { content += piece }
        archive.contents.append(content)
      }
    } catch {
      archive.failure = "\(error)"
    }
    return archive
  }

  static let seeds: [[UInt8]] = {
    let long = String(repeating: "directory/", count: 12) + "file"
    let attributes = records(["path=\(long)", "uid=70000", "mtime=1700000000.25", "SCHILY.xattr.security.capability=c"])
    let sparse = records(["GNU.sparse.size=9", "GNU.sparse.map=1,1,5,2", "SCHILY.xattr.user.a=b"])
    let lines = Array("1\n4\n2\n".utf8) + [UInt8](repeating: 0, count: 508)
    let archives: [[[UInt8]]] = [
      [member("x", "pax", sparse), member("0", "holes", [1, 2, 3]), member("S", "empty")],
      [member("x", "pax", records(["GNU.sparse.major=1", "GNU.sparse.realsize=9"])), member("0", "holes", lines)],
      [member("5", "etc/"), member("0", "etc/hosts", Array("127.0.0.1 localhost\n".utf8)), member("6", "pipe")],
      [member("x", "pax", attributes), member("0", "file", [1, 2, 3]), [UInt8](repeating: 0, count: 1_024)],
      [member("g", "pax", records(["gid=5", "comment=a"])), member("3", "null", device: (1, 3))],
      [member("L", "long", Array(long.utf8)), member("K", "long", Array("../target\0".utf8)), member("2", "link")],
      [member("x", "pax", records(["linkpath=etc/hosts", "size=20"])), member("1", "hard")],
    ]
    return archives.map { Array($0.joined()) }
  }()

  // MARK: Writing

  /// A header and its content, padded.
  static func member(
    _ type: Unicode.Scalar, _ name: String, _ content: [UInt8] = [], mode: UInt32 = 0o644,
    device: (major: UInt32, minor: UInt32) = (0, 0)
  ) -> [UInt8] {
    var header = [UInt8](repeating: 0, count: 512)
    func put(_ bytes: [UInt8], at offset: Int) { header.replaceSubrange(offset..<offset + bytes.count, with: bytes) }
    func base256(_ number: UInt32) -> [UInt8] { [0x80, 0, 0, 0] + withUnsafeBytes(of: number.bigEndian, Array.init) }
    put(Array(name.utf8.prefix(100)), at: 0)
    put(Array(String(mode, radix: 8).utf8), at: 100)
    put(Array(String(content.count, radix: 8).utf8), at: 124)
    put([UInt8(ascii: type)], at: 156)
    put(Array("ustar\u{0}00".utf8), at: 257)
    put(base256(device.major) + base256(device.minor), at: 329)
    return withChecksums(header) + content + [UInt8](repeating: 0, count: -content.count & 511)
  }

  /// Pax records of `key=value` texts.
  static func records(_ texts: [String]) -> [UInt8] { texts.bytes.flatMap(record) }

  private static func record(_ text: [UInt8]) -> [UInt8] {
    // The length counts its own digits, so it always gets seven.
    Array(String(10_000_000 + text.count + 9).utf8.dropFirst()) + [0x20] + text + [0x0A]
  }

  private static func written(_ entry: TarEntry, _ content: [UInt8]) -> [UInt8] {
    let time = "\(entry.modificationTime).\(String(1_000_000_000 + entry.modificationNanoseconds).dropFirst())"
    var attributes = records(["uid=\(entry.user)", "gid=\(entry.group)", "mtime=\(time)"])
    for (name, value) in entry.extendedAttributes { attributes += record(Array("SCHILY.xattr.\(name)=".utf8) + value) }
    if let sparse = entry.sparse {
      let map = sparse.extents.map { "\($0.lowerBound),\($0.count)" }.joined(separator: ",")
      attributes += records(["GNU.sparse.size=\(sparse.size)", "GNU.sparse.map=\(map)"])
    }
    let values = [
      "path=": entry.path, "linkpath=": entry.target, "SCHILY.xattr.security.capability=": entry.capabilities,
    ]
    for case (let key, let value?) in values { attributes += record(Array(key.utf8) + value) }
    let type: Unicode.Scalar =
      switch entry.kind {
      case .file: "0"
      case .hardLink: "1"
      case .symbolicLink: "2"
      case .characterDevice: "3"
      case .blockDevice: "4"
      case .directory: "5"
      case .fifo: "6"
      }
    return member("x", "pax", attributes)
      + member(type, "entry", content, mode: entry.mode, device: (entry.deviceMajor, entry.deviceMinor))
  }

  private static func withChecksums(_ bytes: [UInt8]) -> [UInt8] {
    var bytes = bytes
    for start in stride(from: 0, through: bytes.count - 512, by: 512)
    where bytes[(start + 257)...].starts(with: "ustar".utf8) {
      bytes.replaceSubrange(start + 148..<start + 156, with: repeatElement(0x20, count: 8))
      let sum = Array(String(bytes[start..<start + 512].reduce(0) { $0 + Int($1) }, radix: 8).utf8)
      bytes.replaceSubrange(start + 148..<start + 148 + sum.count, with: sum)
    }
    return bytes
  }
}
