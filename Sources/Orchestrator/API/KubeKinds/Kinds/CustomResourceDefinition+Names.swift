import KubeAPI

/// Which names a custom kind gets: those that no other kind of its group has.
///
/// It is served from the moment that it has all the names that its definition asks for, and stays served by the names
/// that it has where it asks for others later that are taken. Source: Kubernetes, `CustomResourceDefinitionCondition`.
extension CustomResourceDefinitionStrategy {
  /// Gives a definition its names, and says so in its status.
  ///
  /// - Parameters:
  ///   - definition: its status tells which names it has so far.
  ///   - others: the group's other definitions.
  public static func acceptNames(of definition: inout Value, besides others: [Value], now: Timestamp) {
    let names = others.map { $0["status"]["acceptedNames"] }
    let resources = Set(names.flatMap { texts($0["plural"]) + texts($0["singular"]) + texts($0["shortNames"]) })
    let kinds = Set(names.flatMap { texts($0["kind"]) + texts($0["listKind"]) })
    let wanted = definition["spec"]["names"]
    var accepted = definition["status"]["acceptedNames"]
    accepted["categories"] = wanted["categories"]
    // Of several conflicts the last is told.
    var conflict: (reason: String, message: String)?
    for (field, title, taken) in [
      ("plural", "Plural", resources), ("singular", "Singular", resources), ("shortNames", "ShortNames", resources),
      ("kind", "Kind", kinds), ("listKind", "ListKind", kinds),
    ] {
      let own = texts(accepted[field])
      let problems = texts(wanted[field]).filter { !own.contains($0) && taken.contains($0) }
        .map { "\(quoted($0)) is already in use" }
      if problems.isEmpty {
        accepted[field] = wanted[field]
      } else {
        conflict = ("\(title)Conflict", FieldError.aggregate(problems))
      }
    }
    // Clients with types insist on these.
    for field in ["kind", "plural"] { accepted.setDefault(field, to: "") }
    definition["status"]["acceptedNames"] = accepted
    definition.setCondition(
      "NamesAccepted", status: conflict == nil ? "True" : "False", reason: conflict?.reason ?? "NoConflicts",
      message: conflict?.message ?? "no conflicts found", now: now)
    defer {
      for (index, condition) in definition["status"]["conditions"].elements.enumerated()
      where condition["type"] == "NamesAccepted" || condition["type"] == "Established" {
        definition["status"]["conditions"][index]["observedGeneration"] = definition["status"]["observedGeneration"]
      }
    }
    if CustomResourceDefinitionView(definition).isEstablished { return }
    definition.setCondition(
      "Established", status: conflict == nil ? "True" : "False",
      reason: conflict == nil ? "InitialNamesAccepted" : "NotAccepted",
      message: conflict == nil ? "the initial names have been accepted" : "not all names are accepted", now: now)
  }

  private static func texts(_ names: Value) -> [String] { names.string.map { [$0] } ?? names.strings }
}
