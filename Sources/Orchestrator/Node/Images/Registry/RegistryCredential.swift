import Glibc
import KubeAPI
import Linux

/// A name and password for a registry, or for a part of one.
public struct RegistryCredential: Sendable, Hashable {
  /// `docker.io`, `registry.example.com:5000` or `registry.example.com/team`.
  var place: String
  var user: String
  var password: String
  /// An OAuth 2 refresh token, for which the registry's token server gives tokens.
  var identityToken: String?
  /// A bearer token that the registry takes as it is.
  var token: String?

  /// What a `Basic` authorization header says; nil where there are only tokens.
  var basic: String? { user.isEmpty && password.isEmpty ? nil : "Basic " + Base64.encode("\(user):\(password)".utf8) }

  /// Whether a text can stand behind `Bearer` in a header.
  static func isToken(_ text: String) -> Bool { !text.isEmpty && text.utf8.allSatisfy { $0 > 32 && $0 < 127 } }

  /// Reads a secret of type `kubernetes.io/dockerconfigjson` or `kubernetes.io/dockercfg`; what isn't one has none.
  public static func read(_ secret: Value) -> [RegistryCredential] {
    func document(_ key: String) -> Value? {
      secret["data"][key].string.flatMap { Base64.decode($0) }.flatMap { try? Value(json: $0) }
    }
    let current: Value? = document(".dockerconfigjson").map { field("auths", of: $0) }
    return read(entries: current ?? document(".dockercfg") ?? .null)
  }

  /// Reads Docker's `config.json` in a directory, or else its older `.dockercfg`. Blocks.
  static func read(directory: String) -> [RegistryCredential] {
    let current: Value? = (try? Disk.readJSON(directory + "/config.json")).map { field("auths", of: $0) }
    return read(entries: current ?? (try? Disk.readJSON(directory + "/.dockercfg")) ?? .null)
  }

  /// Go's decoder, for which these files are written, ignores the case of a field's name.
  private static func field(_ name: String, of object: Value) -> Value {
    object.members.filter { $0.key.lowercased() == name }.last?.value ?? .null
  }

  /// Reads a mapping from registries to credentials. As in kubelet, `auth` wins over `username` and `password`.
  static func read(entries: Value) -> [RegistryCredential] {
    entries.members.compactMap { member in
      func text(_ name: String) -> String? { field(name, of: member.value).string }
      var credential = text("auth").flatMap { RegistryCredential(place: place(member.key), encoded: $0) }
      if credential == nil, let user: String = text("username"), !user.isEmpty || text("password") != nil {
        credential = RegistryCredential(place: place(member.key), user: user, password: text("password") ?? "")
      }
      if let token = text("identitytoken"), !token.isEmpty {
        credential = credential ?? RegistryCredential(place: place(member.key), user: "", password: "")
        credential?.identityToken = token
      }
      return credential
    }
  }

  /// Docker Hub goes by a URL of its first days.
  static func place(_ key: String) -> String {
    var text = Substring(key)
    for scheme in ["https://", "http://"] where text.hasPrefix(scheme) { text = text.dropFirst(scheme.count) }
    for version in ["/v1/", "/v2/", "/v1", "/v2"] where text.hasSuffix(version) {
      text = text.dropLast(version.count)
    }
    let path: Substring = text.drop { $0 != "/" }
    return RegistryEndpoint.canonical(String(text)) + (path == "/" ? "" : String(path))
  }

  /// Those for a repository, the one that speaks of the narrowest part first.
  static func all(in credentials: [RegistryCredential], for repository: String) -> [RegistryCredential] {
    var seen: Set<RegistryCredential> = []
    return credentials.enumerated()
      .filter { matches($0.element.place, repository) && seen.insert($0.element).inserted }
      .sorted { ($1.element.place.utf8.count, $0.offset) < ($0.element.place.utf8.count, $1.offset) }
      .map(\.element)
  }

  /// A `*` stands for what a part of the host's name has between two dots, or for a piece of it. A path matches all
  /// that begin with its text, so `/team` covers `/team-a` and `/team/` doesn't. It may follow the API's version.
  ///
  /// Source: Kubernetes, "Images", interpretation of config.json.
  static func matches(_ place: String, _ repository: String) -> Bool {
    func split(_ text: String) -> (host: [Substring], path: Substring) {
      let slash = text.firstIndex(of: "/") ?? text.endIndex
      return (text[..<slash].split(separator: ".", omittingEmptySubsequences: false), text[slash...])
    }
    let (own, wanted) = (split(place), split(repository))
    func covers(_ host: [Substring]) -> Bool {
      // The brackets of an IPv6 address are no pattern.
      if place.hasPrefix("[") { return own.host == host }
      return own.host.count == host.count && zip(own.host, host).allSatisfy { fnmatch(String($0), String($1), 0) == 0 }
    }
    // A place is in lower case, and has one name for all of Docker Hub's. An image's name needn't be so.
    guard covers(wanted.host) || covers(split(RegistryEndpoint.canonical(repository)).host) else { return false }
    let isVersioned: Bool = own.path.hasPrefix("/v1/") || own.path.hasPrefix("/v2/")
    let path: String = String(wanted.path) + "/"
    return path.hasPrefix(String(own.path)) || isVersioned && path.hasPrefix(String(own.path.dropFirst(3)))
  }
}

extension RegistryCredential {
  /// - Parameter encoded: `USER:PASSWORD` in base64, with or without padding.
  init?(place: String, encoded: String) {
    guard let pair: [UInt8] = ["", "=", "=="].compactMap({ Base64.decode(encoded + $0) }).first,
      let colon: Int = pair.firstIndex(of: UInt8(ascii: ":"))
    else { return nil }
    self.init(
      place: place, user: String(decoding: pair[..<colon], as: UTF8.self),
      password: String(decoding: pair[(colon + 1)...], as: UTF8.self))
  }
}
