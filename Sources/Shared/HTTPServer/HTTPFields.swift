/// The header fields of a request or a response, in the order in which they came.
///
/// Names are compared without regard to case (RFC 9110, section 5.1). Look-ups are linear: a request
/// of a Kubernetes client carries about ten fields.
public struct HTTPFields: Sendable, Equatable, ExpressibleByDictionaryLiteral {
  public struct Field: Sendable, Equatable {
    public var name: String
    public var value: String
    public init(name: String, value: String) {
      self.name = name
      self.value = value
    }
  }

  /// What a message says of its connection, in lower case: nothing of it is for who is behind a proxy (RFC 9110,
  /// section 7.6.1).
  public static let connectionNames: Set<String> = [
    "connection", "content-length", "keep-alive", "proxy-authenticate", "proxy-authorization",
    "proxy-connection", "te", "trailer", "transfer-encoding", "upgrade",
  ]

  public private(set) var fields: [Field]

  public init() { fields = [] }

  public init(_ fields: [Field]) { self.fields = fields }

  public init(dictionaryLiteral elements: (String, String)...) {
    fields = elements.map { Field(name: $0.0, value: $0.1) }
  }

  public mutating func append(_ name: String, _ value: String) {
    fields.append(Field(name: name, value: value))
  }

  /// Every value of the field, in order.
  public func values(of name: String) -> [String] {
    fields.filter { $0.name.isEqual(ignoringCaseTo: name) }.map(\.value)
  }

  /// The elements of a field whose value is a list, from all its lines (RFC 9110, section 5.6.1).
  ///
  /// Commas in quotes part elements, too: no list that is read here has any.
  public func elements(of name: String) -> [String] {
    func isBlank(_ byte: UInt8) -> Bool { byte == UInt8(ascii: " ") || byte == UInt8(ascii: "\t") }
    var elements: [String] = []
    for field in fields where field.name.isEqual(ignoringCaseTo: name) {
      let value = field.value
      if !value.isEmpty, !value.utf8.contains(where: { isBlank($0) || $0 == UInt8(ascii: ",") }) {
        elements.append(value)
        continue
      }
      for part in value.utf8.split(separator: UInt8(ascii: ",")) {
        let rest = part.drop(while: isBlank)
        guard let last = rest.lastIndex(where: { !isBlank($0) }) else { continue }
        elements.append(String(Substring(rest[...last])))
      }
    }
    return elements
  }

  public func contains(_ name: String) -> Bool {
    fields.contains { $0.name.isEqual(ignoringCaseTo: name) }
  }

  /// The first value of the field. Setting replaces all values; setting nil removes them.
  public subscript(name: String) -> String? {
    get { fields.first { $0.name.isEqual(ignoringCaseTo: name) }?.value }
    set {
      fields.removeAll { $0.name.isEqual(ignoringCaseTo: name) }
      if let newValue { append(name, newValue) }
    }
  }
}

extension String {
  /// Equality over ASCII letters of either case; other bytes must match exactly.
  @inline(__always)
  func isEqual(ignoringCaseTo other: String) -> Bool { utf8.count == other.utf8.count && matchesLetters(of: other) }

  private func matchesLetters(of other: String) -> Bool {
    var (one, other): (String, String) = (self, other)
    return one.withUTF8 { one in
      other.withUTF8 { other in
        one.elementsEqual(other) { $0 == $1 || $0 | 0x20 == $1 | 0x20 && (0x61...0x7A).contains($0 | 0x20) }
      }
    }
  }
}
