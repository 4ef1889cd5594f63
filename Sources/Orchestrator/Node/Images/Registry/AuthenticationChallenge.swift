import Linux

/// One way in which a server offers to authenticate a client. Source: RFC 9110, section 11.6.1.
struct AuthenticationChallenge: Equatable {
  /// In lower case, as are the names of the parameters.
  var scheme: String
  var parameters: [String: String] = [:]

  /// The challenges of all `WWW-Authenticate` headers of a response. A header may hold several.
  static func parse(_ headers: [String]) -> [AuthenticationChallenge] {
    var challenges: [AuthenticationChallenge] = []
    for element in headers.flatMap(elements) {
      var rest = Substring(element)
      // Commas separate both challenges and parameters. A scheme is a word that isn't followed by an equals sign.
      let word = rest.prefix { !$0.isWhitespace && $0 != "=" }
      let behind = rest[word.endIndex...].drop(while: \.isWhitespace)
      if behind.first != "=" {
        challenges.append(AuthenticationChallenge(scheme: word.lowercased()))
        rest = behind
      }
      guard let equals = rest.firstIndex(of: "="), !challenges.isEmpty else { continue }
      let name = String(rest[..<equals]).trimmingSpace.lowercased()
      challenges[challenges.count - 1].parameters[name] = unquoted(rest[equals...].dropFirst())
    }
    return challenges
  }

  /// Splits a header at the commas that are outside of quotes.
  private static func elements(of header: String) -> [String] {
    var elements = [""]
    var (isQuoted, isEscaped) = (false, false)
    for character in header {
      if character == ",", !isQuoted {
        elements.append("")
        continue
      }
      elements[elements.count - 1].append(character)
      if character == "\"", !isEscaped { isQuoted.toggle() }
      isEscaped = isQuoted && !isEscaped && character == "\\"
    }
    return elements.map(\.trimmingSpace).filter { !$0.isEmpty }
  }

  private static func unquoted(_ text: Substring) -> String {
    var rest = text.drop(while: \.isWhitespace)
    guard rest.first == "\"" else { return String(rest) }
    rest.removeFirst()
    var value = ""
    while let character = rest.popFirst(), character != "\"" {
      value.append(character == "\\" ? rest.popFirst() ?? "\\" : character)
    }
    return value
  }
}
