/// Collects the errors of a validation, up to a bound.
///
/// A request of 3 MiB can have a million elements, each with several errors of some hundred bytes. So every loop over
/// what a client sent collects here, or with `mapErrors` and `flatMapErrors`. A full list ends in `overflow`.
public struct FieldErrors: Sendable {
  public enum Limits {
    /// More errors are collected than a response lists, because an update drops the errors that the stored object has
    /// too.
    public static let collected: Int = 1_000
    /// The maximum number of errors in a response, and the maximum total size of their texts.
    public static let listed: Int = 100
    static let listedBytes: Int = 128 << 10
    /// The maximum sizes of one error's path, value and detail.
    static let pathBytes: Int = 1 << 10
    static let valueBytes: Int = 4 << 10
    public static let detailBytes: Int = 8 << 10
  }

  public private(set) var all: [FieldError] = []

  public init() {}
  public init(_ errors: [FieldError]) { self += errors }

  public var isEmpty: Bool { all.isEmpty }
  public var count: Int { all.count }
  /// Further errors are dropped.
  public var isFull: Bool { all.count > Limits.collected }

  public mutating func append(_ error: FieldError) {
    if !isFull { all.append(all.count == Limits.collected ? .overflow : error) }
  }

  public static func += (list: inout FieldErrors, errors: [FieldError]) {
    for error in errors { list.append(error) }
  }
}

extension FieldError {
  /// Stands for the errors that were left out. A stored object may have had other ones, so it is never tolerated.
  static let overflow: FieldError =
    FieldError(type: .tooMany, field: "<nil>", shown: nil, detail: "further errors are not listed").neverTolerated
}

extension Sequence {
  /// As `flatMap`, bounded as `FieldErrors` is.
  public func flatMapErrors(_ errors: (Element) -> [FieldError]) -> [FieldError] {
    var list = FieldErrors()
    for element in self {
      if list.isFull { break }
      list += errors(element)
    }
    return list.all
  }

  /// As `compactMap`, bounded as `FieldErrors` is.
  public func mapErrors(_ error: (Element) -> FieldError?) -> [FieldError] {
    flatMapErrors { element in error(element).map { [$0] } ?? [] }
  }
}

extension [FieldError] {
  /// The errors that an answer lists.
  var listed: [FieldError] {
    var bytes = 0
    let first = prefix(FieldErrors.Limits.listed).prefix { error in
      bytes += error.description.utf8.count
      return bytes <= FieldErrors.Limits.listedBytes
    }
    return first.count == count ? self : Array(first) + [.overflow]
  }

  /// The errors of an update without those that the stored object has too.
  public func tolerating(_ stored: [FieldError]) -> [FieldError] {
    let known = Set(stored.map(\.description))
    return filter { !$0.isTolerable || !known.contains($0.description) }
  }
}
