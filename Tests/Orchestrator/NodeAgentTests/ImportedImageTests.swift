import HTTPServer
import KubeAPI
import Testing

@testable import Images
@testable import Linux

@Suite("A pull of an imported name") struct ImportedImageTests {
  private let node = PullFixture()

  /// Imports the mock's image under a registry's name, as an image of its own if it has a label.
  private func importImage(as registry: MockRegistry, label: String?) throws -> (name: ImageName, image: Image) {
    var mock = MockImage()
    var manifest = try Value(json: try #require(mock.content["v1"]))
    if let label {
      var configuration = try Value(json: try #require(mock.content[manifest["config"]["digest"].string ?? ""]))
      configuration["author"] = Value(label)
      manifest["config"] = mock.add(configuration.json)
    }
    var descriptor = mock.add(manifest.json)
    descriptor["mediaType"] = "application/vnd.oci.image.manifest.v1+json"
    try node.write("layout/oci-layout", #"{"imageLayoutVersion": "1.0.0"}"#)
    try node.write("layout/index.json", (["schemaVersion": 2, "manifests": [descriptor]] as Value).jsonString)
    try Disk.makeDirectories(node.path + "/layout/blobs/sha256")
    for (digest, bytes) in mock.content where digest.hasPrefix("sha256:") {
      try Disk.write(bytes, to: "\(node.path)/layout/blobs/sha256/\(digest.dropFirst(7))")
    }
    let name = try #require(ImageName("\(registry.address)/app:v1"))
    let images = try node.store.importLayout(node.path + "/layout", name: name.description)
    return (name, try #require(images.first))
  }

  private func pull(_ name: ImageName) async throws -> Image {
    try await ImagePuller(store: node.store, settings: node.settings).pull(name, credentials: [])
  }

  @Test func `the registry's image wins, and the import stays under its digest`() async throws {
    let registry = try await MockRegistry()
    defer { withExtendedLifetime(registry) {} }
    let (name, imported) = try importImage(as: registry, label: "old")
    let pulled = try await pull(name)
    #expect(pulled.reasonForImport == nil && pulled.id != imported.id)
    #expect(try node.store.find(name.description)?.id == pulled.id)
    #expect(try node.store.find(imported.repositoryDigest)?.isPulled == false)
  }

  @Test func `an import of the same image stays an import`() async throws {
    let registry = try await MockRegistry()
    let (name, imported) = try importImage(as: registry, label: nil)
    #expect(try await pull(name).reasonForImport == "the registry has the same image")
    #expect(try node.store.find(name.description) == imported)
    #expect(registry.requests.count == 1)
  }

  @Test(arguments: [403, 404]) func `the import stands in for a name that the registry denies`(status: Int) async throws
  {
    let registry = try await MockRegistry { _ in HTTPResponse(status: status) }
    let (name, imported) = try importImage(as: registry, label: "old")
    let used = try await pull(name)
    #expect(used.id == imported.id && used.reasonForImport?.contains(registry.address) == true)
  }

  @Test func `the import never stands in for an image that is known to be newer`() async throws {
    let registry = try await MockRegistry { $0.target.segments.contains("blobs") ? HTTPResponse(status: 404) : nil }
    defer { withExtendedLifetime(registry) {} }
    let (name, _) = try importImage(as: registry, label: "old")
    await #expect(throws: ImageError.self) { try await pull(name) }
  }

  @Test func `only a tag at a registry of its own outranks an import`() {
    let digest = "@\(Digest(of: []))"
    for name in [
      "app:1", "team/app", "docker.io/team/app", "registry-1.docker.io/a/b", "localhost/app", "r.test/a" + digest,
    ] {
      #expect(ImageName(name)?.outranksImport == false, "\(name)")
    }
    for name in ["r.test/app", "localhost:5000/app:1", "mydocker.io/app"] {
      #expect(ImageName(name)?.outranksImport == true, "\(name)")
    }
  }
}
