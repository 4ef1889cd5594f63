import HTTP1Client
import KubeAPI
import KubeYAML
import Primitives
import TextFiles

/// Why a file of settings can't be used.
package struct ConfigurationError: MessageError, CustomStringConvertible {
  package let description: String
  package var cause: (any Error)?
  package init(_ description: String) { self.description = description }
}

/// A part of a file of settings, with its path in that file for messages: `rules[2].verbs`.
package struct ConfigurationField {
  package enum Limits {
    package static let fileBytes = 1 << 20
  }

  package let value: Value
  package let path: String

  package init(value: Value, path: String) {
    self.value = value
    self.path = path
  }

  /// The file's text in UTF-8.
  package static func bytes(ofFile path: String) throws(ConfigurationError) -> [UInt8] {
    do throws(TextFile.Failure) { return Array(try TextFile.read(path, limit: Limits.fileBytes).utf8) } catch {
      throw ConfigurationError(error.reason)
    }
  }

  /// The one document of a file, which must be of this kind.
  package static func root(
    of bytes: [UInt8], kind: String, apiVersion: String
  ) throws(ConfigurationError) -> ConfigurationField {
    let value: Value
    do throws(YAML.FileFailure) { value = try YAML.document(in: bytes) } catch {
      throw ConfigurationError(cause: error)
    }
    guard !value.isNull else { throw ConfigurationError("it is empty") }
    guard value["kind"].string == kind, value["apiVersion"].string == apiVersion else {
      throw ConfigurationError("it must say `apiVersion: \(apiVersion)` and `kind: \(kind)`")
    }
    return ConfigurationField(value: value, path: "")
  }

  package subscript(name: String) -> ConfigurationField {
    ConfigurationField(value: value[name], path: path.isEmpty ? name : "\(path).\(name)")
  }

  package func error(_ problem: String) -> ConfigurationError {
    ConfigurationError(path.isEmpty ? problem : "\(path): \(problem)")
  }

  /// Refuses any field not in `names`: a misspelt field would silently change the meaning of the file.
  package func allow(_ names: String...) throws(ConfigurationError) {
    guard value.isNull || value.object != nil else { throw error("must be a mapping") }
    if let other = value.members.first(where: { !names.contains($0.key) }) {
      throw error("unknown field \(TextFile.quotedKey(other.key))")
    }
  }

  /// Empty where the field is absent.
  package func items() throws(ConfigurationError) -> [ConfigurationField] {
    guard value.isNull || value.array != nil else { throw error("must be a list") }
    return value.elements.enumerated().map { ConfigurationField(value: $1, path: "\(path)[\($0)]") }
  }

  /// Empty where the field is absent.
  package func text() throws(ConfigurationError) -> String {
    guard value.isNull || value.string != nil else { throw error("must be a string") }
    return value.string ?? ""
  }

  func texts() throws(ConfigurationError) -> [String] {
    var texts: [String] = []
    for item in try items() { texts.append(try item.text()) }
    return texts
  }

  /// Nil where the field is absent.
  package func flag() throws(ConfigurationError) -> Bool? {
    guard value.isNull || value.bool != nil else { throw error("must be true or false") }
    return value.bool
  }
}

extension ConfigurationField {
  package func requiredText() throws -> String {
    if try text().isEmpty { throw error("is required") }
    return try text()
  }

  /// - Parameter usual: nil where the field is required.
  package func choice(_ choices: [String], or usual: String? = nil) throws -> String {
    guard let chosen = try text().isEmpty ? usual : text(), choices.contains(chosen) else {
      throw error("must be " + choices.joined(separator: " or "))
    }
    return chosen
  }

  package func duration(or usual: Duration) throws -> Duration {
    guard let duration = value.isNull ? usual : GoDuration.parse(try text()) else {
      throw error("must be a duration such as 30s")
    }
    return duration
  }

  package func httpsURL() throws -> HTTPTarget {
    guard let url = HTTPTarget(try text()), url.isSecure, try !text().contains(where: { "?#".contains($0) }) else {
      throw error("must be an https URL without a user, a query or a fragment")
    }
    return url
  }

  package func items(atMost limit: Int) throws -> [ConfigurationField] {
    guard value.elements.count <= limit else { throw error("may have at most \(limit) entries") }
    return try items()
  }
}
