import CLinux
import Glibc
import Linux
import Primitives

/// Who a container's process runs as, looked up in the image's own `/etc/passwd` and `/etc/group`.
struct UserLookup {
  struct Identity: Equatable {
    var user: UInt32
    var group: UInt32
    /// Further groups that list the user by name.
    var groups: [UInt32]
    /// Whether `/etc/passwd` has the user.
    var isListed: Bool = false
  }

  /// Lines of `/etc/passwd` and `/etc/group`, split at colons.
  private let users: [[String]]
  private let groups: [[String]]

  init(passwd: String, group: String) {
    func entries(_ text: String, _ fields: Int) -> [[String]] {
      text.split(atByte: "\n").compactMap { line in
        let entry: [String] = line.trimmingSpace.utf8
          .split(separator: UInt8(ascii: ":"), omittingEmptySubsequences: false)
          .map { String(decoding: $0, as: UTF8.self) }
        return entry.count >= fields ? entry : nil
      }
    }
    users = entries(passwd, 4)
    groups = entries(group, 3)
  }

  /// Reads the files from an image's layers, given lowest first. An image may lack them, but an unreadable file is an
  /// error: without its entry a user would get group 0.
  init(layers: [String]) throws {
    func text(_ name: String) throws -> String {
      do throws(SystemError) {
        guard let path = try Self.find(name, in: layers) else { return "" }
        return String(decoding: try Disk.read(path, limit: Self.fileBytes), as: UTF8.self)
      } catch {
        throw RuntimeError(.system, "cannot read the image's /\(name): \(error)").caused(by: error)
      }
    }
    self.init(passwd: try text("etc/passwd"), group: try text("etc/group"))
  }

  /// Reads the users of a running container, which may have put anything at `/etc/passwd`.
  init(runningIn root: String) throws(SystemError) {
    let top: Descriptor = try Descriptor(opening: root, CLINUX_OPEN_PATH | O_DIRECTORY)
    let file: Descriptor = try Descriptor(opening: "etc/passwd", inRoot: top, CLINUX_OPEN_PATH)
    var info: stat = stat()
    // Opening a pipe or a device may block, and so may reading one of the empty files of `/proc`.
    let isPlain: Bool = fstat(file.number, &info) == 0 && info.st_mode & S_IFMT == S_IFREG && info.st_size > 0
    var bytes: [UInt8] = []
    if isPlain {
      bytes = try Descriptor(opening: "/proc/self/fd/\(file.number)", O_RDONLY | O_NONBLOCK).read(upTo: Self.fileBytes)
    }
    _ = file.number
    self.init(passwd: String(decoding: bytes, as: UTF8.self), group: "")
  }

  func home(of user: Int64) -> String? { users.first { Int64($0[2]) == user }?.dropFirst(5).first }

  /// The largest passwd or group file: enough for about 30,000 users.
  private static let fileBytes: Int = 2 << 20
  /// Linux follows no more in one path.
  private static let mostLinks: Int = 40

  /// The regular file that a path leads to. A link may lead into another layer, but never out of the image.
  private static func find(_ path: String, in layers: [String]) throws(SystemError) -> String? {
    // For each directory from the root down: its copies in the layers, topmost first.
    var directories = [Array(layers.reversed())]
    var rest: ArraySlice<String> = path.pathSegments[...]
    var links = 0
    while let name = rest.popFirst() {
      if name == "..", directories.count > 1 { directories.removeLast() }
      if name == "." || name == ".." { continue }
      let (kind, copies): (Disk.Kind?, [String]) = try visibleCopies(of: name, in: directories[directories.count - 1])
      guard let top = copies.first else { return nil }
      switch kind {
      case .file: return rest.isEmpty ? top : nil
      case .directory: directories.append(copies)
      case .link:
        links += 1
        guard links <= mostLinks else { throw SystemError("open", top, number: ELOOP) }
        guard let target = Disk.target(ofLink: top) else { throw SystemError("readlink", top) }
        if target.isAbsolutePath { directories = [directories[0]] }
        rest.insert(contentsOf: target.pathSegments, at: rest.startIndex)
      case .other, nil: return nil
      }
    }
    throw SystemError("read", path, number: EISDIR)
  }

  /// What overlayfs shows under a name: the topmost file, or the directories that it merges.
  private static func visibleCopies(of name: String, in directories: [String]) throws(SystemError)
    -> (Disk.Kind?, [String])
  {
    var copies: [String] = []
    for path in directories.map({ "\($0)/\(name)" }) {
      guard let kind: Disk.Kind = try Disk.kindIfPresent(path) else { continue }
      guard kind == .directory else { return copies.isEmpty ? (kind, [path]) : (.directory, copies) }
      copies.append(path)
      if clinux_is_opaque(path) == 1 { break }
    }
    return (copies.isEmpty ? nil : .directory, copies)
  }

  /// Resolves an image's `User` (`name`, `uid`, `user:group`), overridden by the pod's numbers.
  func resolve(_ text: String, userID: Int64?, groupID: Int64?) throws -> Identity {
    let wanted: ImageUser = try ImageUser(text, userID: userID, groupID: groupID)
    let (user, entry): (UInt32, [String]?) = try Self.look(up: wanted.user, "user", in: users, of: "passwd")
    var identity: Identity = Identity(user: user, group: 0, groups: [], isListed: entry != nil)
    if let group: ImageUser.Part = wanted.group {
      identity.group = try Self.look(up: group, "group", in: groups, of: "group").id
    } else if let entry, case .id(let id)? = ImageUser.Part(entry[3]) {
      identity.group = try ImageUser.checked(id, "the image's group id")
    }
    if let name: String = entry?[0] {
      identity.groups = groups.filter { group in
        group.count >= 4 && group[3].split(atByte: ",").contains { $0.hasSameBytes(as: name) }
      }.compactMap { UInt32($0[2]) }
    }
    return identity
  }

  /// A name needs an entry, and a number doesn't.
  private static func look(up part: ImageUser.Part, _ kind: String, in entries: [[String]], of file: String) throws
    -> (id: UInt32, entry: [String]?)
  {
    let subject: String = "the image's \(kind) id"
    switch part {
    case .id(let id): return (try ImageUser.checked(id, subject), entries.first { Int64($0[2]) == id })
    case .name(let name):
      guard let entry = entries.first(where: { $0[0].hasSameBytes(as: name) }),
        case .id(let id)? = ImageUser.Part(entry[2])
      else {
        throw RuntimeError(.invalidConfiguration, "unable to find \(kind) \(name): no matching entries in \(file) file")
      }
      return (try ImageUser.checked(id, subject), entry)
    }
  }
}
