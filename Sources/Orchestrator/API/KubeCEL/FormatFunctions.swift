import CEL
import KubeAPI

/// A form that texts may have.
private struct FormatDatum: HostDatum {
  static let name = "kubernetes.NamedFormat"

  let name: String
  /// What is wrong with a text.
  let problems: @Sendable (String) -> [String]

  func isEqual(to other: any HostDatum) -> Bool { (other as? FormatDatum)?.name == name }

  private static func format(
    _ name: String, _ problems: @escaping @Sendable (String) -> [String]
  ) -> FormatDatum {
    FormatDatum(name: name, problems: problems)
  }

  static let all: [FormatDatum] = [
    format("dns1123Label") { Names.labelProblems($0) },
    format("dns1123Subdomain") { Names.subdomainProblems($0) },
    format("dns1035Label") { Names.serviceNameProblems($0) },
    format("qualifiedName") { Names.qualifiedNameProblems($0) },
    format("dns1123LabelPrefix") { Names.labelProblems($0, isPrefix: true) },
    format("dns1123SubdomainPrefix") { Names.subdomainProblems($0, isPrefix: true) },
    format("dns1035LabelPrefix") { Names.serviceNameProblems($0, isPrefix: true) },
    format("labelValue") { Names.labelValueProblems($0) },
    format("uri") { text in
      do throws(EvaluationError) { _ = try URLDatum(text) } catch {
        return [String(error.message.dropFirst(URLDatum.errorPrefix.count))]
      }
      return []
    },
    format("uuid") { StringFormat.isMet("uuid", by: $0) ? [] : ["does not match the UUID format"] },
    format("byte") { Base64.decode($0) == nil ? ["invalid base64"] : [] },
    format("date") { Moment($0 + "T00:00:00Z") == nil ? ["invalid date"] : [] },
    format("datetime") { Moment($0) == nil ? ["invalid datetime"] : [] },
  ]
}

extension FunctionTable {
  /// Source: Kubernetes, "Kubernetes format library".
  static let formats: [Function] = {
    let type = DataType.host(FormatDatum.name)
    return [
      Function("format.named", .string, gives: .optional(type)) { arguments, _ in
        .optional(FormatDatum.all.first { $0.name == arguments.text(0) }.map(Datum.host))
      },
      Function("validate", of: type, .string, gives: .optional(.strings), cost: .own) {
        (arguments, meter) throws(EvaluationError) in
        let format: FormatDatum = try arguments.host(0)
        try meter.pay(1 + arguments.text(1).utf8.count)
        let problems = format.problems(arguments.text(1))
        return .optional(problems.isEmpty ? nil : .strings(problems))
      },
    ]
      + FormatDatum.all.map { format in
        Function("format.\(format.name)", gives: type) { _, _ in .host(format) }
      }
  }()
}
