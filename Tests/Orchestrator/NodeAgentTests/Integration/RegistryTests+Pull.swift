import Foundation
import HTTP1Client
import HTTPServer
import KubeAPI
import Synchronization
import TestKit
import Testing

@testable import Images
@testable import Linux

extension RegistryTests {
  @Test("An image comes by token, index and redirects, and its layers only once", .needs("containers"))
  func pulling() async throws {
    let root = NSTemporaryDirectory() + "martlet-registry-\(UUID().uuidString)"
    defer { try? Disk.removeTree(root) }
    let registry = try Registry(layout: RuntimeFixture.busyboxLayout)
    try await registry.serve { address in
      let store = ImageStore(root: root)
      let puller = ImagePuller(store: store)
      let name = try #require(ImageName("\(address)/team/tool:v1"))
      var credential = Self.credential
      credential.place = address

      // Without a password there is no token; half a layer is none.
      await #expect(throws: ImageError.self) { try await puller.pull(name, credentials: []) }
      registry.cut.withLock { $0 = 100 }
      await #expect(throws: ImageError.self) { try await puller.pull(name, credentials: [credential]) }
      #expect(try store.find(name.description) == nil)
      registry.cut.withLock { $0 = nil }

      let image = try await puller.pull(name, credentials: [credential])
      #expect(try store.find(name.description)?.id == image.id)
      #expect(try store.find(name.description)?.isPulled == true)
      #expect(FileManager.default.fileExists(atPath: store.layerPath(image.layers[0]) + "/bin/sh"))
      registry.log.withLock { $0 = [] }
      _ = try await puller.pull(name, credentials: [credential])
      #expect(!registry.log.withLock { $0.contains { $0.contains("blobs") } })

      for path in [store.blobPath(image.manifest), store.blobPath(image.id), store.layerPath(image.layers[0])] {
        if Disk.kind(path) == .file { try Disk.write([UInt8](), to: path) } else { try Disk.removeTree(path) }
        #expect(try store.find(name.description) == nil)
        _ = try await puller.pull(name, credentials: [credential])
        #expect(try store.find(name.description)?.id == image.id)
      }

      // Taken away, nothing of it is left; fetched again, it is whole.
      try store.remove([image.manifest])
      #expect(Disk.names(in: root + "/layers").isEmpty && Disk.names(in: root + "/blobs/sha256").isEmpty)
      #expect(try await puller.pull(name, credentials: [credential]).id == image.id)

      let absent = try #require(ImageName("\(address)/team/tool:v2"))
      await #expect {
        try await puller.pull(absent, credentials: [credential])
      } throws: { error in
        "\(error)".hasPrefix(
          "failed to pull and unpack image \"\(absent)\": not found: registry \(address): the registry has no")
      }
    }
    #expect(Disk.names(in: root + "/incoming").isEmpty)
  }
}

/// A registry that gives its images as Docker Hub does: by a token, an index, and blobs that lie elsewhere.
private final class Registry: Sendable {
  private let layout: String
  private let index: [UInt8]
  private let port = Mutex(0)
  /// Paths that were asked for.
  let log = Mutex<[String]>([])
  /// Bytes that blobs are cut to.
  let cut = Mutex<Int?>(nil)

  init(layout: String) throws {
    self.layout = layout
    let manifests = try Value(json: Disk.read(layout + "/index.json"))["manifests"]
    var own = manifests.elements[0]
    own["platform"] = ["os": "linux", "architecture": Value(Machine.architecture)]
    var foreign = own
    foreign["digest"] = Value("sha256:" + String(repeating: "0", count: 64))
    foreign["platform"]["architecture"] = "s390x"
    index =
      ([
        "schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [foreign, own],
      ] as Value).json
  }

  /// Serves while `body` runs.
  func serve(_ body: (_ address: String) async throws -> Void) async throws {
    let listener = HTTPListener(address: "127.0.0.1", port: 0, tls: nil) { [self] in respond($0) }
    let port = try await listener.bind()
    self.port.withLock { $0 = port }
    let running = Task { try await listener.run() }
    defer { running.cancel() }
    try await body("127.0.0.1:\(port)")
  }

  private func respond(_ request: HTTPRequest) -> HTTPResponse {
    let path = request.target.path
    log.withLock { $0.append(path) }
    let port = port.withLock { $0 }
    let authorization = request.fields["authorization"]
    if path == "/token" {
      guard request.target.rawQuery == "service=hub&scope=repository%3Ateam%2Ftool%3Apull",
        authorization == "Basic " + Base64.encode("ann:secret".utf8)
      else { return HTTPResponse(status: 401) }
      return HTTPResponse(status: 200, body: .bytes(Array(#"{"token":"t0ken"}"#.utf8)))
    }
    let name = request.target.segments.last ?? ""
    if path.hasPrefix("/elsewhere/") {
      // Whoever keeps the blobs isn't to learn the token.
      guard authorization == nil, let bytes = blob(name) else { return HTTPResponse(status: 403) }
      return HTTPResponse(status: 200, body: .bytes(Array(bytes.prefix(cut.withLock { $0 } ?? .max))))
    }
    guard authorization == "Bearer t0ken" else {
      let challenge = #"Bearer realm="http://127.0.0.1:\#(port)/token",service="hub",scope="repository:team/tool:pull""#
      return HTTPResponse(status: 401, fields: ["WWW-Authenticate": challenge])
    }
    switch path {
    case "/v2/team/tool/manifests/v1": return HTTPResponse(status: 200, body: .bytes(index))
    case "/v2/team/tool/manifests/\(name)":
      return blob(name).map { HTTPResponse(status: 200, body: .bytes($0)) } ?? HTTPResponse(status: 404)
    case "/v2/team/tool/blobs/\(name)":
      return HTTPResponse(status: 307, fields: ["Location": "http://localhost:\(port)/elsewhere/\(name)"])
    default: return HTTPResponse(status: 404)
    }
  }

  private func blob(_ name: String) -> [UInt8]? {
    Digest(name).flatMap { try? Disk.read("\(layout)/blobs/sha256/\($0.hex)", limit: 64 << 20) }
  }
}
