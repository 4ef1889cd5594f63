import Glibc
import Images
import KubeAPI
import Linux
import TestKit
import Testing

struct PullRecordTests {
  private let folder = TestFolder()
  private let old = Image(named: "shop.example/web:1")
  private let new = Image(named: "shop.example/web:2")
  private var records: PullRecords { PullRecords(of: ImageStore(root: folder.path)) }

  /// - Parameter passwords: by the uid of their secret.
  private func keys(_ passwords: [String: String], for reference: String = "shop.example/web") -> PullRecords.Keys {
    let secrets = passwords.map { uid, password -> Value in
      let document: Value = ["shop.example": ["username": "u", "password": Value(password)]]
      return ["metadata": ["uid": Value(uid)], "data": [".dockercfg": Value(Base64.encode(document.json))]]
    }
    return PullRecords.Keys(for: reference, secrets: secrets)
  }

  @Test func `unreadable records admit nobody`() {
    let byID = keys([:], for: "\(new.id)")
    var nameless = new
    nameless.names = []
    #expect(records.allows(keys([:]), toUse: new) && records.allows(byID, toUse: nameless))
    #expect(symlink("pulls", folder.path + "/pulls") == 0)
    #expect(!records.allows(keys([:]), toUse: new) && !records.allows(byID, toUse: nameless))
  }

  @Test func `an image needs all that its pull had`() throws {
    let puller = keys(["1": "wrong", "2": "right"])
    #expect(records.needsProtection(puller) && !records.needsProtection(keys([:])))
    try records.protect(puller, sparing: [old], now: Timestamp(secondsSinceEpoch: 0))
    // The agent crashed after the pull, and begins again.
    try records.protect(puller, sparing: [old, new], now: Timestamp(secondsSinceEpoch: 0))
    #expect(records.allows(keys([:]), toUse: old) && !records.allows(puller, toUse: new))

    try records.notePull(of: new, with: puller)
    #expect(records.allows(keys(["3": "wrong", "4": "right", "5": "more"]), toUse: new))
    #expect(records.allows(keys(["1": "wrong", "2": "rotated"]), toUse: new))
    #expect(!records.allows(keys(["1": "wrong"]), toUse: new))
    var nameless = new
    nameless.names = []
    #expect(!records.allows(keys([:], for: "\(new.id)"), toUse: nameless))

    try records.notePull(of: new, with: keys([:]))
    #expect(records.allows(keys([:]), toUse: new))
    for name in Disk.names(in: folder.path + "/pulls") {
      try Disk.write(Array("[{".utf8), to: "\(folder.path)/pulls/\(name)")
    }
    #expect(!records.allows(puller, toUse: new))
  }
}
