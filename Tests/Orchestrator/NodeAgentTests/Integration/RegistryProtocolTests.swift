import Foundation
import HTTP1Client
import HTTPServer
import KubeAPI
import Synchronization
import TestKit
import Testing

@testable import Images
@testable import Linux

/// What containerd and kubelet do in a pull, against registries on the loopback.
@Suite(.needs("root"))
struct RegistryProtocolTests {
  private let node: PullFixture = PullFixture()

  @Test func `a known image costs one HEAD, and keeps its index's digest`() async throws {
    var image = MockImage()
    let own = image.manifest(architecture: Machine.architecture)
    let digests = [image.index([own]), image.index([own, own])].map { $0["digest"].string ?? "" }
    let state = Mutex((digest: digests[0], status: 200))
    let registry = try await MockRegistry(image) { [image] request in
      guard request.target.segments.last == "v1" else { return nil }
      let (digest, status) = state.withLock { $0 }
      guard status == 200 else { return HTTPResponse(status: 403) }
      return HTTPResponse(
        status: 200, fields: ["Docker-Content-Digest": digest], body: .bytes(image.content[digest] ?? []))
    }
    let name = try #require(ImageName("\(registry.address)/app:v1"))
    let puller = ImagePuller(store: node.store)
    for digest in digests {
      state.withLock { $0.digest = digest }
      let first = try await puller.pull(name, credentials: [])
      let before = registry.requests.count
      let second = try await puller.pull(name, credentials: [])
      #expect(registry.requests[before...].map { "\($0.method)".uppercased() } == ["HEAD"])
      #expect(first.repositoryDigest == "\(name.repository)@\(digest)")
      #expect(try node.store.find("\(name)@\(digest)") == second)
      let now = Timestamp(secondsSinceEpoch: 0)
      let used: Set = [try #require(Digest(digest))]
      #expect(ImageGarbageCollection.choose([(second, now)], used: used, bytes: 1, minimumAge: .zero, now: now).isEmpty)
    }
    state.withLock { $0.status = 403 }
    #expect(await node.pull("\(name)")?.contains("pull access denied") == true)
  }

  @Test func `the index names the platform, in any spelling, and a 32-bit image is the fallback`() async throws {
    let (alias, narrow) = Machine.architecture == "amd64" ? ("x86_64", "386") : ("aarch64", "arm")
    var image = MockImage()
    func entry(_ listed: String, configured: String) -> Value {
      var entry = image.manifest(architecture: configured)
      entry["platform"] = ["os": "linux", "architecture": Value(listed)]
      return entry
    }
    let (crossBuilt, small) = (entry(alias, configured: "s390x"), entry(narrow, configured: narrow))
    let foreign = entry("s390x", configured: "s390x")
    #expect(ImagePlatform().candidates(in: ["manifests": [small, foreign, crossBuilt]]) == [crossBuilt, small])
    let tags = [
      "cross": image.index([crossBuilt]), "fallback": image.index([foreign, small]), "narrow": small,
      "alias": image.manifest(architecture: alias), "foreign": foreign,
    ]
    for (tag, descriptor) in tags { image.tag(tag, descriptor) }
    let registry = try await MockRegistry(image) { _ in nil }
    for tag in tags.keys {
      let failure = await node.pull("\(registry.address)/app:\(tag)")
      #expect((failure != nil) == (tag == "foreign"), "\(tag): \(failure ?? "")")
    }
  }

  @Test func `the baseline comes first, then variants that the CPU runs`() {
    let entries = ["v4", "v3", "", "v2", "v9"].map { (variant: String) -> Value in
      ["platform": ["architecture": "amd64", "variant": Value(variant)]]
    }
    let found = ImagePlatform(architecture: "amd64", level: 3).candidates(in: ["manifests": .array(entries)])
    #expect(found == [entries[2], entries[3], entries[1]])
    #expect(ImagePlatform.level(ofFlags: "flags : cx16 lahf_lm popcnt pni sse4_1 sse4_2 ssse3 avx") == 2)
  }

  @Test func `a redirect's target gets its own token and no password`() async throws {
    let target = try await MockRegistry(MockImage()) { request in
      if request.target.path == "/token" { return .text(200, #"{"token":"t"}"#) }
      guard request.fields["authorization"] == "Bearer t" else {
        return HTTPResponse(status: 401, fields: ["WWW-Authenticate": "Bearer realm=\"/token\""])
      }
      if request.target.path.hasPrefix("/v2/app/moved/") { return nil }
      return HTTPResponse(status: 302, fields: ["Location": "../moved/\(request.target.segments.last ?? "")"])
    }
    let front = try await MockRegistry(MockImage()) { [address = target.address] request in
      if request.fields["authorization"] == nil {
        return HTTPResponse(status: 401, fields: ["WWW-Authenticate": "Basic"])
      }
      return HTTPResponse(status: 307, fields: ["Location": "//\(address)\(request.target.path)"])
    }
    let secret = RegistryCredential(place: front.address, user: "pod", password: "secret")
    #expect(await node.pull("\(front.address)/app:v1", [secret]) == nil)
    #expect(Set(target.saw("authorization")) == ["Bearer t"])
    #expect(target.requests.count { $0.target.path == "/token" } == 1)
  }

  @Test(arguments: [
    ("c?u=a://b", "/a/c?u=a://b"), ("?y", "/a/b?y"), ("../../c", "/c"), ("/c//d", "/c//d"), (".", "/a/"),
  ])
  func `relative locations`(location: String, path: String) {
    let base = HTTPTarget(isSecure: true, host: "registry.test", port: 443, path: "/a/b?x=/")
    #expect(RegistryTransport.resolve(location, against: base)?.description == base.origin + path)
  }

  @Test func `the next password is tried after any status`() async throws {
    let valid: String = "Basic " + Base64.encode("ann:new".utf8)
    let registry: MockRegistry = try await MockRegistry(MockImage()) { request in
      guard let given: String = request.fields["Authorization"] else {
        return HTTPResponse(status: 401, fields: ["WWW-Authenticate": "Basic realm=\"r\""])
      }
      return given == valid ? nil : HTTPResponse(status: 400)
    }
    let secrets: [RegistryCredential] = ["old", "new"].map {
      RegistryCredential(place: registry.address, user: "ann", password: $0)
    }
    #expect(await node.pull("\(registry.address)/app:v1", secrets) == nil)
  }

  @Test func `the next password is tried if only the layers are refused`() async throws {
    let reader: String = "Basic " + Base64.encode("reader:p".utf8)
    let registry: MockRegistry = try await MockRegistry(MockImage()) { request in
      guard let given: String = request.fields["Authorization"] else {
        return HTTPResponse(status: 401, fields: ["WWW-Authenticate": "Basic realm=\"r\""])
      }
      return given != reader && request.target.segments.contains("blobs") ? HTTPResponse(status: 403) : nil
    }
    let secrets: [RegistryCredential] = ["lister", "guest", "reader"].map {
      RegistryCredential(place: registry.address, user: $0, password: "p")
    }
    let reference: String = "\(registry.address)/app:v1"
    #expect(await node.pull(reference, secrets.dropLast())?.contains("status 403") == true)
    #expect(await node.pull(reference, secrets) == nil)
  }

  @Test func `an image's age counts from the end of its pull`() async throws {
    let (image, store): (MockImage, ImageStore) = (MockImage(), node.store)
    let manifest: String = store.blobPath(Digest(of: image.content["v1"] ?? []))
    let registry: MockRegistry = try await MockRegistry(image) { _ in
      _ = utimensat(AT_FDCWD, manifest, [timespec(), timespec()], 0)
      return nil
    }
    let name: ImageName = try #require(ImageName("\(registry.address)/app:v1"))
    let pulled: Image = try await ImagePuller(store: store).pull(name, credentials: [])
    #expect(store.lastUse(of: pulled).secondsSinceEpoch > 0)
  }

  @Test func `a busy registry is asked again, when it says`() async throws {
    let visits = Mutex<[String]>([])
    let registry = try await MockRegistry(MockImage()) { request in
      let path = request.target.path
      defer { visits.withLock { $0.append(path) } }
      if visits.withLock({ $0.contains(path) }) { return nil }
      return path.hasSuffix("v1") ? HTTPResponse(status: 429, fields: ["Retry-After": "1"]) : .text(503, "busy")
    }
    let start = ContinuousClock.now
    #expect(await node.pull("\(registry.address)/app:v1") == nil)
    #expect(registry.requests.count == 6 && ContinuousClock.now - start >= .seconds(1))
  }

  @Test(
    .needs("openssl"), arguments: ["ed25519", "ec -pkeyopt ec_paramgen_curve:P-521"],
    ["-tls1_2", "-tls1_3"])
  func `certificates with less common keys`(key: String, version: String) async throws {
    try node.write("v2/app/manifests/v1", "{}")
    let address = "127.0.0.1:\(try Loopback.freePort())"
    let script = """
      cd \(node.path)
      openssl req -x509 -newkey \(key) -nodes -keyout key -out crt -subj /CN=r -addext subjectAltName=IP:127.0.0.1
      exec openssl s_server -WWW -accept \(address) -key key -cert crt \(version)
      """
    let server = try Program(path: "/bin/sh").start(["-ec", script])
    defer { server.kill() }
    while server.isRunning, !server.output.contains("ACCEPT") { try await Task.sleep(for: .milliseconds(20)) }
    var endpoint = try #require(RegistryEndpoint("https://\(address)"))
    endpoint.repository = "app"
    endpoint.tls.authorities = [node.path + "/crt"]
    let client = RegistryClient(endpoint, proxies: ProxySettings())
    defer { client.close() }
    #expect(try await client.get("manifests/v1", []).response.status == 200)
  }

  // MARK: Credentials

  @Test(arguments: ["", "other"]) func `auth wins over username`(user: String) {
    let entry: Value = ["username": Value(user), "password": "", "auth": Value(Base64.encode("pod:secret".utf8))]
    #expect(RegistryCredential.read(entries: ["r.test": entry]).map(\.user) == ["pod"])
  }

  private func install(_ script: String, for pattern: String, more: String = "") throws {
    try node.write("script", script)
    symlink("/bin/sh", node.path + "/plugin")
    try node.write(
      "providers/a.yaml",
      """
      apiVersion: kubelet.config.k8s.io/v1
      kind: CredentialProviderConfig
      providers:
      - name: plugin
        apiVersion: credentialprovider.kubelet.k8s.io/v1
        matchImages: ["\(pattern)"]
        defaultCacheDuration: 1h
        args: [\(node.path)/script]
        env: [{name: WORD, value: secret}]
        \(more)
      """)
    node.settings.credentialProviders = try CredentialProviderFile.read(
      node.path + "/providers", programs: node.path, environment: ["WORD": "inherited", "PATH": "/usr/bin:/bin"])
  }

  @Test(arguments: [(#""Registry""#, "a"), (#""Image""#, "ab"), (#""Global", "cacheDuration": "0s""#, "aba")])
  func `a provider's password is used and cached`(caching: String, asked: String) async throws {
    let registry = try await MockRegistry(MockImage()) { request in
      if request.fields["authorization"] == "Basic " + Base64.encode("node:secret".utf8) { return nil }
      return HTTPResponse(status: 401, fields: ["WWW-Authenticate": "Basic"])
    }
    try install(
      """
      cat >>\(node.path)/requests
      echo '{"kind": "CredentialProviderResponse", "apiVersion": "credentialprovider.kubelet.k8s.io/v1",
        "cacheKeyType": \(caching), "auth": {"\(registry.address)": {"username": "node", "password": "'$WORD'"}}}'
      """, for: "127.*.0.1:\(registry.port)/team")
    for name in "aba" { #expect(await node.pull("\(registry.address)/team/\(name):v1") == nil) }
    #expect(await node.pull("\(registry.address)/other:v1")?.contains("pull access denied") == true)
    let requests = try Disk.read(node.path + "/requests").split(separator: 0x0A).map { try Value(json: Array($0)) }
    #expect(requests.compactMap { $0["image"].string } == asked.map { "\(registry.address)/team/\($0)" })
  }

  @Test(arguments: [("exit 3", "ended with status 3"), ("echo $WORD", "the output is not"), ("yes", "printed more")])
  func `a broken provider is named, and public images still come`(script: String, words: String) async throws {
    let registry = try await MockRegistry()
    try install(script, for: registry.address)
    #expect(await node.pull("\(registry.address)/app:v1") == nil)
    let error = await node.pull("\(registry.address)/app:v2") ?? ""
    #expect(error.contains("credential provider plugin: \(words)") && !error.contains("secret"))
  }

  @Test func `a provider times out, and unsupported settings are refused`() async throws {
    try install("sleep 1000", for: "r.test")
    let provider = node.settings.credentialProviders[0]
    let late = await #expect(throws: ImageError.self) {
      try await provider.credentials(for: "r.test/app", timeout: .milliseconds(100))
    }
    #expect(late?.message == "timed out")
    let refusal = #expect(throws: ImageError.self) { try install("", for: "r.test", more: "tokenAttributes: {a: b}") }
    #expect(refusal?.message.contains("providers[0].tokenAttributes is not supported") == true)
  }
}
