import Foundation
import TestKit
import Testing
import TextFiles

@Suite("A text file")
struct TextFileTests {
  private let folder: TestFolder = TestFolder()

  @Test(
    "is the same text in every encoding and with every line end", arguments: ["\n", "\r\n", "\r"], ["", "\u{FEFF}"])
  func encodings(lineEnd: String, mark: String) throws {
    let saved = mark + ["a: ü🐦", "", mark + "b: 'x\u{FEFF}'", ""].joined(separator: lineEnd)
    for encoding in [String.Encoding.utf8, .utf16LittleEndian, .utf16BigEndian] {
      let bytes = Array(try #require(saved.data(using: encoding)))
      #expect(try TextFile.decode(bytes) == "a: ü🐦\n\nb: 'x\u{FEFF}'\n")
    }
  }

  @Test("that is damaged is refused with the line")
  func damage() throws {
    let start = Array("a\r\nb".utf8)
    let wide: [UInt8] = [0xFF, 0xFE, 0x61, 0, 0x0A, 0]
    for bytes in [start + [0xFC], start + [0, 0], start + wide, wide + [0x62], wide + [0x3D, 0xD8]] {
      #expect(#expect(throws: TextFile.EncodingFailure.self) { try TextFile.decode(bytes) }?.line == 2)
    }
    #expect(try TextFile.decode(start + [0xFC], invalidBytes: .replace) == "a\nb\u{FFFD}")
  }

  @Test("that can't be read says why, and no message shows a secret")
  func failures() throws {
    func failure(_ path: String) -> String? {
      #expect(throws: TextFile.Failure.self) { try TextFile.read(path, limit: 100) }?.description
    }
    #expect(failure("/dev/zero") == "can't read /dev/zero: it is larger than 100 bytes")
    #expect(failure("/") == "can't read /: Is a directory")
    for key in ["-----BEGIN PRIVATE KEY-----\nsesame", "/etc/LS0tLS1CRUdJTiBsesame"] {
      #expect(failure(key)?.contains("sesame") == false)
    }
    let keys = ["password:sesame", "token sesame", "c2VzYW1lc2VzYW1lMTI=", "insecure-skip-tls-verify"]
    #expect(keys.map(TextFile.quotedKey) == ["\"password\"", "\"token\"", "(not shown)", "\"\(keys[3])\""])
  }

  @Test("is known to be open for writing until its writer closes it")
  func writers() throws {
    let path = folder.path + "/file"
    let (writer, reader) = (open(path, O_WRONLY | O_CREAT | O_CLOEXEC, 0o600), open(path, O_RDONLY | O_CLOEXEC))
    defer { close(reader) }
    #expect(TextFile.isOpenForWriting(path) == true)
    close(writer)
    // A child that another test has forked holds the descriptor until its exec.
    #expect(waitUntil(seconds: 30) { TextFile.isOpenForWriting(path) == false })
    #expect(TextFile.isOpenForWriting(folder.path + "/none") == nil)
  }
}

@Suite("PEM text")
struct PEMTests {
  private static let body: String = String(repeating: "QUJD", count: 20)
  private static let block: String =
    "-----BEGIN CERTIFICATE-----\n\(body.prefix(64))\n\(body.dropFirst(64))\n-----END CERTIFICATE-----\n"

  @Test(
    "keeps every block of a bundle",
    arguments: [
      block, "\u{FEFF}" + block, block.replacing("\n", with: " \t\r\n"), "  " + block.replacing("\n", with: "\n\n  "),
      String(block.dropLast()), block.replacing("\n", with: " "), "subject=CN = a\n" + block + "# end\n",
      "-----BEGIN CERTIFICATE-----\n\(body.prefix(76))\n\(body.dropFirst(76))\n-----END CERTIFICATE-----\n",
    ])
  func bundles(saved: String) {
    #expect(PEM.normalized(saved + saved) == Self.block + Self.block)
    #expect(PEM.normalized(bytes: Array(saved.utf8)) == Array(Self.block.utf8))
  }

  @Test("that is commented out stays out, and what is damaged stays damaged")
  func limits() {
    #expect(PEM.normalized("#" + Self.block + Self.block) == Self.block)
    let cut = "-----BEGIN CERTIFICATE-----\nQUJD\n"
    let encrypted = "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\n\nQUJD\n-----END RSA PRIVATE KEY-----\n"
    for text in [cut + Self.block, Self.block + cut, encrypted, "words"] { #expect(PEM.normalized(text) == text) }
    #expect(PEM.first("PRIVATE KEY", in: Self.block + encrypted) == encrypted)
    #expect(PEM.normalized(bytes: [0x30, 0x82, 0x0D, 0x0A]) == [0x30, 0x82, 0x0D, 0x0A])
  }
}
