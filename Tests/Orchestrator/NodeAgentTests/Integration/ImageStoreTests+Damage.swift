import Foundation
import KubeAPI
import Testing

@testable import Images
@testable import KubeClient
@testable import Linux

extension ImageStoreTests {
  private func importNote(into store: ImageStore, at layout: String) throws -> Image {
    var archive = Archive()
    archive.add("etc/note", content: [1, 2])
    archive.finish()
    try makeLayout(layout, name: "note:1", [archive])
    var store = store
    store.repairs = true
    return try #require(try store.importLayout(layout).first)
  }

  @Test(arguments: [nil, [], [1, 3]] as [[UInt8]?])
  func `a damaged file harms no other image, and an import repairs it`(content: [UInt8]?) throws {
    try withStore { store, layout in
      let other = try #require(try store.importLayout(layout).first)
      let image = try importNote(into: store, at: layout + "-1")
      let files = [image.manifest, image.id, image.diffIDs[0]].map(store.blobPath)
      for path in files + [store.layerPath(image.layers[0]) + "/etc/note"] {
        let intact = try Disk.read(path)
        if let content { try Disk.write(content, to: path) } else { unlink(path) }
        if files.prefix(2).contains(path) { #expect(throws: ImageError.self) { try store.find("note:1") } }
        try store.sweep(now: .wallClock())
        #expect(try store.list().contains(other))
        #expect(try importNote(into: store, at: layout + "-1") == store.find("note:1"))
        #expect(try Disk.read(path) == intact)
      }
    }
  }

  @Test func `an image goes with its last name, even if it is damaged`() throws {
    try withStore { store, layout in
      let image = try #require(try store.importLayout(layout, name: "a").first)
      _ = try store.importLayout(layout, name: "b")
      let (first, second) = (try #require(ImageName("a")), try #require(ImageName("b")))
      #expect(try [store.remove(first), store.remove(first)] == [true, false])
      #expect(try store.find("b")?.id == image.id)
      try Disk.write([UInt8](), to: store.blobPath(image.manifest))
      #expect(try store.remove(second))
      try store.sweep(now: .wallClock(), keepsDownloads: false)
      #expect(Disk.names(in: store.layersDirectory) + Disk.names(in: store.root + "/blobs/sha256") == [])
    }
  }

  @Test func `under disk pressure only a running pull keeps its downloads`() throws {
    try withStore { store, _ in
      try store.prepare()
      let blob = Digest(of: [1])
      let manifest: Value = ["config": ["digest": Value("\(blob)")]]
      let held = try store.hold(manifest: manifest.json, Digest(of: manifest.json))
      let files = [store.blobPath(blob), store.staging + "/layer-interrupted"]
      for path in files { try Disk.write([1] as [UInt8], to: path) }
      try store.sweep(now: .wallClock(), keepsDownloads: false)
      close(held)
      try store.sweep(now: .wallClock())
      #expect(files.map(Disk.exists) == [true, false])
      try store.sweep(now: .wallClock(), keepsDownloads: false)
      #expect(!Disk.exists(files[0]))
      let huge: Value = ["digest": Value("\(blob)"), "size": Value(Int64.max)]
      let error = #expect(throws: ImageError.self) { try store.missing(of: [huge]) }
      #expect(error?.code == .tooLarge)
    }
  }

  @Test func `a sweep removes the store's leftovers, but not the user's files`() throws {
    try withStore { store, _ in
      try store.prepare()
      let digest = Digest(of: [1]).hex
      let own = [
        "layers/\(digest)", "layers/old-\(UInt64.max)", "staging/\(UInt64.max)", "staging/layout", "incoming/\(digest)",
        "blobs/sha256/\(digest).new",
      ]
      let users = ["layers/base.tar", "staging/2027", "staging/old-logo.png", "incoming/cat.png"]
      for name in own + users { try Disk.write([1] as [UInt8], to: "\(store.root)/\(name)") }
      try store.sweep(now: .wallClock(), keepsDownloads: false)
      #expect((own + users).filter { Disk.exists("\(store.root)/\($0)") } == users)
    }
  }

  @Test func `removals neither wait for an unpack nor take its layers`() throws {
    try withStore { store, layout in
      let image = try importNote(into: store, at: layout + "-1")
      let layer = store.layerPath(image.layers[0])
      try ImageWorkspace.open(in: store) { workspace in
        try workspace.hold(store.blobPath(image.manifest))
        try store.remove([image.manifest])
        try store.sweep(now: .wallClock(), keepsDownloads: false)
        #expect(Disk.exists(layer) && Disk.exists(workspace.path))
      }
      try store.sweep(now: .wallClock(), keepsDownloads: false)
      #expect(Disk.names(in: store.layersDirectory) + Disk.names(in: store.staging) == [])
    }
  }

  @Test func `an unpack stops short of the eviction threshold`() throws {
    try withStore { store, layout in
      var store = store
      store.leastFreeBytes = .max
      let error = #expect(throws: ImageError.self) { try store.importLayout(layout) }
      #expect(error?.isLackOfSpace == true)
      #expect(Disk.names(in: store.layersDirectory) + Disk.names(in: store.staging) == [])
    }
  }
}
