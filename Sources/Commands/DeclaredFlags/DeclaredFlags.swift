import ArgumentParser

/// What follows a flag on the command line.
public enum FlagValue: Sendable {
  case nothing
  case boolean
  case number
  case text
}

/// Finds a command's flags by reflection, so that no list has to repeat their declarations.
///
/// A flag's name must be that of its property, as it is by default. Further names of a flag are not found.
extension ParsableArguments {
  /// Every flag by its name without dashes, those of groups too, and the value that it takes.
  public static var declaredFlags: [String: FlagValue] {
    Self().declarations.reduce(into: [:]) { $0.merge($1.wrapper.flags(named: $1.name)) { $1 } }
  }

  /// The options that take one value, of which the parser keeps the last.
  public static var singleOptions: Set<String> {
    Set(Self().declarations.flatMap { $0.wrapper.singleOptions(named: $0.name) })
  }

  /// The values of this group's own options, by name. Options without a value are left out.
  public var given: [String: [String]] {
    Dictionary(uniqueKeysWithValues: declarations.map { ($0.name, $0.wrapper.values) }).filter { !$0.value.isEmpty }
  }

  /// ``given``, as a command line for a child process.
  public var givenArguments: [String] {
    declarations.flatMap { name, wrapper in wrapper.values.filter { !$0.isEmpty }.map { "--\(name)=\($0)" } }
  }

  /// The value of every flag, those of groups too.
  public var shownValues: [String: String] {
    declarations.reduce(into: [:]) { $0.merge($1.wrapper.shown(as: $1.name)) { $1 } }
  }

  private var declarations: [(name: String, wrapper: any FlagDeclaration)] {
    Mirror(reflecting: self).children.compactMap { label, value in
      guard let label, let wrapper = value as? any FlagDeclaration else { return nil }
      return (label.dropFirst().map { $0.isUppercase ? "-" + $0.lowercased() : String($0) }.joined(), wrapper)
    }
  }
}

private protocol FlagDeclaration {
  func flags(named name: String) -> [String: FlagValue]
  func singleOptions(named name: String) -> [String]
  /// Only after parsing.
  var values: [String] { get }
  func shown(as name: String) -> [String: String]
}

extension Option: FlagDeclaration {
  fileprivate func singleOptions(named name: String) -> [String] { "\(Value.self)".hasPrefix("Array<") ? [] : [name] }

  fileprivate func flags(named name: String) -> [String: FlagValue] {
    [name: Value.self == Bool.self ? .boolean : "\(Value.self)".contains("Int") ? .number : .text]
  }

  fileprivate func shown(as name: String) -> [String: String] { [name: values.joined(separator: ",")] }

  fileprivate var values: [String] {
    let mirror = Mirror(reflecting: wrappedValue)
    let isWrapped: Bool = mirror.displayStyle == .optional || mirror.displayStyle == .collection
    return isWrapped ? mirror.children.map { "\($0.value)" } : ["\(wrappedValue)"]
  }
}

extension Flag: FlagDeclaration {
  fileprivate func singleOptions(named name: String) -> [String] { [] }
  fileprivate func flags(named name: String) -> [String: FlagValue] { [name: .nothing] }
  fileprivate func shown(as name: String) -> [String: String] { [name: "\(wrappedValue)"] }
  fileprivate var values: [String] { preconditionFailure("a group that is passed on can hold only options") }
}

extension OptionGroup: FlagDeclaration {
  fileprivate func singleOptions(named name: String) -> [String] { Array(Value.singleOptions) }
  fileprivate func flags(named name: String) -> [String: FlagValue] { Value.declaredFlags }
  fileprivate func shown(as name: String) -> [String: String] { wrappedValue.shownValues }
  fileprivate var values: [String] { [] }
}
