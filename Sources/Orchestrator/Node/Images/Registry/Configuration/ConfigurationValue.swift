import KubeAPI
import Primitives
import TextFiles

/// A value of a configuration file with the keys that lead to it, so that an error can say where it is.
///
/// Errors end up in Events, which people other than the node's operator can read. So errors never quote a value, which
/// may be a password.
struct ConfigurationValue {
  enum Limits {
    static let fileBytes = 1 << 20
    /// The maximum nesting of lists and mappings. The supported formats need five levels.
    static let depth = 16
  }

  let value: Value
  /// `mirrors."example.com".endpoint`; empty for the whole file.
  var place = ""
  /// The directory of the file, against which relative paths in the file are resolved.
  let directory: String

  /// Reads a file as text with LF line ends, and puts its path before any error.
  ///
  /// - Returns: nil where there is no such file.
  static func read<Content>(
    _ path: String, _ parse: (_ text: String, _ directory: String) throws -> Content
  ) throws -> Content? {
    do {
      let text = try TextFile.read(path, limit: Limits.fileBytes)
      return try parse(text, String(path[..<(path.lastIndex(of: "/") ?? path.endIndex)]))
    } catch let error as TextFile.Failure {
      if error.isMissing { return nil }
      throw ImageError(.configuration, "\(path): \(error.reason)").caused(by: error)
    } catch {
      throw ImageError(.configuration, "\(path): \(error)").caused(by: error)
    }
  }

  func fault(_ problem: String) -> ImageError {
    ImageError(.configuration, "\(place.isEmpty ? "the file" : place) \(problem)")
  }

  subscript(key: String) -> ConfigurationValue {
    let name = key.allSatisfy { $0.isLetter || $0 == "_" } ? key : key.debugDescription
    return ConfigurationValue(value: value[key], place: place.isEmpty ? name : "\(place).\(name)", directory: directory)
  }

  /// The members of a mapping, in their order; empty if the value is absent.
  func entries() throws -> [(key: String, value: ConfigurationValue)] {
    guard value.isNull || value.object != nil else { throw fault("must be a mapping of keys to values") }
    return value.members.map { ($0.key, self[$0.key]) }
  }

  /// Rejects all other keys, because a misspelled key could send pulls to the wrong server.
  func allow(_ keys: [String]) throws {
    for (key, _) in try entries() where !keys.contains(key) {
      throw fault("has the unknown key \(TextFile.quotedKey(key)); valid keys are \(keys.joined(separator: ", "))")
    }
  }

  /// The elements of a list. A single value is a list of one.
  var elements: [ConfigurationValue] {
    guard let array = value.array else { return value.isNull ? [] : [self] }
    return array.enumerated().map { ConfigurationValue(value: $1, place: "\(place)[\($0)]", directory: directory) }
  }

  /// The value as a string; nil if it is absent or empty.
  func text() throws -> String? {
    guard value.isNull || value.string != nil else { throw fault("must be a string") }
    return value.string.flatMap { $0.isEmpty ? nil : $0 }
  }

  func path() throws -> String? { try text().map { $0.hasPrefix("/") ? $0 : "\(directory)/\($0)" } }

  /// The value as a Boolean; false if it is absent.
  func flag() throws -> Bool {
    if let flag = value.bool { return flag }
    switch value.isNull ? "false" : value.string?.lowercased() {
    case "true", "yes", "on": return true
    case "false", "no", "off": return false
    default: throw fault("must be true or false")
    }
  }

  /// - Parameter text: the URL to parse, which is either this value or one of its keys.
  func endpoint(_ text: String?) throws -> RegistryEndpoint {
    guard let endpoint = text.flatMap({ RegistryEndpoint($0) }) else {
      throw fault("must be an http or https URL such as https://registry.example.com:5000, without a password in it")
    }
    return endpoint
  }
}
