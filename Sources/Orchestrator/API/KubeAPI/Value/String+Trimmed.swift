extension StringProtocol {
  /// Without the blanks at both ends.
  public var trimmed: String {
    let rest = drop { $0.isWhitespace }
    return String(rest.dropLast(rest.reversed().prefix { $0.isWhitespace }.count))
  }
}
