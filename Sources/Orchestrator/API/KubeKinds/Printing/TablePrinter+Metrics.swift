import KubeAPI
import KubeSchema

extension TablePrinter {
  /// The table of NodeMetrics and PodMetrics, as metrics-server has it. A pod's usage is the sum of its containers'.
  static let resourceMetrics: TablePrinter = TablePrinter(columns: [
    .name, Column("cpu", format: "quantity"), Column("memory", format: "quantity"),
    Column("Window", format: "duration"),
  ]) { object, _ in
    let parts: [Value] = object.has("containers") ? object["containers"].elements : [object]
    func total(_ name: String) -> Value {
      let amounts: [Quantity] = parts.compactMap { $0["usage"][name].quantity }
      return Value(amounts.dropFirst().reduce(amounts.first ?? .zero, +).description)
    }
    return [Cell.name(object), total("cpu"), total("memory"), object["window"]]
  }
}
