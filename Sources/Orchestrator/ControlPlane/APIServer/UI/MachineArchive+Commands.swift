import KubeAPI

/// The commands that bring deleted objects back, ready to be pasted into a shell on the archive's machine. Pure.
extension MachineArchive {
  /// - Parameters:
  ///   - reference: has `apiVersion`, `kind`, `name`, and `namespace` unless the kind has none.
  ///   - revision: nil for the object as it was before its last deletion.
  func undelete(_ reference: Value, revision: String? = nil) -> String {
    command("undelete", reference, revision.map { ["--revision", $0] } ?? [])
      + " | kubectl --kubeconfig \(Self.shellWord(kubeconfig)) apply -f -"
  }

  /// Adds `advice` and `command` to a row of `martlet list-deleted`.
  func advised(_ row: Value) -> Value {
    let (state, revision): (String?, String) = (row["state"].string, row["lastRevision"].string ?? "")
    let formerVolume: String? = row["kind"] == "PersistentVolumeClaim" ? row["volumes"].strings.first : nil
    let contents: [String] = row["contents"].members.map { "\($0.value) \($0.key)" }
    var text: String = undelete(row, revision: row["last"] == true ? nil : revision)
    var advice: [String] = []
    if row["exact"] != true { advice.append("It was deleted in a gap of the archive, or dropped by a restore.") }
    if let formerVolume { advice.append("Its volume was \(formerVolume).") }
    if !contents.isEmpty { advice.append("Deleted with it: \(contents.joined(separator: ", ")).") }
    if state == "terminating" {
      advice.append("Wait until it is gone.")
    } else if state == "gone" {
      advice += row["needs"].strings.map { "First bring back the \($0)." }
      if row["kind"] == "CustomResourceDefinition", !contents.isEmpty {
        advice.append("If kubectl doesn’t know the kind yet, run the command again.")
      }
    } else if !contents.isEmpty {
      advice.append("The command adds what is still missing.")
    } else if formerVolume != nil {
      advice.append(
        "The present claim has another volume. First scale its workload to 0, give that volume the reclaim policy "
          + "Retain, and delete the claim.")
      // The present claim's deletion will then be the last one.
      text = undelete(row, revision: revision)
    } else {
      advice.append("The command prints the deleted version.")
      text = command("get", row, ["--revision", revision, "-o", "yaml"])
    }
    var advised: Value = row
    advised["advice"] = Value(advice.joined(separator: " "))
    advised["command"] = Value(text)
    return advised
  }

  private func command(_ verb: String, _ reference: Value, _ more: [String]) -> String {
    let (group, namespace): (String, String) = (
      GroupVersionKind(of: reference)?.group ?? "", reference["namespace"].string ?? ""
    )
    // Only a group with a dot can have a kind of the same name as another group's.
    let type: String = (reference["kind"].string ?? "").lowercased() + (group.contains(".") ? ".\(group)" : "")
    var words: [String] = ["martlet", verb, "\(type)/\(reference["name"].string ?? "")"]
    if !namespace.isEmpty { words += ["-n", namespace] }
    return (words + more + flags).map(Self.shellWord).joined(separator: " ")
  }

  /// The name of a role may have any character, and a terminal acts on control characters even inside quotes.
  static func shellWord(_ text: String) -> String {
    func isPlain(_ byte: UInt8) -> Bool {
      let character: Character = Character(Unicode.Scalar(byte))
      return character.isASCII && (character.isLetter || character.isNumber || "_@%+:,./-".contains(character))
    }
    if text.utf8.allSatisfy(isPlain) { return text }
    let pieces: [String] = text.utf8.map { byte in
      isPlain(byte) || byte == UInt8(ascii: " ")
        ? String(Unicode.Scalar(byte)) : "\\x" + String(String(Int(byte) + 0x100, radix: 16).dropFirst())
    }
    return "$'\(pieces.joined())'"
  }
}
