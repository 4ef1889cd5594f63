import CLinux
import Foundation
import KubeAPI
import TestKit
import Testing

@testable import Containers
@testable import Images
@testable import KubeClient
@testable import Linux

/// A tar archive, written entry by entry; only what the tests need.
struct Archive {
  var bytes: [UInt8] = []

  mutating func add(
    _ path: String, type: Character = "0", target: String = "", content: [UInt8] = [],
    size: Int? = nil, mode: Int = 0o644
  ) {
    var header = [UInt8](repeating: 0, count: 512)
    func put(_ text: String, at offset: Int) {
      for (index, byte) in text.utf8.enumerated() { header[offset + index] = byte }
    }
    func octal(_ number: Int, _ width: Int) -> String {
      let text = String(number, radix: 8)
      return String(repeating: "0", count: width - 1 - text.count) + text
    }
    put(String(path.prefix(100)), at: 0)
    put(octal(mode, 8), at: 100)
    put(octal(0, 8), at: 108)
    put(octal(0, 8), at: 116)
    put(octal(size ?? content.count, 12), at: 124)
    put(octal(1, 12), at: 136)
    put("        ", at: 148)
    put(String(type), at: 156)
    put(target, at: 157)
    put("ustar", at: 257)
    put("00", at: 263)
    put(octal(header.reduce(0) { $0 + Int($1) }, 7), at: 148)
    bytes += header + content
    while bytes.count % 512 != 0 { bytes.append(0) }
  }

  mutating func finish() { bytes += [UInt8](repeating: 0, count: 1024) }
}

@Suite("Layers", .needs("root"))
struct LayerTests {
  /// Unpacks into a fresh directory, beside which nothing else lies.
  private func unpack(
    _ archive: Archive, above lower: [String] = [], _ check: (String) throws -> Void = { _ in }
  ) throws {
    let root = NSTemporaryDirectory() + "martlet-layer-\(UUID().uuidString)"
    try Disk.makeDirectories(root + "/layer")
    defer { try? Disk.removeTree(root) }
    try Disk.write(archive.bytes, to: root + "/layer.tar")
    var unpacker = try LayerUnpacker(into: root + "/layer", above: lower)
    let digest: Digest
    do {
      digest = try unpacker.unpack(root + "/layer.tar")
    } catch {
      #expect(Disk.names(in: root) == ["layer", "layer.tar"])
      throw error
    }
    #expect(digest == Digest(of: archive.bytes))
    #expect(Disk.names(in: root) == ["layer", "layer.tar"])
    try check(root + "/layer")
  }

  private func content(_ path: String) throws -> [UInt8] { try Disk.read(path) }

  @Test func `files, links and directories`() throws {
    var archive = Archive()
    archive.add("./", type: "5", mode: 0o755)
    archive.add("/", type: "5", mode: 0o755)
    archive.add("etc/motd", content: Array("hello".utf8))
    archive.add("etc/link", type: "2", target: "motd")
    archive.add("etc/again", type: "1", target: "etc/motd", size: 5)
    archive.add("bin/tool", content: [1, 2, 3], mode: 0o4755)
    archive.add("/app/tool", content: [4])
    archive.finish()
    try unpack(archive) { (root: String) throws in
      #expect(try content(root + "/app/tool") == [4])
      #expect(try content(root + "/etc/link") == Array("hello".utf8))
      #expect(try content(root + "/etc/again") == Array("hello".utf8))
      var info = stat()
      stat(root + "/bin/tool", &info)
      #expect(info.st_mode & 0o7777 == 0o4755)
    }
  }

  @Test func `directories that are only implied are as in the layers below`() throws {
    let lower = NSTemporaryDirectory() + "martlet-lower-\(UUID().uuidString)"
    defer { try? Disk.removeTree(lower) }
    for name in ["1", "0/tmp", "0/home/app", "0/opt"] { try Disk.makeDirectories("\(lower)/\(name)") }
    chmod(lower + "/0/tmp", 0o1777)
    chown(lower + "/0/home/app", 65_532, 65_531)
    chmod(lower + "/0/home/app", 0o700)
    // It isn't that directory any more.
    chmod(lower + "/0/opt", 0o700)
    try Disk.write([], to: lower + "/1/opt")
    var archive = Archive()
    for name in ["tmp/a", "home/app/a", "opt/a", "new/.wh.a"] { archive.add(name) }
    archive.finish()
    try unpack(archive, above: [lower + "/1", lower + "/0"]) { (root: String) throws in
      let expected = [("tmp", 0o1777, 0), ("home/app", 0o700, 65_532), ("opt", 0o755, 0), ("new", 0o755, 0)]
      for (name, mode, user) in expected {
        var info = stat()
        #expect(stat("\(root)/\(name)", &info) == 0)
        #expect(info.st_mode & 0o7777 == mode_t(mode), "\(name)")
        #expect(info.st_uid == uid_t(user), "\(name)")
      }
    }
  }

  @Test func `a program that can't get its owner is not set-uid root`() throws {
    var archive = Archive()
    archive.add("pax", type: "x", content: Array("18 uid=4294967295\n".utf8))
    archive.add("tool", mode: 0o6755)
    archive.finish()
    try unpack(archive) { #expect(Disk.holds([], at: $0 + "/tool", mode: 0o755)) }
  }

  @Test func `an opaque directory hides the users of the layers below`() throws {
    var (lower, upper) = (Archive(), Archive())
    lower.add("etc/passwd", content: Array("web:x:33:44::/:\n".utf8))
    upper.add("etc/.wh..wh..opq")
    lower.finish()
    upper.finish()
    func isListed(_ layers: String...) throws -> Bool {
      try UserLookup(layers: layers).resolve("33", userID: nil, groupID: nil).isListed
    }
    try unpack(lower) { below in
      try unpack(upper) { (above: String) throws in #expect(try isListed(below) && !isListed(below, above)) }
    }
  }

  @Test func `names needn't be text`() throws {
    var archive = Archive()
    archive.add("pax", type: "x", content: Array("13 path=caf".utf8) + [0xE9, 0x0A])
    archive.add("short", content: [1])
    archive.finish()
    try unpack(archive) { (root: String) throws in
      let path = Array("\(root)/caf".utf8CString.dropLast()) + [CChar(truncatingIfNeeded: 0xE9), 0]
      #expect(access(path, F_OK) == 0)
    }
  }

  @Test func `whiteouts become overlayfs marks`() throws {
    var archive = Archive()
    archive.add("a/.wh.gone")
    archive.add("b/.wh..wh..opq")
    archive.add("b/kept")
    archive.finish()
    try unpack(archive) { (root: String) throws in
      var info = stat()
      #expect(lstat(root + "/a/gone", &info) == 0)
      #expect(info.st_mode & S_IFMT == S_IFCHR)
      #expect(info.st_rdev == 0)
      #expect(clinux_is_opaque(root + "/b") == 1)
      #expect(clinux_is_opaque(root + "/a") == 0)
    }
  }

  @Test(arguments: ["../escape", "/../escape", "a/../../escape", "a/b/../../../escape"])
  func `a path that leaves the layer is refused`(path: String) throws {
    var archive = Archive()
    archive.add("a/b/c")
    archive.add(path, content: [0])
    archive.finish()
    #expect(throws: ImageError.self) { try unpack(archive) }
  }

  @Test func `a link out of the layer leads back into it`() throws {
    var archive = Archive()
    archive.add("out", type: "2", target: "../..")
    archive.add("out/escape", content: [1])
    archive.add("abs", type: "2", target: "/etc")
    archive.add("etc/inside", content: [2])
    archive.add("abs/passwd", content: [3])
    archive.finish()
    try unpack(archive) { (root: String) throws in
      #expect(try content(root + "/escape") == [1])
      #expect(try content(root + "/etc/passwd") == [3])
    }
  }

  @Test func `a hard link to the outside is refused`() throws {
    var archive = Archive()
    archive.add("x", type: "1", target: "../../etc/passwd")
    archive.finish()
    #expect(throws: ImageError.self) { try unpack(archive) }
  }

  @Test func `every truncation is an error or harmless, never a trap`() throws {
    var archive = Archive()
    archive.add("a/b", content: Array("0123456789".utf8))
    archive.add("pax", type: "x", content: Array("12 path=zzz\n".utf8))
    archive.add("c", content: [1])
    archive.finish()
    for count in stride(from: 0, to: archive.bytes.count, by: 17) {
      var cut = archive
      cut.bytes.removeLast(archive.bytes.count - count)
      do { try unpack(cut) } catch is ImageError {}
    }
  }

  @Test func `damaged headers are errors, never traps`() throws {
    var archive = Archive()
    archive.add("a/b", content: Array("0123456789".utf8))
    archive.finish()
    var generator = SystemRandomNumberGenerator()
    for _ in 0..<300 {
      var damaged = archive
      for _ in 0..<Int.random(in: 1...4, using: &generator) {
        damaged.bytes[Int.random(in: 0..<512, using: &generator)] = .random(in: 0...255)
      }
      // With a right checksum, so that the fields themselves are read.
      var sum = 0
      for (index, byte) in damaged.bytes[..<512].enumerated() {
        sum += (148..<156).contains(index) ? 32 : Int(byte)
      }
      let text = String(sum, radix: 8)
      let field = String(repeating: "0", count: 6 - text.count) + text + "\0 "
      damaged.bytes.replaceSubrange(148..<156, with: Array(field.utf8))
      do { try unpack(damaged) } catch is ImageError {}
    }
  }

  @Test(arguments: [
    "9999999999999999999999 path=x\n", "3 a\n", "0 path=x\n", "12 path=zz", " path=x\n",
    "14 size=9e99\n", "30 size=9223372036854775807\n",
  ])
  func `malformed pax records are errors`(record: String) throws {
    var archive = Archive()
    archive.add("pax", type: "x", content: Array(record.utf8))
    archive.add("c", content: [1])
    archive.finish()
    #expect(throws: ImageError.self) { try unpack(archive) }
  }
}

@Suite("Image store", .needs("containers"))
struct ImageStoreTests {
  func withStore(_ body: (ImageStore, String) throws -> Void) throws {
    let root = NSTemporaryDirectory() + "martlet-store-\(UUID().uuidString)"
    defer { try? Disk.removeTree(root) }
    // A copy, for tests that damage it.
    let layout = root + "/layout"
    try FileManager.default.createDirectory(atPath: root, withIntermediateDirectories: true)
    try FileManager.default.copyItem(atPath: RuntimeFixture.busyboxLayout, toPath: layout)
    try body(ImageStore(root: root + "/store"), layout)
  }

  @Test func `an import is found by every spelling`() throws {
    try withStore { store, layout in
      #expect(try store.find("busybox") == nil)
      let image = try #require(try store.importLayout(layout).first)
      #expect(image.names == ["docker.io/library/busybox:latest"])
      for name in [
        "busybox", "docker.io/busybox:latest", "library/busybox", image.id.description,
        "busybox@\(image.manifest)",
      ] {
        #expect(try store.find(name)?.id == image.id, "\(name)")
      }
      #expect(try store.find("busybox:1") == nil)
      #expect(image.configuration.command == ["sh"])
      // Again: the same.
      #expect(try store.importLayout(layout).first?.id == image.id)
      #expect(try store.list().count == 1)
      #expect(
        try store.importLayout(layout, name: "tools:v1").first?.names == [
          "docker.io/library/tools:v1"
        ])
      #expect(try store.list().first?.names.count == 2)
    }
  }

  /// Writes an image layout of uncompressed layers.
  func makeLayout(_ directory: String, name: String, _ layers: [Archive]) throws {
    func add(_ bytes: [UInt8], _ type: String) throws -> Value {
      let digest = Digest(of: bytes)
      try Disk.write(bytes, to: "\(directory)/blobs/sha256/\(digest.hex)")
      return [
        "mediaType": Value("application/vnd.oci.image.\(type)"), "digest": Value("\(digest)"),
        "size": Value(bytes.count),
      ]
    }
    try Disk.makeDirectories(directory + "/blobs/sha256")
    let blobs = try layers.map { try add($0.bytes, "layer.v1.tar") }
    let configuration: Value = [
      "architecture": Value(Machine.architecture), "os": "linux",
      "rootfs": ["type": "layers", "diff_ids": .array(blobs.map { $0["digest"] })],
    ]
    let manifest: Value = [
      "schemaVersion": 2, "config": try add(configuration.json, "config.v1+json"), "layers": .array(blobs),
    ]
    var descriptor = try add(manifest.json, "manifest.v1+json")
    descriptor["annotations"][ImageStore.nameAnnotation] = Value(name)
    let index: Value = ["schemaVersion": 2, "manifests": [descriptor]]
    try Disk.write(index, to: directory + "/index.json")
    let version: Value = ["imageLayoutVersion": "1.0.0"]
    try Disk.write(version, to: directory + "/oci-layout")
  }

  @Test func `a layer takes what it leaves out from those below it in each image`() throws {
    try withStore { store, layout in
      var top = Archive()
      top.add("tmp/file")
      top.finish()
      for (number, mode) in [(1, 0o1777), (2, 0o700)] {
        var base = Archive()
        base.add("tmp/", type: "5", mode: mode)
        base.finish()
        try makeLayout("\(layout)-\(number)", name: "app:\(number)", [base, top])
        let image = try #require(try store.importLayout("\(layout)-\(number)").first)
        #expect(try store.find("app:\(number)")?.layers == image.layers)
        var info = stat()
        #expect(stat(store.layerPath(image.layers[1]) + "/tmp", &info) == 0)
        #expect(info.st_mode & 0o7777 == mode_t(mode))
      }
    }
  }

  @Test(arguments: [true, false]) func `a moved tag leaves its image under its digest`(isPulled: Bool) throws {
    try withStore { store, layout in
      var releases: [Image] = []
      for release in ["one", "two", "two"] {
        var archive: Archive = Archive()
        archive.add(release)
        archive.finish()
        try makeLayout("\(layout)-\(release)", name: "app:1", [archive])
        releases += try store.importLayout("\(layout)-\(release)")
        let entry: Value = try #require(try store.descriptors().last)
        if isPulled { _ = try store.publish(entry, name: #require(ImageName("app:1"))) }
      }
      try store.sweep(now: .wallClock(), keepsDownloads: false)
      #expect(try store.find("app:1")?.id == releases[1].id)
      #expect(try store.find("app@\(releases[0].manifest)")?.id == releases[0].id)
      #expect(try store.find("app@\(releases[0].manifest)")?.isPulled == true, "so that it is collected")
      #expect(throws: ImageError.self) { try store.importLayout("\(layout)-two", name: "app@\(releases[0].manifest)") }
      #expect(try store.descriptors().count == 2)
      try store.remove([releases[0].manifest])
      #expect(!Disk.exists(store.layerPath(releases[0].layers[0])))
    }
  }

  @Test func `an imported image is not collected for being pulled under another name`() throws {
    try withStore { store, layout in
      var archive: Archive = Archive()
      archive.add("file")
      archive.finish()
      try makeLayout(layout, name: "app:1", [archive])
      _ = try store.importLayout(layout)
      let entry: Value = try #require(try store.descriptors().last)
      _ = try store.publish(entry, name: #require(ImageName("r.io/app:1")))
      #expect(try store.list().map(\.isPulled) == [false])
    }
  }

  @Test func `layers of an earlier release are used until the image is imported again`() throws {
    try withStore { store, layout in
      var (base, top) = (Archive(), Archive())
      base.add("base")
      base.finish()
      top.add("top")
      top.finish()
      try makeLayout(layout + "-1", name: "app:1", [base, top])
      let image = try #require(try store.importLayout(layout + "-1").first)
      let old = store.layerPath(image.diffIDs[1])
      #expect(rename(store.layerPath(image.layers[1]), old) == 0)
      try store.sweep(now: .wallClock())
      #expect(try store.find("app:1")?.layers == image.diffIDs)
      #expect(Disk.exists(old + "/top"))
      _ = try store.importLayout(layout + "-1")
      try store.sweep(now: .wallClock())
      #expect(try store.find("app:1")?.layers == image.layers)
      #expect(Disk.exists(store.layerPath(image.layers[1]) + "/top"))
      #expect(!Disk.exists(old))
    }
  }

  @Test func `an archive imports as its directory does`() throws {
    try withStore { store, layout in
      let archive = layout + ".tar.gz"
      try Program(path: "/bin/tar").setUp(["czf", archive, "-C", layout, "."])
      #expect(try store.importLayout(archive).count == 1)
    }
  }

  @Test func `damage anywhere is found, and nothing is imported`() throws {
    try withStore { store, layout in
      let blobs = layout + "/blobs/sha256"
      for name in Disk.names(in: blobs) {
        let path = "\(blobs)/\(name)"
        let good = try Disk.read(path)
        var bad = good
        bad[bad.count / 2] ^= 1
        try Disk.write(bad, to: path)
        #expect(throws: ImageError.self, "\(name)") { try store.importLayout(layout) }
        #expect(try store.list().isEmpty)
        try Disk.write(good, to: path)
      }
      #expect(try store.importLayout(layout).count == 1)
    }
  }
}
