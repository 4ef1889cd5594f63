import Testing

@testable import Images

/// Archives that mutation doesn't reach, made with the fuzz target's writer.
@Suite struct TarReaderTests {
  /// GNU tar cuts a long path after 100 bytes for the header, wherever that is.
  @Test("A file whose long path has a slash as its 100th byte is a file", arguments: [false, true])
  func slashAtTheCut(isPax: Bool) {
    let path = String(repeating: "d", count: 99) + "/file"
    let name =
      isPax
      ? TarFuzzer.member("x", "pax", TarFuzzer.records(["path=\(path)"]))
      : TarFuzzer.member("L", "long", Array(path.utf8))
    let archive = TarFuzzer.read(name + TarFuzzer.member("0", path, [1, 2, 3]) + TarFuzzer.member("0", "old/"))
    #expect(archive.failure == nil)
    #expect(archive.entries.map(\.name) == [path, "old/"])
    #expect(archive.entries.map(\.kind) == [.file, .directory])
    #expect(archive.contents == [[1, 2, 3], []])
  }

  @Test("Unused pax attributes are passed over, whatever their size, and used global ones last")
  func unusedAttributes() {
    let comment = "comment=" + String(repeating: "c", count: 10_000)
    let global = TarFuzzer.member("g", "pax", TarFuzzer.records([comment, "uid=7"]))
    let archive = TarFuzzer.read(global + TarFuzzer.member("0", "a") + TarFuzzer.member("0", "b"))
    #expect(archive.entries.map(\.user) == [7, 7])
  }

  @Test(
    "Wrong sparse maps and overlong attributes are refused",
    arguments: [
      ("GNU.sparse.major=1", "tar: malformed sparse map"), ("GNU.sparse.major=2", "tar: malformed sparse version"),
      ("GNU.sparse.map=0", "tar: malformed sparse map"), ("GNU.sparse.map=-1,0", "tar: malformed sparse map"),
      ("GNU.sparse.map=1,9223372036854775807", "tar: malformed sparse map"),
      ("uid=" + String(repeating: "0", count: 5_000), "tar: malformed pax uid"),
    ])
  func refusedAttributes(record: String, failure: String) {
    let archive = TarFuzzer.member("x", "pax", TarFuzzer.records([record])) + TarFuzzer.member("0", "file")
    #expect(TarFuzzer.read(archive).failure == failure)
  }
}
