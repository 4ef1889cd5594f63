extension String {
  /// The text quoted for a POSIX shell, where it needs that.
  public var shellWord: String {
    let isPlain: Bool = allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "/._-:,+@%".contains($0)) }
    return isPlain ? self : "'" + replacing("'", with: #"'\''"#) + "'"
  }
}
