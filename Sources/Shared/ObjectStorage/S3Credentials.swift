import Foundation
import Primitives
import TextFiles

/// An access key, from a file or the environment. No metadata service is asked, and no error quotes a value.
public struct S3Credentials: Sendable, Equatable {
  let accessKey: String
  let secretKey: String
  let sessionToken: String?

  private static let mostFileBytes: Int = 1 << 20

  private enum Field: String {
    case accessKey = "AWS_ACCESS_KEY_ID"
    case secretKey = "AWS_SECRET_ACCESS_KEY"
    case sessionToken = "AWS_SESSION_TOKEN"

    /// Recognizes the field names that AWS, k3s, MinIO, rclone and s3cmd use, ignoring case and separators.
    init?(named name: some StringProtocol) {
      let plain: String = name.lowercased().filter { $0.isLetter || $0.isNumber }
      switch plain.trimmingPrefix("export").trimmingPrefix("aws").trimmingPrefix("etcds3") {
      case "accesskeyid", "accesskey": self = .accessKey
      case "secretaccesskey", "secretkey": self = .secretKey
      case "sessiontoken": self = .sessionToken
      default: return nil
      }
    }
  }

  private typealias Entry = (field: Field?, value: String)

  /// - Parameter file: takes precedence over the environment.
  public init(file: String?, environment: [String: String]) throws {
    let variables: [String: String] = environment.filter { !$0.value.isEmpty }
    if file == nil, variables[Field.accessKey.rawValue] ?? variables[Field.secretKey.rawValue] != nil {
      try self.init(variables.map { (Field(rawValue: $0.key), $0.value) }, origin: "the environment")
      return
    }
    guard let path = file ?? variables["AWS_SHARED_CREDENTIALS_FILE"] else {
      throw StartFailure(
        "there are no credentials for S3: give --etcd-s3-credentials-file, or set AWS_ACCESS_KEY_ID and "
          + "AWS_SECRET_ACCESS_KEY (for the service: in /etc/default/martlet)")
    }
    let text: String = try TextFile.read(path, limit: Self.mostFileBytes, invalidBytes: .replace)
    try self.init(Self.entries(in: text, of: path, profile: variables["AWS_PROFILE"]), origin: path)
  }

  private init(_ entries: [Entry], origin: String) throws {
    var values: [Field: String] = [:]
    for case (let field?, let text) in entries {
      let value: String = text.trimmingCharacters(in: .whitespacesAndNewlines)
      if value.isEmpty { continue }
      guard field == .secretKey || value.utf8.allSatisfy({ $0 > 32 && $0 < 127 }) else {
        throw StartFailure("\(field.rawValue) in \(origin) has a space or a character that is not ASCII")
      }
      guard values.updateValue(value, forKey: field) ?? value == value else {
        throw StartFailure("\(origin) has two values for \(field.rawValue); keep one")
      }
    }
    guard let accessKey = values[.accessKey], let secretKey = values[.secretKey] else {
      let missing: Field = values[.accessKey] == nil ? .accessKey : .secretKey
      throw StartFailure("\(origin) lacks \(missing.rawValue)=VALUE")
    }
    (self.accessKey, self.secretKey, sessionToken) = (accessKey, secretKey, values[.sessionToken])
  }

  private static func entries(in text: String, of path: String, profile: String?) throws -> [Entry] {
    if let json = (try? JSONSerialization.jsonObject(with: Data(text.utf8))) as? [String: Any] {
      let object: [String: Any] = (json["Credentials"] ?? json["AccessKey"]) as? [String: Any] ?? json
      return object.map { (Field(named: $0.key), $0.value as? String ?? "") }
    }
    let lines: [String] = text.split(whereSeparator: \.isNewline).map { $0.trimmingCharacters(in: .whitespaces) }
      .filter { !$0.hasPrefix("#") }
    guard !lines.contains(where: { $0.hasPrefix("{") }) else { throw StartFailure("\(path) is not valid JSON") }
    // The CSV file that the AWS console exports, possibly re-saved by a spreadsheet.
    let rows: [[Substring]] = lines.map { $0.split(omittingEmptySubsequences: false) { ",;\t".contains($0) } }
    if let head = rows.firstIndex(where: { $0.count { Field(named: $0) != nil } >= 2 }) {
      return rows[(head + 1)...].flatMap { zip(rows[head], $0).map { (Field(named: $0), unquoted($1)) } }
    }
    var profiles: [String: [Entry]] = [:]
    var section: String = profile ?? "default"
    for line in lines where !line.hasPrefix(";") {
      if line.hasPrefix("[") {
        section = unquoted(line.dropFirst().prefix { $0 != "]" }.trimmingPrefix("profile "))
      } else if let mark = line.firstIndex(where: { "=:".contains($0) }), let field = Field(named: line[..<mark]) {
        profiles[section, default: []].append((field, unquoted(line[mark...].dropFirst())))
      }
    }
    if profile == nil, profiles.count <= 1 { return profiles.first?.value ?? [] }
    guard let entries = profiles[profile ?? "default"] else {
      throw StartFailure("\(path) has no keys for the profile [\(profile ?? "default")]; choose one with AWS_PROFILE")
    }
    return entries
  }

  /// A value without its quotes, and without a comment behind it.
  private static func unquoted(_ text: Substring) -> String {
    let value: Substring = text.drop(while: \.isWhitespace)
    if let quote = value.first, "\"'".contains(quote) { return String(value.dropFirst().prefix { $0 != quote }) }
    return value[..<(value.firstRange(of: /\s[#;]/)?.lowerBound ?? value.endIndex)].trimmingCharacters(in: .whitespaces)
  }
}
