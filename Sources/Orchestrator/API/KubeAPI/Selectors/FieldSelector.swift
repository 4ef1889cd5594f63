/// A condition on fields of an object: `metadata.name=web,status.phase!=Running`.
///
/// Only fields that a resource declares may be named; metadata.name and metadata.namespace always.
public struct FieldSelector: Sendable, Equatable {
  public struct Requirement: Sendable, Equatable {
    public let field: String
    public let value: String
    public let isEqual: Bool
  }

  public let requirements: [Requirement]

  public static let everything = FieldSelector(requirements: [])

  private init(requirements: [Requirement]) {
    self.requirements = requirements
  }

  /// Reads `a=b`, `a==b` and `a!=b` joined by commas; `\,`, `\=` and `\\` stand for themselves.
  public init(_ text: String) throws(SelectorError) {
    var requirements: [Requirement] = []
    for term in FieldSelector.terms(of: text) where !term.isEmpty {
      guard let requirement = FieldSelector.requirement(term) else {
        throw SelectorError(message: "invalid selector: '\(text)'; can't understand '\(term)'")
      }
      requirements.append(requirement)
    }
    self.requirements = requirements
  }

  /// The text of a selector for objects whose field has exactly this value, whatever the value contains.
  public static func text(_ field: String, is value: String) -> String { "\(field)=\(escaped(value))" }

  /// The text of a selector for the object of this name.
  public static func text(name: String) -> String { text("metadata.name", is: name) }

  private static func escaped(_ value: String) -> String {
    value.unicodeScalars.reduce(into: "") { text, character in
      if character == "\\" || character == "," || character == "=" { text += "\\" }
      text.unicodeScalars.append(character)
    }
  }

  /// The parser reads scalars, because a separator and a combining mark after it are one `Character`.
  private static func terms(of text: String) -> [String] {
    var terms = [""]
    var isEscaped = false
    for character in text.unicodeScalars {
      if isEscaped {
        terms[terms.count - 1] += "\\\(character)"
        isEscaped = false
      } else if character == "\\" {
        isEscaped = true
      } else if character == "," {
        terms.append("")
      } else {
        terms[terms.count - 1].unicodeScalars.append(character)
      }
    }
    if isEscaped { terms[terms.count - 1].append("\\") }
    return terms
  }

  private static func requirement(_ term: String) -> Requirement? {
    var rest = term[...].unicodeScalars
    var field = ""
    while let character = rest.first {
      if character == "=" {
        rest.removeFirst()
        if rest.first == "=" { rest.removeFirst() }
        return unescaped(rest).map { Requirement(field: field, value: $0, isEqual: true) }
      }
      if rest.starts(with: "!=".unicodeScalars) {
        rest.removeFirst(2)
        return unescaped(rest).map { Requirement(field: field, value: $0, isEqual: false) }
      }
      field.unicodeScalars.append(character)
      rest.removeFirst()
    }
    return nil
  }

  /// Only separators may be escaped; nil for what isn't a value.
  private static func unescaped(_ text: Substring.UnicodeScalarView) -> String? {
    var result = ""
    var isEscaped = false
    for character in text {
      if isEscaped {
        guard character == "\\" || character == "," || character == "=" else { return nil }
        result.unicodeScalars.append(character)
        isEscaped = false
      } else if character == "\\" {
        isEscaped = true
      } else if character == "=" {
        return nil
      } else {
        result.unicodeScalars.append(character)
      }
    }
    return isEscaped ? nil : result
  }

  public var isEverything: Bool { requirements.isEmpty }

  /// The requirements on the name and the namespace, which are the same in all versions of an object.
  public var ofIdentity: FieldSelector {
    FieldSelector(requirements: requirements.filter { $0.field == "metadata.name" || $0.field == "metadata.namespace" })
  }

  /// The value that `field` must have, if the selector demands one.
  public func exactValue(of field: String) -> String? {
    requirements.first { $0.field == field && $0.isEqual }?.value
  }
}

extension FieldSelector: CustomStringConvertible {
  public var description: String {
    requirements.map { "\($0.field)\($0.isEqual ? "=" : "!=")\(Self.escaped($0.value))" }.joined(separator: ",")
  }
}
