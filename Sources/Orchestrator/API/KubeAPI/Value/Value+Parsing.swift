/// Why bytes are not JSON.
public struct JSONError: Error, Equatable, Sendable, CustomStringConvertible {
  /// What is wrong, in the words that a Go client knows.
  public let message: String
  /// The byte at which it was found.
  public let offset: Int

  public var description: String { message }
}

extension Value {
  /// What parsing found besides the value.
  public struct Parsed: Sendable {
    public let value: Value
    /// The paths of keys that came more than once in their object, as strict field validation
    /// reports them (`spec.containers[0].image`), at most `Limits.strictErrors`. The last value won.
    public let duplicates: [String]

    public init(value: Value, duplicates: [String]) {
      self.value = value
      self.duplicates = duplicates
    }
  }

  /// Parses one JSON text, with nothing but white space around it.
  ///
  /// Takes O(n) time. Fails on malformed or truncated text, on text that isn't UTF-8 and on nesting
  /// deeper than `Limits.nestingDepth`.
  public init(json bytes: UnsafeRawBufferPointer) throws(JSONError) {
    var parser = JSONParser(bytes)
    self = try parser.parse()
  }

  public init(json bytes: [UInt8]) throws(JSONError) {
    self = try Value.parse(bytes).value
  }

  public init(json text: String) throws(JSONError) {
    self = try Value.parse(Array(text.utf8)).value
  }

  /// Where the objects lie in an API server's answer. The raw value is how deep: how many objects and arrays are open
  /// in one, itself included.
  public enum ObjectPlace: Int, Sendable {
    /// The answer is an object.
    case whole = 1
    /// It is one line of a watch.
    case watchEvent = 2
    /// It is a list.
    case list = 3
  }

  /// Parses an API server's answer for a component, to which it is all one who set which fields.
  ///
  /// The objects' `metadata.managedFields` are left out: a pod has about as many values in them as in the rest. An
  /// update without them changes nothing about them.
  public init(
    json bytes: UnsafeRawBufferPointer, withoutManagers place: ObjectPlace, cache: SubtreeCache? = nil
  ) throws(JSONError) {
    if let cache {
      self = try cache.parse(bytes, withoutManagers: place)
    } else {
      var parser = JSONParser(bytes, managedDepth: place.rawValue)
      self = try parser.parse()
    }
  }

  /// Parses as `init(json:)` and reports duplicate keys.
  public static func parse(_ bytes: [UInt8]) throws(JSONError) -> Parsed {
    let result = bytes.withUnsafeBytes { bytes in
      Result { () throws(JSONError) in try parse(bytes) }
    }
    return try result.get()
  }

  public static func parse(_ bytes: UnsafeRawBufferPointer) throws(JSONError) -> Parsed {
    var parser = JSONParser(bytes)
    let value = try parser.parse()
    guard parser.sawDuplicate else { return Parsed(value: value, duplicates: []) }
    // Rare: only now is it worth keeping the path.
    var second = JSONParser(bytes, tracksPath: true)
    _ = try second.parse()
    return Parsed(value: value, duplicates: second.duplicates)
  }
}
