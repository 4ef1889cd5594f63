import Crypto
import Foundation
import HTTPServer
import KubeAPI
import Prometheus
import Synchronization
import TLSTrust

/// Who makes a request.
public struct UserInfo: Sendable, Equatable {
  public var name: String
  public var uid: String
  public var groups: [String]
  /// What else is known of it: the pod that a token belongs to.
  public var extra: [String: [String]]

  public init(
    name: String, uid: String = "", groups: [String] = [], extra: [String: [String]] = [:]
  ) {
    self.name = name
    self.uid = uid
    self.groups = groups
    self.extra = extra
  }

  /// Who showed nothing.
  public static let anonymous = UserInfo(
    name: "system:anonymous", groups: ["system:unauthenticated"])

  public var isAnonymous: Bool { groups.contains("system:unauthenticated") }

  /// With the group of all who are authenticated, which a provider or a webhook may have named already.
  package var authenticated: UserInfo {
    if isAnonymous || name == Self.anonymous.name || groups.contains("system:authenticated") { return self }
    return UserInfo(name: name, uid: uid, groups: groups + ["system:authenticated"], extra: extra)
  }
}

/// Finds out who makes a request: by client certificate, else by bearer token.
///
/// The listener checks for each request that the certificate's chain is still valid. The subject's common name is
/// the user, and its organizations are the groups. Tokens are kept and looked up by their SHA-256, so that
/// neither memory dumps nor timing tell them.
package final class Authenticator: Sendable {
  enum Limits {
    /// Certificates whose subject is remembered: each of 5,000 nodes has its own, and more while they are renewed.
    static let rememberedCertificates = 16_384
  }

  /// Finds the user of a token that isn't in a list: a service account's.
  package typealias Lookup = @Sendable (String) async -> UserInfo?

  private let tokens: [SHA256.Digest: UserInfo]
  private let lookUp: Lookup
  /// Who shows nothing; nil where nobody may.
  private let anonymous: UserInfo?
  /// The ``Administrator``'s current generation, which is that of the administrator's token.
  private let generation: Int64
  private let certificates: Mutex<KnownCertificates> = Mutex(KnownCertificates())
  /// The API's audiences.
  private let audiences: @Sendable () -> [String]
  private let now: @Sendable () -> Timestamp
  /// Asked last, so the cluster's own tokens never wait for it.
  package let external: Replaceable<ExternalAuthenticator> = Replaceable()
  /// The only paths that may be requested without credentials; nil for all.
  package let anonymousPaths: Replaceable<Set<String>> = Replaceable()

  package init(
    tokens: [String: UserInfo], allowsAnonymous: Bool = true, audiences: @escaping @Sendable () -> [String] = { [] },
    now: @escaping @Sendable () -> Timestamp = ServerEnvironment().now, lookUp: @escaping Lookup = { _ in nil }
  ) {
    (self.audiences, self.now) = (audiences, now)
    anonymous = allowsAnonymous ? .anonymous : nil
    self.lookUp = lookUp
    var digests: [SHA256.Digest: UserInfo] = [:]
    for (token, user) in tokens { digests[Self.digest(token)] = user }
    self.tokens = digests
    generation = tokens.values.compactMap(Administrator.generation).max() ?? 0
  }

  /// Whether a user is the administrator, with credentials that have been replaced. A later generation is accepted:
  /// another machine may be ahead of this one.
  package func isRevoked(_ user: UserInfo) -> Bool {
    generation > 0 && Administrator.generation(of: user).map { $0 < generation } == true
  }

  private static func digest(_ token: String) -> SHA256.Digest {
    var (token, hash): (String, SHA256) = (token, SHA256())
    token.withUTF8 { hash.update(bufferPointer: UnsafeRawBufferPointer($0)) }
    return hash.finalize()
  }

  /// - Returns: nil where the request shows a token that is not known, or nothing where it must.
  func authenticate(_ request: HTTPRequest) async -> UserInfo? {
    if let sender = WebSender.current { return sender.user }
    if let certificate = request.connection.clientCertificate,
      let user = user(of: certificate)
    {
      return isRevoked(user) ? nil : user
    }
    guard let header = request.fields["Authorization"] else { return anonymous(for: request) }
    let parts = header.split(separator: " ", maxSplits: 1, omittingEmptySubsequences: true)
    guard parts.count == 2, parts[0].lowercased() == "bearer" else { return anonymous(for: request) }
    // Trimming goes through NSString, which costs more than the lookup.
    let isBare: Bool = parts[1].first?.isWhitespace == false && parts[1].last?.isWhitespace == false
    return await user(ofToken: isBare ? String(parts[1]) : parts[1].trimmingCharacters(in: .whitespaces))
  }

  private func anonymous(for request: HTTPRequest) -> UserInfo? {
    // A certificate that fails gets 401, on which clients fetch new credentials. One without a name counts as absent.
    if request.connection.hasEndedCertificate { return nil }
    if let shown = request.connection.clientCertificate, ParsedCertificate(der: shown)?.subject?.commonName != "" {
      return nil
    }
    return anonymousPaths.current?.contains(request.target.path) == false ? nil : anonymous
  }

  /// The user of a bearer token; nil where nobody knows it.
  package func user(ofToken token: String, asksOthers: Bool = true) async -> UserInfo? {
    var user = tokens[Self.digest(token)]
    if user == nil { user = await lookUp(token) }
    user?.groups.append("system:authenticated")
    guard user == nil, asksOthers, case .accepted(let found, _) = await askOthers(token, for: audiences()) else {
      return user
    }
    return found
  }

  /// What OpenID providers and the token webhook say.
  func askOthers(_ token: String, for wanted: [String]) async -> ExternalAuthenticator.Verdict {
    await external.current?.judge(token, for: wanted, own: audiences(), now: now()) ?? .refused(reasons: [])
  }

  private func user(of certificate: [UInt8]) -> UserInfo? {
    let key = Data(certificate)
    if let user = certificates.withLock({ $0.use(key) }) { return user }
    guard let parsed = ParsedCertificate(der: certificate), var user = Self.subject(of: parsed) else {
      return nil
    }
    user.groups.append("system:authenticated")
    WorkerRevocations.noteStart(of: parsed, der: certificate, in: &user)
    certificates.withLock { $0.add(key, of: user, expiry: Date(timeIntervalSince1970: TimeInterval(parsed.expiry))) }
    return user
  }

  func addMetrics(to page: inout PrometheusText) { certificates.withLock { $0.addMetrics(to: &page) } }

  /// The user and the groups that a certificate's subject names; nil where it names no user.
  static func subject(of certificate: [UInt8]) -> UserInfo? {
    ParsedCertificate(der: certificate).flatMap { subject(of: $0) }
  }

  private static func subject(of parsed: ParsedCertificate) -> UserInfo? {
    guard let subject = parsed.subject, !subject.commonName.isEmpty, let uid = subject.userID else { return nil }
    return UserInfo(name: subject.commonName, uid: uid, groups: subject.organizations)
  }

  /// Reads lines of `token,user,uid,"group1,group2"`; empty lines and lines that begin with `#` count
  /// for nothing. Source: Kubernetes, "Static token file".
  package static func readTokenFile(_ text: String, path: String) throws -> [String: UserInfo] {
    var tokens: [String: UserInfo] = [:]
    for (index, line) in text.split(separator: "\n", omittingEmptySubsequences: false).enumerated()
    {
      let line = line.trimmingCharacters(in: .whitespaces)
      if line.isEmpty || line.hasPrefix("#") { continue }
      let columns = csvColumns(line)
      // A spreadsheet's empty row, or its header: the word "token" must not become a token.
      if columns.allSatisfy(\.isEmpty) { continue }
      if tokens.isEmpty, let column = tokenColumn(inHeader: columns) {
        guard column == 0, !["uid", "id", "groups"].contains(columns[1].lowercased()) else {
          throw PKIError("\(path), line \(index + 1): the columns must be in the order token,user,uid,groups")
        }
        continue
      }
      guard line.count(where: { $0 == "\"" }) % 2 == 0 else {
        throw PKIError("\(path), line \(index + 1): a quotation mark is not closed")
      }
      guard columns.count >= 3, !columns[0].isEmpty, !columns[1].isEmpty else {
        throw PKIError(
          "\(path), line \(index + 1): expected token,user,uid and optionally \"group1,group2\""
        )
      }
      let groups = columns.count > 3 ? columns[3].split(separator: ",").map(String.init) : []
      tokens[columns[0]] = UserInfo(name: columns[1], uid: columns[2], groups: groups)
    }
    return tokens
  }

  /// The position of the tokens, if a line is a header: it names them, and at least one other column.
  private static func tokenColumn(inHeader columns: [String]) -> Int? {
    let names: [String] = columns.map { $0.lowercased().filter { !" _-".contains($0) } }
    let others: Set<String> = ["user", "username", "name", "uid", "userid", "useruid", "id", "group", "groups"]
    guard let column = names.firstIndex(where: ["token", "tokens", "bearertoken", "password"].contains) else {
      return nil
    }
    // A user may be called "token". A real token is no column's name, though.
    let isHeader: Bool = names.count >= 3 && others.contains(names[column == 0 ? 2 : 0])
    return isHeader ? column : nil
  }

  private static func csvColumns(_ line: String) -> [String] {
    var columns: [String] = [""]
    var isQuoted = false
    for character in line {
      switch character {
      case "\"": isQuoted.toggle()
      case "," where !isQuoted: columns.append("")
      default: columns[columns.count - 1].append(character)
      }
    }
    return columns.map { $0.trimmingCharacters(in: .whitespaces) }
  }
}
