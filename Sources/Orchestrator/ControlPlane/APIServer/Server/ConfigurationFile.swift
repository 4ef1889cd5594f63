import KubeAPI
import KubeYAML
import Primitives
import TextFiles

/// Why a file of settings can't be used.
struct ConfigurationError: MessageError, CustomStringConvertible {
  let description: String
  var cause: (any Error)?
  init(_ description: String) { self.description = description }
}

/// A part of a file of settings, with its path in that file for messages: `rules[2].verbs`.
struct ConfigurationField {
  enum Limits {
    static let fileBytes = 1 << 20
  }

  let value: Value
  let path: String

  /// The file's text in UTF-8.
  static func bytes(ofFile path: String) throws(ConfigurationError) -> [UInt8] {
    do throws(TextFile.Failure) { return Array(try TextFile.read(path, limit: Limits.fileBytes).utf8) } catch {
      throw ConfigurationError(error.reason)
    }
  }

  /// The one document of a file, which must be of this kind.
  static func root(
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

  subscript(name: String) -> ConfigurationField {
    ConfigurationField(value: value[name], path: path.isEmpty ? name : "\(path).\(name)")
  }

  func error(_ problem: String) -> ConfigurationError {
    ConfigurationError(path.isEmpty ? problem : "\(path): \(problem)")
  }

  /// Refuses any field not in `names`: a misspelt field would silently change the meaning of the file.
  func allow(_ names: String...) throws(ConfigurationError) {
    guard value.isNull || value.object != nil else { throw error("must be a mapping") }
    if let other = value.members.first(where: { !names.contains($0.key) }) {
      throw error("unknown field \(TextFile.quotedKey(other.key))")
    }
  }

  /// Empty where the field is absent.
  func items() throws(ConfigurationError) -> [ConfigurationField] {
    guard value.isNull || value.array != nil else { throw error("must be a list") }
    return value.elements.enumerated().map { ConfigurationField(value: $1, path: "\(path)[\($0)]") }
  }

  /// Empty where the field is absent.
  func text() throws(ConfigurationError) -> String {
    guard value.isNull || value.string != nil else { throw error("must be a string") }
    return value.string ?? ""
  }

  func texts() throws(ConfigurationError) -> [String] {
    var texts: [String] = []
    for item in try items() { texts.append(try item.text()) }
    return texts
  }

  /// Nil where the field is absent.
  func flag() throws(ConfigurationError) -> Bool? {
    guard value.isNull || value.bool != nil else { throw error("must be true or false") }
    return value.bool
  }
}
