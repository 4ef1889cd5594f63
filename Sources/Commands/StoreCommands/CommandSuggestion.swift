import ArgumentParser

/// Suggests a subcommand for a mistyped one. ArgumentParser does so only for flags.
enum CommandSuggestion {
  /// - Returns: nil if every subcommand among the arguments exists.
  static func message(for arguments: [String], of root: any ParsableCommand.Type) -> String? {
    var (command, path): (any ParsableCommand.Type, [String]) = (root, [root._commandName])
    for word in arguments {
      let choices: [any ParsableCommand.Type] = command.configuration.subcommands
      guard !choices.isEmpty, !word.hasPrefix("-"), word != "help" else { return nil }
      if let next = choices.first(where: { $0._commandName == word || $0.configuration.aliases.contains(word) }) {
        (command, path) = (next, path + [word])
        continue
      }
      guard command.configuration.defaultSubcommand == nil else { return nil }
      let names: [String] = choices.filter { $0.configuration.shouldDisplay }.map { $0._commandName }
      let nearest: String? =
        names.first { word.count > 2 && $0.hasPrefix(word) }
        ?? names.filter { edits($0, word) <= 2 }.min { edits($0, word) < edits($1, word) }
      let prefix: String = path.joined(separator: " ")
      return "unknown command '\(word)'; "
        + (nearest.map { "did you mean '\(prefix) \($0)'?" } ?? "see '\(prefix) --help'")
    }
    return nil
  }

  /// How many letters must be inserted or removed; a replaced letter counts once.
  private static func edits(_ name: String, _ word: String) -> Int {
    let difference: CollectionDifference<Character> = Array(name).difference(from: Array(word.lowercased().prefix(64)))
    let count: Int = max(difference.insertions.count, difference.removals.count)
    // Any two short words are a few edits apart.
    return count < name.count ? count : .max
  }
}
