import Diagnostics

extension GoText {
  /// What the argument parser says of a flag, in the words of Go's `pflag`, for which scripts look; any other message
  /// as it is.
  public static func flagError(_ message: String) -> String {
    if let match = message.firstMatch(of: /^Unknown option '(--[^'=]+)/) { return "unknown flag: \(match.1)" }
    if let match = message.firstMatch(of: /^Unknown option '(-([^'-])[^']*)'/) {
      return "unknown shorthand flag: '\(match.2)' in \(match.1)"
    }
    if let match = message.firstMatch(of: /^Missing value for '(--[a-z-]+)/) {
      return "flag needs an argument: \(match.1)"
    }
    if let match = message.firstMatch(of: /^Missing value for '(-([a-z]))/) {
      return "flag needs an argument: '\(match.2)' in \(match.1)"
    }
    if let match = message.firstMatch(of: /^The value '(.*)' is invalid for '(--[a-z-]+)/) {
      return invalid(String(match.1), match.2, "ParseInt")
    }
    if let match = message.firstMatch(of: /^The option '(--[a-z-]+)' does not take any value, but '(.*)' was/) {
      return invalid(String(match.2), match.1, "ParseBool")
    }
    return message
  }

  private static func invalid(_ value: String, _ flag: Substring, _ function: String) -> String {
    "invalid argument \(quoted(value)) for \"\(flag)\" flag: \(goParseFailure(value, function: function))"
  }
}
