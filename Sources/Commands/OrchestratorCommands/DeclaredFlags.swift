import ArgumentParser
import KubeClient

/// Finds a command's flags by reflection, so that no list has to repeat their declarations.
///
/// A flag's name must be that of its property, as it is by default. Further names of a flag are not found.
extension ParsableArguments {
  /// Every flag by its name without dashes, those of groups too, and whether it takes a value.
  public static var declaredFlags: [String: Bool] {
    Self().declarations.reduce(into: [:]) { $0.merge($1.wrapper.flags(named: $1.name)) { $1 } }
  }

  /// The values of this group's own options, by name. Options without a value are left out.
  public var given: [String: [String]] {
    Dictionary(uniqueKeysWithValues: declarations.map { ($0.name, $0.wrapper.values) }).filter { !$0.value.isEmpty }
  }

  /// ``given``, as a command line for a child process.
  var givenArguments: [String] {
    declarations.flatMap { name, wrapper in wrapper.values.filter { !$0.isEmpty }.map { "--\(name)=\($0)" } }
  }

  /// Gives `/flagz` the value of every flag, and `/statusz` the time.
  func noteStart() { StatusPages.noteStart(flags: shownValues) }

  fileprivate var shownValues: [String: String] {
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
  func flags(named name: String) -> [String: Bool]
  /// Only after parsing.
  var values: [String] { get }
  func shown(as name: String) -> [String: String]
}

extension Option: FlagDeclaration {
  fileprivate func flags(named name: String) -> [String: Bool] { [name: true] }
  fileprivate func shown(as name: String) -> [String: String] { [name: values.joined(separator: ",")] }

  fileprivate var values: [String] {
    let mirror = Mirror(reflecting: wrappedValue)
    let isWrapped: Bool = mirror.displayStyle == .optional || mirror.displayStyle == .collection
    return isWrapped ? mirror.children.map { "\($0.value)" } : ["\(wrappedValue)"]
  }
}

extension Flag: FlagDeclaration {
  fileprivate func flags(named name: String) -> [String: Bool] { [name: false] }
  fileprivate func shown(as name: String) -> [String: String] { [name: "\(wrappedValue)"] }
  fileprivate var values: [String] { preconditionFailure("a group that is passed on can hold only options") }
}

extension OptionGroup: FlagDeclaration {
  fileprivate func flags(named name: String) -> [String: Bool] { Value.declaredFlags }
  fileprivate func shown(as name: String) -> [String: String] { wrappedValue.shownValues }
  fileprivate var values: [String] { [] }
}
