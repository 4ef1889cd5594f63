import KubeAPI
import Primitives

/// Turns the store's values into objects outside of a server, as `EncryptedStore` does inside one.
public struct StoredValueReader: Sendable {
  /// They are tried in order. The last one reads what is not encrypted.
  private let configurations: [EncryptionConfiguration]

  /// - Parameter files: the contents of encryption configurations, each with a name for errors.
  public init(configurations files: [(name: String, bytes: [UInt8])]) throws {
    configurations =
      try files.map { file in
        do { return try EncryptionConfiguration(file: file.bytes) } catch {
          throw StartFailure(file.name, cause: error)
        }
      } + [EncryptionConfiguration()]
  }

  /// - Throws: `StartFailure` for a value that no key opens, or that is no object.
  public func object(_ stored: [UInt8], at key: String) throws -> Value {
    let path: [UInt8] = Array(key.utf8)
    var reasons: [String] = []
    for configuration in configurations {
      switch configuration.read(stored, at: path) {
      case .undecryptable(let why): reasons.append(why)
      case .value(let value, _):
        do {
          return try Value(json: ForeignRecord.isOne(value) ? ForeignRecord.json(of: value, at: path) : value)
        } catch {
          reasons.append("\(error)")
        }
      }
    }
    throw StartFailure("cannot read \(key): \(reasons[0])")
  }

  /// The value for an object that the state lacks, encrypted as the last of the given configurations says.
  public func value(ofNew object: Value, at key: String) throws -> [UInt8] {
    try (configurations.dropLast().last ?? EncryptionConfiguration()).encrypt(object.json, at: Array(key.utf8))
  }

  /// The value for an object that takes the place of `former`, encrypted if that was.
  ///
  /// The last configuration that opens `former` is used, so the caller lists the state's own after any other.
  public func value(of object: Value, replacing former: [UInt8], at key: String) throws -> [UInt8] {
    let path: [UInt8] = Array(key.utf8)
    for configuration in configurations.reversed() {
      if case .value = configuration.read(former, at: path) { return try configuration.encrypt(object.json, at: path) }
    }
    throw StartFailure("cannot read \(key)")
  }
}
