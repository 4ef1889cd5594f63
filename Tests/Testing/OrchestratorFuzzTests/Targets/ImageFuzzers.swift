import KubeAPI
import Primitives

@testable import Containers
@testable import Images

/// An image's name reads the same in its long form and can't leave a directory or a URL's path. The image's own
/// `/etc/passwd` and `/etc/group` can't override the user and group that a pod names.
enum ImageFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    let text = bytes.text
    let users = UserLookup(passwd: text, group: text)
    let given = try? users.resolve("app:staff", userID: 1_000, groupID: 2_000)
    invariant(given?.user == 1_000 && given?.group == 2_000, "an image overrides the pod's user")
    guard let name = ImageName(text) else { return (try? users.resolve("app:staff", userID: nil, groupID: nil)) != nil }
    let long = name.description
    invariant(long.utf8.count > ImageName.maximumLength || ImageName(long) == name, "the long name is another image's")
    invariant(!name.repository.split(separator: "/").dropFirst().contains(".."), "a repository's path leads upwards")
    invariant(long.utf8.allSatisfy { (0x2D...0x7A).contains($0) && $0 != UInt8(ascii: "?") }, "a name needs escaping")
    return true
  }

  static let seeds: [[UInt8]] = [
    "busybox", "localhost:5000/a/b__c.d--e:v1.2", "index.docker.io/nginx:1-alpine",
    "registry.k8s.io/pause:3.10@sha256:" + String(repeating: "0a", count: 32),
    "root:x:0:0:root:/root:/bin/sh\napp:x:1000:100::/home/app:\nstaff:x:50:app,other\n",
  ].bytes
}

/// A parsed `hosts.toml`, written back as inline tables, parses to the same values in the same order.
enum TOMLFuzzer: Fuzzer {
  static func run(_ bytes: [UInt8]) -> Bool {
    guard let value = try? TOML.parse(bytes.text) else { return false }
    invariant(value.nestingDepth <= Value.Limits.nestingDepth, "tables are nested without a bound")
    guard value.nestingDepth < ConfigurationValue.Limits.depth else { return true }
    let again = try? TOML.parse(pairs(of: value).joined(separator: "\n"))
    invariant(again?.json == value.json, "a file changes when written again")
    return true
  }

  private static func pairs(of table: Value) -> [String] {
    table.members.map { "\(written(.string($0.key))) = \(written($0.value))" }
  }

  private static func written(_ value: Value) -> String {
    switch value {
    case .array(let elements): "[\(elements.map(written).joined(separator: ", "))]"
    case .object: "{\(pairs(of: value).joined(separator: ", "))}"
    case .string(let text):
      "\"\(text.unicodeScalars.map { "\\U" + String(1 << 32 | Int($0.value), radix: 16).dropFirst() }.joined())\""
    default: value.jsonString
    }
  }

  static let seeds: [[UInt8]] = [
    """
    server = "https://registry.example.com" # the origin
    [host."https://mirror.example.com:5000"]
      capabilities = ["pull", 'resolve',]
      skip_verify = true
      client = [["a.crt", "a.key"]]
    [host."https://mirror.example.com:5000".header]
      x-a = "\\u00e9\\t\\""
    """,
    "a.b.'c' = { d = false, e.f = [] }\ng = \"\"\"\none \\\n  two\"\"\"\nh = '''\\raw'''\n",
  ].bytes
}
