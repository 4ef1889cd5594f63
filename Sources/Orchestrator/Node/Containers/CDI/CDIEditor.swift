import Glibc
import KubeAPI
import Linux

/// Applies the `containerEdits` of a CDI specification to an OCI configuration.
struct CDIEditor {
  private static let hookNames: Set<String> = [
    "prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop",
  ]

  var bundle: Value

  mutating func apply(_ edits: Value) throws {
    guard !edits.members.isEmpty || edits.isNull || edits == [:] else {
      throw PreparationError("containerEdits must be an object")
    }
    for edit in edits.members where !edit.value.isNull {
      guard let items = edit.value.array else { throw PreparationError("\(edit.key) is not a list of supported edits") }
      for item in items {
        switch edit.key {
        case "env": try setVariable(item.string ?? "")
        case "deviceNodes": try addNode(item)
        case "mounts": try addMount(item)
        case "hooks": try addHook(item)
        case "additionalGids":
          if item != 0 { bundle["process"]["user"]["additionalGids"].put(item) { $0 == item } }
        default: throw PreparationError("\(edit.key) is not supported")
        }
      }
    }
  }

  private mutating func setVariable(_ entry: String) throws {
    guard let equals = entry.firstIndex(of: "="), equals != entry.startIndex else {
      throw PreparationError("env \"\(entry)\" is not NAME=VALUE")
    }
    bundle["process"]["env"].put(Value(entry)) { $0.string?.starts(with: entry[...equals]) == true }
    // OCI runtimes add the default HOME last.
    if bundle["process"]["env"].elements.contains("HOME=/") {
      bundle["process"]["env"].put("HOME=/") { $0 == "HOME=/" }
    }
  }

  private mutating func addNode(_ node: Value) throws {
    let path = try Self.path("path", of: node)
    var device = node.picking("path", "type", "major", "minor", "fileMode", "uid", "gid")
    if device["type"].isNull || device["type"] != "p" && device["major"].integer ?? 0 == 0 {
      let source = node["hostPath"].string.flatMap { $0.isEmpty ? nil : $0 } ?? path
      var status = stat()
      guard stat(source, &status) == 0 else { throw SystemError("stat", source) }
      guard let type = [S_IFCHR: "c", S_IFBLK: "b", S_IFIFO: "p"][status.st_mode & S_IFMT],
        device["type"].string ?? type == type
      else { throw PreparationError("\(source) is not a device of the expected type") }
      let (major, minor) = HostDevices.numbers(UInt64(status.st_rdev))
      (device["type"], device["major"], device["minor"]) = (Value(type), Value(major), Value(minor))
    }
    // Generators leave out a zero, and a rule without a minor number would allow all devices of the driver.
    device["minor"] = Value(device["minor"].integer ?? 0)
    device["fileMode"] = Value((device["fileMode"].integer ?? 0o666) & 0o7777)
    for owner in ["uid", "gid"] where device[owner].isNull { device[owner] = bundle["process"]["user"][owner] }
    bundle["linux"]["devices"].put(device) { $0["path"].string == path }

    let permissions = node["permissions"].string ?? ""
    guard device["type"] != "p", permissions != "none" else { return }
    guard permissions.allSatisfy({ "rwm".contains($0) }) else {
      throw PreparationError("the permissions \"\(permissions)\" of \(path) are not letters of rwm")
    }
    var rule = device.picking("type", "major", "minor")
    (rule["allow"], rule["access"]) = (true, Value(permissions.isEmpty ? "rwm" : permissions))
    bundle["linux"]["resources"]["devices"].append(rule)
  }

  private mutating func addMount(_ edit: Value) throws {
    let target = try Self.path("containerPath", of: edit)
    guard let source = edit["hostPath"].string else { throw PreparationError("the mount at \(target) has no hostPath") }
    var mount = edit.picking("type", "options")
    (mount["source"], mount["destination"]) = (Value(source), Value(target))
    var mounts = bundle["mounts"].elements.filter { $0["destination"].string != target }
    // Insert the mount before any mounts below its target, which it would otherwise hide.
    let place = mounts.firstIndex { $0["destination"].string?.hasPrefix(target + "/") == true }
    mounts.insert(mount, at: place ?? mounts.count)
    bundle["mounts"] = .array(mounts)
  }

  private mutating func addHook(_ edit: Value) throws {
    let name = edit["hookName"].string ?? ""
    guard Self.hookNames.contains(name) else { throw PreparationError("hookName \"\(name)\" is unknown") }
    var hook = edit.picking("args", "env", "timeout")
    hook["path"] = Value(try Self.path("path", of: edit))
    if hook["timeout"].isNull { hook["timeout"] = Value(CDIRegistry.Limits.hookSeconds) }
    bundle["hooks"][name].append(hook)
  }

  private static func path(_ key: String, of edit: Value) throws -> String {
    let path = edit[key].string ?? ""
    guard path.hasPrefix("/") else { throw PreparationError("\(key) \"\(path)\" is not absolute") }
    return path
  }
}

extension Value {
  fileprivate func picking(_ keys: String...) -> Value {
    keys.reduce(into: [:]) { if !self[$1].isNull { $0[$1] = self[$1] } }
  }

  /// Removes the elements that match `isReplaced`, and appends `element`.
  fileprivate mutating func put(_ element: Value, replacing isReplaced: (Value) -> Bool) {
    self = .array(elements.filter { !isReplaced($0) } + [element])
  }
}
