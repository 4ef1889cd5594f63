import CLinux
import Glibc
import Linux
import Primitives

/// Unpacks one image layer into a directory, in the form that overlayfs mounts.
///
/// A layer is a tar archive of what it adds, and of marks for what it takes away: `.wh.NAME` deletes a
/// name of the layers below, `.wh..wh..opq` hides all of a directory's content below. overlayfs wants
/// a character device 0:0 and an extended attribute instead.
///
/// A directory may be there only in the paths of what it holds. As it would hide what the layers below say of it, it
/// gets its owner and mode from them.
///
/// Names are bytes, as for the kernel: not all of them are text.
///
/// The archive is foreign and we are root, so no entry may touch anything outside of the directory:
///
/// - paths with `..` are errors, not repaired; absolute ones, which ko and kaniko write, begin at the directory;
/// - parents are opened as if the directory were the root (`openat2` with `RESOLVE_IN_ROOT`), so a
///   symbolic link on the way, from an earlier entry, leads nowhere else;
/// - the last component is created by calls that follow no link.
struct LayerUnpacker: ~Copyable {
  enum Limits {
    /// Most entries of a layer.
    static let entries = 2_000_000
    /// Most bytes of content of a layer.
    static let contentBytes: Int64 = 64 << 30
  }

  /// A name or a path with the zero at its end.
  typealias RawName = [CChar]

  private static let mark = Array(".wh.".utf8CString.dropLast())
  private static let reservedMark = Array(".wh..wh.".utf8CString.dropLast())
  private static let opaqueMark = Array(".wh..wh..opq".utf8CString)
  private static let itself = Array(".".utf8CString)
  private static let parentName = Array("..".utf8CString)

  /// Called before each entry with the size of its content. An error ends the unpacking.
  var checkRoom: (Int64) throws(SystemError) -> Void = { _ in }

  private let root: Descriptor
  /// The directories of the layers below, uppermost first.
  private let lower: [String]
  /// The parent of the entry before, because neighbours share it.
  private var parent: (path: RawName, number: Int32)?
  /// Directories' times are set at the end: creating entries in them changes them.
  private var directoryTimes: [(path: RawName, times: [timespec])] = []

  /// - Parameters:
  ///   - directory: an existing, empty directory.
  ///   - lower: the directories of the layers below, uppermost first.
  init(into directory: String, above lower: [String] = []) throws(SystemError) {
    self.init(root: try Descriptor(opening: directory, O_RDONLY | O_DIRECTORY | O_NOFOLLOW), lower: lower)
  }

  private init(root: consuming Descriptor, lower: [String]) {
    self.root = root
    self.lower = lower
  }

  deinit {
    if let parent { close(parent.number) }
  }

  /// Unpacks everything and returns the digest of the uncompressed archive, the layer's `diff_id`.
  mutating func unpack(_ path: String) throws -> Digest {
    var reader = TarReader(InflatingSource(try FileSource(path)))
    var entries = 0
    var contentBytes: Int64 = 0
    while let entry = try reader.next() {
      entries += 1
      contentBytes += entry.size
      guard entries <= Limits.entries, contentBytes <= Limits.contentBytes else {
        throw ImageError(.refused, "the layer exceeds the maximum size or number of entries")
      }
      do {
        try checkRoom(entry.size)
        try unpack(entry, &reader)
      } catch let error as SystemError {
        throw ImageError(.system, "unpacking \(entry.name): \(error)").caused(by: error)
      }
    }
    for (path, times) in directoryTimes.reversed() {
      guard let directory = try? open(path) else { continue }
      futimens(directory.number, times)
    }
    return try reader.finish().digest
  }

  // MARK: Entries

  private mutating func unpack(
    _ entry: TarEntry, _ reader: inout TarReader<InflatingSource>
  ) throws {
    let components = try Self.components(entry.path, of: entry)
    guard let name = components.last else {
      // The root itself: only its attributes matter.
      if entry.kind == .directory {
        try Disk.checkChown(fchown(root.number, entry.user, entry.group))
        guard fchmod(root.number, entry.mode) == 0 else { throw SystemError("chmod") }
      }
      return
    }
    let directory = try openParent(components.dropLast())

    if name.starts(with: Self.mark) {
      if name == Self.opaqueMark {
        try SystemError.check(clinux_mark_opaque(directory), "mark as opaque", entry.name)
      } else if !name.starts(with: Self.reservedMark) {
        let hidden = Array(name.dropFirst(Self.mark.count))
        guard hidden.count > 1, hidden != Self.itself, hidden != Self.parentName else {
          throw ImageError(.corrupt, "\(entry.name): the whiteout has no valid target")
        }
        try Disk.removeTree(hidden, in: directory, entry.name)
        try SystemError.check(clinux_make_whiteout(directory, hidden), "whiteout", entry.name)
      }
      return
    }

    // What an earlier entry of the same layer left under this name.
    if entry.kind != .directory { try Disk.removeTree(name, in: directory, entry.name) }
    switch entry.kind {
    case .directory:
      if mkdirat(directory, name, 0o755) != 0 {
        guard errno == EEXIST else { throw SystemError("mkdir") }
        // Not `stat`: which module declares it depends on the order in which this one's files are compiled.
        let existing = openat(directory, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
        if existing >= 0 {
          close(existing)
        } else {
          try Disk.removeTree(name, in: directory, entry.name)
          guard mkdirat(directory, name, 0o755) == 0 else { throw SystemError("mkdir") }
        }
      }
      let made = openat(directory, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
      guard made >= 0 else { throw SystemError("open directory") }
      try Self.setAccess(of: Descriptor(owning: made), entry)
      directoryTimes.append((Self.path(components[...]), Self.times(entry)))
    case .file: try unpackFile(entry, name, in: directory, &reader)
    case .symbolicLink:
      guard symlinkat(Self.raw(entry.target), directory, name) == 0 else { throw SystemError("symlink") }
      try Disk.checkChown(fchownat(directory, name, entry.user, entry.group, AT_SYMLINK_NOFOLLOW))
      utimensat(directory, name, Self.times(entry), AT_SYMLINK_NOFOLLOW)
    case .hardLink: try link(entry, name, in: directory)
    case .characterDevice, .blockDevice, .fifo:
      let type: mode_t =
        switch entry.kind {
        case .characterDevice: S_IFCHR
        case .blockDevice: S_IFBLK
        default: S_IFIFO
        }
      if entry.kind == .characterDevice, entry.deviceMajor == 0, entry.deviceMinor == 0 {
        throw ImageError(.refused, "\(entry.name): a device 0:0 would act as a whiteout")
      }
      try SystemError.check(
        clinux_make_node(
          directory, name, UInt32(type) | entry.mode, entry.deviceMajor, entry.deviceMinor),
        "mknod")
      try Disk.checkChown(fchownat(directory, name, entry.user, entry.group, AT_SYMLINK_NOFOLLOW))
      // mknod applies the umask.
      guard fchmodat(directory, name, entry.mode, 0) == 0 else { throw SystemError("chmod") }
      utimensat(directory, name, Self.times(entry), AT_SYMLINK_NOFOLLOW)
    }
  }

  private static func setAccess(of file: borrowing Descriptor, _ entry: TarEntry) throws {
    // To chown, the largest id means "unchanged". A program that stays root's by accident must not run as root.
    let hasOwner: Bool =
      try Disk.checkChown(fchown(file.number, entry.user, entry.group)) && max(entry.user, entry.group) != .max
    let mode: mode_t = hasOwner || geteuid() != 0 ? entry.mode : entry.mode & ~(S_ISUID | S_ISGID)
    try ExtendedAttributes.set(entry.extendedAttributes, on: file.number)
    // Last: a new owner clears the set-id bits, and an ACL changes the permission bits.
    guard fchmod(file.number, mode) == 0 else { throw SystemError("chmod") }
  }

  private func unpackFile(
    _ entry: TarEntry, _ name: RawName, in directory: Int32,
    _ reader: inout TarReader<InflatingSource>
  ) throws {
    let number = openat(
      directory, name, O_WRONLY | O_CREAT | O_EXCL | O_NOFOLLOW | O_CLOEXEC, 0o600)
    guard number >= 0 else { throw SystemError("create") }
    let file = Descriptor(owning: number)
    if let size = entry.sparse?.size, ftruncate(number, off_t(size)) != 0 { throw SystemError("truncate") }
    for extent in entry.sparse?.extents ?? [0..<entry.size] {
      if extent.lowerBound > 0, lseek(number, off_t(extent.lowerBound), SEEK_SET) < 0 { throw SystemError("seek") }
      var left = extent.upperBound - extent.lowerBound
      while case let piece = try reader.readContent(upTo: left), !piece.isEmpty {
        try file.writeAll(piece)
        left -= Int64(piece.count)
      }
    }
    try Self.setAccess(of: file, entry)
    if let capabilities = entry.capabilities {
      let outcome = capabilities.withUnsafeBytes { bytes in
        bytes.isEmpty ? 0 : clinux_set_capabilities(number, bytes.baseAddress!, bytes.count)
      }
      try SystemError.check(outcome, "set capabilities")
    }
    futimens(file.number, Self.times(entry))
  }

  private func link(_ entry: TarEntry, _ name: RawName, in directory: Int32) throws {
    let target = try Self.components(entry.target, of: entry)
    guard let targetName = target.last else {
      throw ImageError(.refused, "\(entry.name): a hard link to the root directory is not allowed")
    }
    let source = try open(Self.path(target.dropLast()))
    guard linkat(source.number, targetName, directory, name, 0) == 0 else {
      throw SystemError("link")
    }
  }

  // MARK: Directories

  /// Opens a directory of the layer, as if the layer were all there is.
  private func open(_ path: RawName) throws(SystemError) -> Descriptor {
    let number = clinux_open_in_root(root.number, path, O_RDONLY | O_DIRECTORY, 0)
    return Descriptor(owning: try SystemError.check(number, "open directory"))
  }

  /// Opens a directory of the layer, creating what is missing as any archiver does.
  private mutating func openParent(_ components: ArraySlice<RawName>) throws -> Int32 {
    let path = Self.path(components)
    if let parent, parent.path == path { return parent.number }
    if let parent { close(parent.number) }
    parent = nil
    let number = try openDirectory(components)
    parent = (path, number)
    return number
  }

  private func openDirectory(_ components: ArraySlice<RawName>) throws(SystemError) -> Int32 {
    do throws(SystemError) { return try open(Self.path(components)).release() } catch {
      guard error.number == ENOENT else { throw error }
    }
    var current = try open(Self.path([]))
    for index in components.indices {
      let isNew = mkdirat(current.number, components[index], 0o755) == 0
      guard isNew || errno == EEXIST else { throw SystemError("mkdir") }
      let path = Self.path(components[...index])
      current = try open(path)
      if isNew { try adoptAccess(to: path, current) }
    }
    return current.release()
  }

  /// Gives a directory that the archive only implies its owner, mode and ACLs from below; root and 0755 if it is new.
  ///
  /// Source: containerd, which does the same; the OCI specification leaves it open.
  private func adoptAccess(to path: RawName, _ directory: borrowing Descriptor) throws(SystemError) {
    // Whatever this process creates files with.
    guard fchmod(directory.number, 0o755) == 0 else { throw SystemError("chmod") }
    for layer in lower {
      let top: Descriptor = try Descriptor(opening: layer, O_RDONLY | O_DIRECTORY)
      let number = clinux_open_in_root(top.number, path, O_RDONLY | O_DIRECTORY, 0)
      if number == -ENOENT { continue }
      // Another kind of file, or the mark of a deletion: the directory has nothing to do with those further below.
      if [ENOTDIR, ELOOP, ENAMETOOLONG].contains(-number) { return }
      try SystemError.check(number, "open a directory of", layer)
      let attributes = ExtendedAttributes.read(from: number)
      try Descriptor(owning: number).copyAccess(to: directory)
      try ExtendedAttributes.set(attributes, on: directory.number)
      return
    }
  }

  // MARK: Names

  /// The parts of an entry's path, or of its target's; none for the root.
  private static func components(_ path: [UInt8], of entry: TarEntry) throws -> [RawName] {
    let components = path.split(separator: UInt8(ascii: "/")).map { raw($0) }.filter { $0 != itself }
    guard !components.contains(parentName) else {
      throw ImageError(.refused, "\(entry.name): the path escapes the layer")
    }
    return components
  }

  private static func raw(_ bytes: some Collection<UInt8>) -> RawName {
    bytes.map { CChar(truncatingIfNeeded: $0) } + [0]
  }

  /// One path of these names; a directory's own for none.
  private static func path(_ names: ArraySlice<RawName>) -> RawName {
    if names.isEmpty { return itself }
    var path: RawName = []
    for name in names {
      path += name
      // In the place of the zero.
      path[path.count - 1] = CChar(UInt8(ascii: "/"))
    }
    path[path.count - 1] = 0
    return path
  }

  private static func times(_ entry: TarEntry) -> [timespec] {
    let time = timespec(tv_sec: Int(entry.modificationTime), tv_nsec: entry.modificationNanoseconds)
    return [time, time]
  }
}
