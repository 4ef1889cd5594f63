/// A StorageVersionMigration.
package struct MigrationView: ObjectView {
  /// The field manager of the migrator's patches, here and in kube-controller-manager.
  package static let manager: String = "storage-version-migrator-controller"
  /// The condition of a CustomResourceDefinition whose objects are being migrated, or have been.
  package static let definitionCondition: String = "StorageMigrating"

  package let object: Value
  package init(_ object: Value) { self.object = object }

  package var resource: GroupResource {
    let target: Value = object["spec"]["resource"]
    return GroupResource(group: target["group"].string ?? "", resource: target["resource"].string ?? "")
  }

  /// The resourceVersion at which the migration began, or empty. Later writes have the new form already.
  package var checkpoint: String { object["status"]["resourceVersion"].string ?? "" }
  package var isRunning: Bool { condition("Running")?["status"] == "True" }
  package var hasSucceeded: Bool { condition("Succeeded")?["status"] == "True" }
  package var hasFailed: Bool { condition("Failed")?["status"] == "True" }
  package var hasEnded: Bool { hasSucceeded || hasFailed }
}
