extension String {
  public var nilIfEmpty: String? { isEmpty ? nil : self }
  public var commaSeparated: [String] { split(separator: ",").map(String.init) }

  public func padded(to width: Int) -> String {
    count >= width ? self : self + String(repeating: " ", count: width - count)
  }
}
