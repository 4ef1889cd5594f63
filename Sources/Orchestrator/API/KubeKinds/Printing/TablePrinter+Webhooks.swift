import KubeAPI
import KubeSchema

extension TablePrinter {
  static let webhookConfiguration = TablePrinter(columns: [
    .name, Column("Webhooks", type: "integer", description: "The number of webhooks."), .age,
  ]) { object, now in
    [Cell.name(object), Value(object["webhooks"].elements.count), Cell.age(object, now)]
  }
}
