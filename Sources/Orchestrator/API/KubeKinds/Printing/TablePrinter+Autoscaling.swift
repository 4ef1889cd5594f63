import CommonKinds
import KubeAPI
import KubeSchema

extension TablePrinter {
  /// Of the `scale` subresource, whatever is scaled.
  public static let scale = TablePrinter(columns: [
    .name, Column("Desired", type: "integer", description: "Desired replicas."),
    Column("Available", type: "integer", description: "Pods that exist."), .age,
  ]) { scale, now in
    [
      Cell.name(scale), Cell.number(scale["spec"]["replicas"]), Cell.number(scale["status"]["replicas"]),
      Cell.age(scale, now),
    ]
  }

  static let horizontalPodAutoscaler = autoscalerPrinter { $0 }
  static let horizontalPodAutoscalerVersion1 = autoscalerPrinter(AutoscalerConversion.toSecond)

  private static func autoscalerPrinter(_ newest: @escaping @Sendable (Value) -> Value) -> TablePrinter {
    TablePrinter(columns: [
      .name, Column("Reference", description: "What is scaled."),
      Column("Targets", description: "Each metric's current and target value."),
      Column(
        "MinPods",
        description:
          "Minimum replicas."), Column("MaxPods", type: "integer", description: "Maximum replicas."),
      Column("Replicas", type: "integer", description: "Current replicas."), .age,
    ]) { object, now in
      let object = newest(object)
      let spec = object["spec"]
      let target = spec["scaleTargetRef"]
      return [
        Cell.name(object), .string("\(target["kind"].string ?? "")/\(target["name"].string ?? "")"),
        .string(targets(spec["metrics"].elements, object["status"]["currentMetrics"].elements)),
        .string(spec["minReplicas"].integer.map(String.init) ?? "<unset>"), Cell.number(spec["maxReplicas"]),
        Cell.number(object["status"]["currentReplicas"]), Cell.age(object, now),
      ]
    }
  }

  /// `cpu: 35%/80%, memory: 120Mi/200Mi`, the first two of them.
  private static func targets(_ metrics: [Value], _ current: [Value]) -> String {
    guard !metrics.isEmpty else { return "<none>" }
    let shown = metrics.prefix(2).enumerated().map { index, metric in
      if let member = ["pods", "object", "external"].first(where: metric.has) {
        let target = metric[member]["target"]
        let field = target.has("averageValue") ? "averageValue" : "value"
        let value = index < current.count ? current[index][member]["current"][field].string : nil
        let suffix = field == "value" || member == "pods" ? "" : " (avg)"
        return "\(value ?? "<unknown>")/\(target[field].quantity?.description ?? "<nil>")\(suffix)"
      }
      let member = metric["type"] == "ContainerResource" ? "containerResource" : "resource"
      guard let name = metric[member]["name"].string else { return "<unknown>" }
      let value = current.first { $0[member]["name"].string == name }?[member]["current"] ?? .null
      if let wanted = metric[member]["target"]["averageUtilization"].integer {
        let percent = value["averageUtilization"].integer.map { "\($0)%" } ?? "<unknown>"
        return "\(name): \(percent)/\(wanted)%"
      }
      return "\(name): \(value["averageValue"].string ?? "<unknown>")/"
        + "\(metric[member]["target"]["averageValue"].string ?? "<auto>")"
    }
    let rest = metrics.count - shown.count
    return shown.joined(separator: ", ") + (rest > 0 ? " + \(rest) more..." : "")
  }
}
