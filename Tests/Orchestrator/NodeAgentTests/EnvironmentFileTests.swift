import Glibc
import KubeAPI
import Linux
import TestKit
import Testing

@testable import NodeAgent

struct EnvironmentFileTests {
  private let folder = TestFolder()
  private var volume: String { folder.path + "/volume" }

  init() throws { try Disk.makeDirectories(volume) }

  private func outcome(_ path: String = "env", isOptional: Bool = false) -> String {
    let reference: Value = ["key": "A", "path": Value(path), "optional": Value(isOptional)]
    do { return try EnvironmentFile.value(of: reference, in: volume) ?? "unset" } catch { return "\(error)" }
  }

  @Test(arguments: [
    ("A='1'", "1"), ("\u{FEFF}# it's\r\n\r\n  A='$B \\n#' # why\r\n", "$B \\n#"),
    ("B='\nA=x\n'\nA='1\n2'\nA='3'", "1\n2"),
    ("A=\n", ""), ("A='\u{301}'", "\u{301}"),
  ])
  func values(text: String, value: String) throws {
    try Disk.write(Array(text.utf8), to: volume + "/env")
    #expect(outcome() == value)
  }

  @Test(arguments: [
    "A=word", "A=\"word\"", "A='word", "A ='word'", "A= 'word'", "A='a'word", "word", "='word'", "A='\0'",
  ])
  func `an error names the line and hides the content`(line: String) throws {
    try Disk.write(Array("B='1'\n\(line)\n".utf8), to: volume + "/env")
    #expect(outcome(isOptional: true).contains("line 2") && !outcome().contains("word"))
  }

  @Test func `only a small regular file in the volume is read`() throws {
    try Disk.write(Array("A='outside'".utf8), to: folder.path + "/beside")
    try Disk.write([UInt8](repeating: 10, count: EnvironmentFile.mostBytes + 1), to: volume + "/large")
    #expect(symlink(folder.path + "/beside", volume + "/absolute") == 0 && symlink("..", volume + "/up") == 0)
    #expect(mkfifo(volume + "/pipe", 0o600) == 0)
    for path in ["absolute", "up/beside", "../beside"] {
      #expect(outcome(path).contains("No such file") && outcome(path, isOptional: true) == "unset")
    }
    #expect(outcome("pipe").contains("not a regular file") && outcome("large").contains("more than"))
  }
}
