/// One thing that validation found wrong, in Kubernetes' words.
///
/// The texts (`spec.replicas: Invalid value: -1: must be greater than or equal to 0`) are what
/// people and tests know; `StatusError.invalid` joins them.
public struct FieldError: Sendable, Equatable, CustomStringConvertible {
  public enum ErrorType: Sendable {
    case notFound, required, duplicate, invalid, notSupported, forbidden, tooLong, tooMany
    case internalError, typeInvalid

    var text: String {
      switch self {
      case .notFound: "Not found"
      case .required: "Required value"
      case .duplicate: "Duplicate value"
      case .invalid, .typeInvalid: "Invalid value"
      case .notSupported: "Unsupported value"
      case .forbidden: "Forbidden"
      case .tooLong: "Too long"
      case .tooMany: "Too many"
      case .internalError: "Internal error"
      }
    }

    /// The reason of the cause in a `Status`.
    var reason: String {
      switch self {
      case .notFound: "FieldValueNotFound"
      case .required: "FieldValueRequired"
      case .duplicate: "FieldValueDuplicate"
      case .invalid: "FieldValueInvalid"
      case .notSupported: "FieldValueNotSupported"
      case .forbidden: "FieldValueForbidden"
      case .tooLong: "FieldValueTooLong"
      case .tooMany: "FieldValueTooMany"
      case .internalError: "InternalError"
      case .typeInvalid: "FieldValueTypeInvalid"
      }
    }
  }

  public let type: ErrorType
  /// The path, as `spec.template.spec.containers[0].image`.
  public let field: String
  /// The offending value as shown; nil where the type shows none.
  public let shown: String?
  public let detail: String
  /// Whether an update may keep this error where the stored object has one with the same text.
  private(set) var isTolerable: Bool = true

  public init(type: ErrorType, field: String, shown: String?, detail: String) {
    self.type = type
    self.field = field
    self.shown = shown
    self.detail = detail.abbreviated(to: FieldErrors.Limits.detailBytes)
  }

  public var neverTolerated: FieldError {
    var error = self
    error.isTolerable = false
    return error
  }

  /// The text without the path.
  public var body: String {
    var text = type.text
    if let shown { text += ": \(shown)" }
    if !detail.isEmpty { text += ": \(detail)" }
    return text
  }

  public var description: String { "\(field): \(body)" }

  public static func aggregate(_ errors: [FieldError]) -> String {
    aggregate(errors.listed.map(\.description))
  }

  /// Several errors in one message, each text once: bare if there is one, else `[a, b]`.
  public static func aggregate(_ texts: [String]) -> String {
    var seen: Set<String> = []
    let texts = texts.filter { seen.insert($0).inserted }
    return texts.count == 1 ? texts[0] : "[\(texts.joined(separator: ", "))]"
  }
}

/// A path to a field, made step by step while validating.
///
/// Nearly all paths are made for fields in which nothing is wrong: they become text only where it is asked for.
public struct FieldPath: Sendable, CustomStringConvertible {
  private enum Steps: Sendable {
    case text(String)
    indirect case child(Steps, String)
    indirect case index(Steps, Int)
    indirect case key(Steps, String)

    var text: String {
      switch self {
      case .text(let text): return text.abbreviatedPath
      case .child(let parent, let name):
        let (path, name) = (parent.text, name.abbreviatedPath)
        return path.isEmpty ? name : "\(path).\(name)".abbreviatedPath
      case .index(let parent, let index): return "\(parent.text)[\(index)]".abbreviatedPath
      case .key(let parent, let key): return "\(parent.text)[\(key.abbreviatedPath)]".abbreviatedPath
      }
    }
  }
  private let steps: Steps

  private init(steps: Steps) { self.steps = steps }

  public init(_ text: String) { steps = .text(text) }

  public var description: String { steps.text }

  /// The root of an object: its own name is not part of a path.
  public static let root = FieldPath("")
  /// What Go writes where there is no path.
  public static let missing = FieldPath("<nil>")

  public func child(_ name: String) -> FieldPath { FieldPath(steps: .child(steps, name)) }
  public func child(_ names: String...) -> FieldPath {
    names.reduce(self) { $0.child($1) }
  }
  public func index(_ index: Int) -> FieldPath { FieldPath(steps: .index(steps, index)) }
  public func key(_ key: String) -> FieldPath { FieldPath(steps: .key(steps, key)) }
}

extension FieldError {
  public static func required(_ path: FieldPath, _ detail: String = "") -> FieldError {
    FieldError(type: .required, field: path.description, shown: nil, detail: detail)
  }
  public static func invalid(_ path: FieldPath, _ value: Value, _ detail: String) -> FieldError {
    FieldError(type: .invalid, field: path.description, shown: show(value), detail: detail)
  }
  /// Where the value is too large to be shown.
  public static func invalid(_ path: FieldPath, _ detail: String) -> FieldError {
    FieldError(type: .invalid, field: path.description, shown: nil, detail: detail)
  }
  public static func mistyped(_ path: FieldPath, _ value: Value, _ detail: String) -> FieldError {
    FieldError(type: .typeInvalid, field: path.description, shown: show(value), detail: detail)
  }
  public static func duplicate(_ path: FieldPath, _ value: Value) -> FieldError {
    FieldError(type: .duplicate, field: path.description, shown: show(value), detail: "")
  }
  /// - Parameter keepsOrder: name the supported values in the given order, not sorted.
  public static func notSupported(
    _ path: FieldPath, _ value: Value, _ supported: [String], keepsOrder: Bool = false
  ) -> FieldError {
    let list = (keepsOrder ? supported : supported.sorted()).map(quoted).joined(separator: ", ")
    return FieldError(
      type: .notSupported, field: path.description, shown: show(value),
      detail: supported.isEmpty ? "" : "supported values: \(list)")
  }
  public static func forbidden(_ path: FieldPath, _ detail: String) -> FieldError {
    FieldError(type: .forbidden, field: path.description, shown: nil, detail: detail)
  }
  public static func notFound(_ path: FieldPath, _ value: Value) -> FieldError {
    FieldError(type: .notFound, field: path.description, shown: show(value), detail: "")
  }
  public static func internalError(_ path: FieldPath, _ detail: String) -> FieldError {
    FieldError(type: .internalError, field: path.description, shown: nil, detail: detail)
  }
  /// - Parameter limit: the greatest length allowed, in bytes.
  public static func tooLong(_ path: FieldPath, limit: Int) -> FieldError {
    FieldError(
      type: .tooLong, field: path.description, shown: nil,
      detail: "may not be more than \(limit) bytes")
  }
  public static func tooMany(_ path: FieldPath, count: Int, limit: Int) -> FieldError {
    FieldError(
      type: .tooMany, field: path.description, shown: "\(count)",
      detail: "must have at most \(limit) items")
  }

  /// Strings in quotes, the rest as JSON; of a long one the beginning, or only its brackets.
  private static func show(_ value: Value) -> String {
    let limit = FieldErrors.Limits.valueBytes
    if case .string(let text) = value { return quoted(text.abbreviated(to: limit)) }
    if value.isLonger(than: limit) { return value.array == nil ? "{...}" : "[...]" }
    return value.jsonString
  }
}
