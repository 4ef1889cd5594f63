/// A rule that gives repositories other names at a mirror: `^rancher/(.*)` to `mirrored/$1`.
struct RepositoryRewrite {
  private let pattern: String
  private let expression: Regex<AnyRegexOutput>
  private let template: String

  /// - Returns: nil if the pattern isn't a valid regular expression.
  init?(pattern: String, template: String) {
    guard let expression = try? Regex(pattern) else { return nil }
    self.pattern = pattern
    self.expression = expression
    self.template = template
  }

  /// Replaces every match.
  ///
  /// - Returns: nil where nothing matches.
  /// - Throws: ``ImageError`` if the result isn't a valid repository name.
  func apply(to repository: String) throws -> String? {
    var result = ""
    var end: String.Index?
    for match in repository.matches(of: expression) {
      // As in Go, an empty match right behind another one doesn't count: `(.*)` matches once.
      if match.range.isEmpty, match.range.lowerBound == end { continue }
      result += repository[(end ?? repository.startIndex)..<match.range.lowerBound]
      result += expanded(match.output)
      end = match.range.upperBound
    }
    guard let end else { return nil }
    result += repository[end...]
    guard ImageName("localhost/" + result)?.repository == "localhost/" + result else {
      throw ImageError(
        .configuration,
        """
        the rewrite \(pattern.debugDescription) in registries.yaml produces \(result.debugDescription) from \
        \"\(repository)\", which is not a valid repository name
        """)
    }
    return result
  }

  /// The template with `$1`, `${1}`, `$name` and `${name}` replaced by capture groups. A missing group is empty.
  private func expanded(_ groups: AnyRegexOutput) -> String {
    template.replacing(#/\$(?:\{(\w+)\}|(\w+))/#) { match -> String in
      let name = String(match.output.1 ?? match.output.2 ?? "")
      if let number = Int(name) { return number < groups.count ? String(groups[number].substring ?? "") : "" }
      return String(groups[name]?.substring ?? "")
    }
  }
}
