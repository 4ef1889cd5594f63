import CommonKinds
import KubeAPI
import KubeSchema

extension TablePrinter {
  static let resourceQuota = TablePrinter(columns: [
    .name, .age, Column("Request", description: "Requests: used and allowed."),
    Column("Limit", description: "Limits: used and allowed."),
  ]) { object, now in
    let quota = QuotaView(object)
    let used = quota.used
    let amounts = quota.hard.amounts.sorted { $0.name < $1.name }
    func cell(_ isLimit: Bool) -> Value {
      let shown = amounts.filter { $0.name.hasPrefix("limits.") == isLimit }
      return .string(shown.map { "\($0.name): \(used[$0.name])/\($0.amount)" }.joined(separator: ", "))
    }
    return [Cell.name(object), Cell.age(object, now), cell(false), cell(true)]
  }
}
