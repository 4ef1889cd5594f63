import Foundation
import HTTP1Client
import HTTPServer
import KubeAPI
import Synchronization
import TestKit
import Testing

@testable import Images
@testable import Linux

@Suite("Registries")
struct RegistryTests {
  static let credential = RegistryCredential(place: "127.0.0.1", user: "ann", password: "secret")

  @Test("Who waits for an image that doesn't come may give up")
  func givingUp() async throws {
    let server = try RudeServer(.silent)
    defer { withExtendedLifetime(server) {} }
    let root = NSTemporaryDirectory() + "martlet-registry-\(UUID().uuidString)"
    defer { try? Disk.removeTree(root) }
    let puller = ImagePuller(store: ImageStore(root: root))
    let name = try #require(ImageName("\(server.endpoint)/team/tool:v1"))
    let pull = Task { try await puller.pull(name, credentials: []) }
    while server.visitors == 0 { try await Task.sleep(for: .milliseconds(5)) }
    pull.cancel()
    await #expect(throws: CancellationError.self) { try await pull.value }
  }

  @Test(
    "URLs are parted, and bad ones refused",
    arguments: [
      ("https://auth.docker.io/token?a=b", "https://auth.docker.io:443/token?a=b"),
      ("http://[::1]:5000", "http://[::1]:5000/"), ("https://h/x#y", "https://h:443/x"),
      ("ftp://h/", nil), ("https:///x", nil), ("https://user@h/", nil), ("https://h:0/", nil),
      ("https://h:99999/", nil), ("https://h/a b", nil), ("https://h/a\r\nb", nil),
    ])
  func urls(text: String, expected: String?) {
    #expect(HTTPTarget(text)?.description == expected)
  }

  @Test func challenges() {
    let found = AuthenticationChallenge.parse([
      #"Negotiate, Bearer realm="https://a/t?x=1,2",service = s , scope="a\",b""#, "BASIC Realm=\"open",
    ])
    #expect(found.map(\.scheme) == ["negotiate", "bearer", "basic"])
    #expect(
      found.map(\.parameters) == [
        [:], ["realm": "https://a/t?x=1,2", "service": "s", "scope": "a\",b"], ["realm": "open"],
      ])
    #expect(AuthenticationChallenge.parse(["", ", =, a=b"]).isEmpty)
  }

  @Test("The password for the narrowest part of a registry is tried first")
  func credentials() {
    let hub = Base64.encode("ann:a:b".utf8)
    let document = """
      {"auths": {"https://index.docker.io/v1/": {"auth": "\(hub)"}, "r.io": {"username": "u", "password": "p"},
       "r.io/team": {"username": "t", "password": "q"}, "*.azure.io": {"username": "z", "password": ""}, "bad": {"auth": "%"}}}
      """
    let found = RegistryCredential.read(["data": [".dockerconfigjson": Value(Base64.encode(document.utf8))]])
    #expect(found.count == 4)
    func users(_ repository: String) -> [String] {
      RegistryCredential.all(in: found, for: repository).map(\.user)
    }
    #expect(RegistryCredential.all(in: found, for: "docker.io/library/x").map(\.password) == ["a:b"])
    #expect(users("r.io/team/x") == ["t", "u"])
    #expect(users("r.io/teams/x") == ["t", "u"])
    #expect(users("other.io/x") == [])
    #expect(users("one.azure.io/x") == ["z"])
    #expect(users("two.one.azure.io/x") == [])
    #expect(RegistryCredential.read(["data": [".dockerconfigjson": "e30="]]).isEmpty)
  }

  @Test(arguments: [
    ("r.io/shop", true), ("r.io/shop-eu/", true), ("r.io/shop-eu/web/", true), ("https://r.io/v2/shop-eu", true),
    ("r.io/v1/shop", true), ("r.io/", true), ("r.io/shop/", false), ("r.io/v2/other", false), ("r.io:5000", false),
  ])
  func `a key covers the repositories that begin with it`(key: String, isCovered: Bool) {
    #expect(RegistryCredential.matches(RegistryCredential.place(key), "r.io/shop-eu/web") == isCovered)
  }

  @Test(arguments: [
    (#"{"Auths":{"r.io":{"UserName":"ann","PASSWORD":"x"}}}"#, "ann:x"),
    (#"{"auths":{"r.io":{"auth":"YW5uOng"}}}"#, "ann:x"), (#"{"auths":{"r.io":{"Auth":"YW5u\nOnh5eg\n"}}}"#, "ann:xyz"),
    (#"{"auths":{"r.io":{"username":"token"}}}"#, "token:"), (#"{"auths":{"r.io":{}}}"#, ""),
  ])
  func `secrets are read as Go reads them`(document: String, expected: String) {
    let secret: Value = ["data": [".dockerconfigjson": Value(Base64.encode(document.utf8))]]
    #expect(RegistryCredential.read(secret).map { "\($0.user):\($0.password)" }.joined() == expected)
  }

  @Test(arguments: [
    ("registry-1.docker.io", "registry-1.docker.io/shop/web", true), ("*.docker.io", "registry-1.docker.io/a/b", true),
    ("Depot.io", "Depot.io/web", true), ("[fd00::1]:5000", "[fd00::1]:5000/web", true),
    ("[fd00::1]:5000", "d:5000/web", false),
  ])
  func `a key covers its registry in any spelling`(key: String, repository: String, isCovered: Bool) {
    #expect(RegistryCredential.matches(RegistryCredential.place(key), repository) == isCovered)
  }

  @Test(arguments: [("registry-1.docker.io/a/b", 1), ("docker.io/a/b", 0)])
  func `a star is matched against the host in the image's name`(repository: String, count: Int) throws {
    let own: RegistryCredential = RegistryCredential(place: "*.docker.io", user: "pod", password: "p")
    #expect(try RegistrySettings().endpoints(for: repository, secrets: [own]).flatMap(\.credentials).count == count)
  }

  @Test func `a registry at an IPv6 address gets its password`() throws {
    let own: RegistryCredential = RegistryCredential(place: "[fd00::1]:5000", user: "pod", password: "p")
    let found: [RegistryEndpoint] = try RegistrySettings().endpoints(for: "[fd00::1]:5000/web", secrets: [own])
    #expect(found.map(\.url.origin) == ["https://[fd00::1]:5000"] && found.flatMap(\.credentials) == [own])
  }

  @Test func `the kubelet directory's passwords come after the pod's`() throws {
    let folder: TestFolder = TestFolder()
    var settings: RegistrySettings = RegistrySettings()
    settings.credentialDirectory = folder.path
    func users() throws -> [String] {
      let own: RegistryCredential = RegistryCredential(place: "r.io", user: "pod", password: "p")
      return try settings.endpoints(for: "r.io/shop/web", secrets: [own]).flatMap(\.credentials).map(\.user)
    }
    #expect(try users() == ["pod"])
    try Disk.write(Array(#"{"r.io":{"username":"older"}}"#.utf8), to: folder.path + "/.dockercfg")
    #expect(try users() == ["pod", "older"])
    let document: String = #"{"auths":{"r.io/shop":{"username":"node"},"other.io":{"username":"other"}}}"#
    try Disk.write(Array(document.utf8), to: folder.path + "/config.json")
    #expect(try users() == ["pod", "node"])
  }

  @Test("A disk that is nearly full loses the images that were unused longest")
  func collection() {
    func image(_ number: Int, isPulled: Bool = true) -> (Image, Timestamp) {
      let digest = Digest("sha256:" + String(repeating: "\(number)", count: 64))!
      var image = Image(
        id: digest, manifest: digest, names: ["\(number)"], layers: [], size: 5, configuration: .init())
      image.isPulled = isPulled
      return (image, Timestamp(secondsSinceEpoch: Int64(number) * 100))
    }
    let images = [image(4), image(1), image(2, isPulled: false), image(3), image(5), image(9)]
    func removed(_ available: Int64, used: [Int] = []) -> [String] {
      ImageGarbageCollection().decide(
        images, used: Set(used.map { image($0).0.manifest }), total: 1_000, available: available,
        now: Timestamp(secondsSinceEpoch: 1_000)
      ).map { String($0.hex.prefix(1)) }
    }
    #expect(removed(160) == [])
    #expect(removed(159) == ["1", "3", "4", "5"])
    var off: ImageGarbageCollection = ImageGarbageCollection()
    off.highThreshold = 100
    #expect(!off.isDue(total: 1_000, available: 0))
    // From 86.5% to 80%: more than there is, and the last was used a moment ago.
    #expect(removed(135) == ["1", "3", "4", "5"])
    #expect(removed(135, used: [1, 4]) == ["3", "5"])
  }
}
