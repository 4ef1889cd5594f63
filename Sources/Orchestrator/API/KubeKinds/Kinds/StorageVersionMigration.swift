import CommonKinds
import KubeAPI
import KubeSchema

/// A request to store all objects of one resource again. Source: Kubernetes, "Migrate Kubernetes Objects Using Storage
/// Version Migration".
struct StorageVersionMigrationStrategy: ResourceStrategy {
  let hasStatus: Bool = true
  let allowsUnconditionalUpdate: Bool = false
  var metadataFixedInStatus: [String] { Self.ownMetadata }

  func validate(_ migration: Value) -> [FieldError] {
    let target: Value = migration["spec"]["resource"]
    let path: FieldPath = FieldPath("spec.resource")
    func errors(_ key: String, _ problems: [String]) -> [FieldError] {
      if target[key].isEmpty || problems.isEmpty { return [] }
      return [.invalid(path.child(key), target[key], problems.joined(separator: ","))]
    }
    let missing: [FieldError] =
      target["resource"].isEmpty ? [.required(path.child("resource"), "resource is required to be set")] : []
    return missing + errors("resource", Names.serviceNameProblems(target["resource"].string ?? ""))
      + errors("group", Names.subdomainProblems(target["group"].string ?? ""))
  }

  func validateUpdate(_ migration: Value, from old: Value) -> [FieldError] {
    let isSame: Bool = MigrationView(migration).resource == MigrationView(old).resource
    return validate(migration) + (isSame ? [] : [.invalid(FieldPath("spec"), migration["spec"], "field is immutable")])
  }

  func validateStatusUpdate(_ migration: Value, from old: Value) -> [FieldError] {
    let (new, former): (MigrationView, MigrationView) = (MigrationView(migration), MigrationView(old))
    var validation: PodValidation = PodValidation()
    func refuse(_ key: String, _ why: String) {
      let shown: Value = key == "conditions" ? migration["status"][key] : Value(new.checkpoint)
      validation.errors.append(.invalid(FieldPath("status").child(key), shown, why))
    }
    if new.checkpoint.hasPrefix("0") || !new.checkpoint.utf8.allSatisfy({ (0x30...0x39).contains($0) }) {
      refuse("resourceVersion", "resource version is not well formed: \(new.checkpoint)")
    }
    validation.validate(conditions: migration["status"]["conditions"], FieldPath("status.conditions"))
    if !former.checkpoint.isEmpty, former.checkpoint != new.checkpoint {
      refuse("resourceVersion", "field is immutable")
    }
    if new.hasSucceeded, new.hasFailed {
      refuse("conditions", "Both success and failed conditions cannot be true at the same time")
    }
    if former.hasSucceeded, !new.hasSucceeded {
      refuse("conditions", "Success condition cannot be set to false once it is true")
    }
    if former.hasFailed, !new.hasFailed {
      refuse("conditions", "Failed condition cannot be set to false once it is true")
    }
    return validation.errors.all
  }
}

extension ResourceDefinition {
  static let storageVersionMigration: ResourceDefinition = ResourceDefinition(
    kind: kind("storagemigration.k8s.io", "StorageVersionMigration"), plural: "storageversionmigrations",
    isNamespaced: false, subresources: [status(kind("storagemigration.k8s.io", "StorageVersionMigration"))],
    schema: schema("storagemigration.v1.StorageVersionMigration"), printer: .storageVersionMigration,
    strategy: StorageVersionMigrationStrategy())
}

extension TablePrinter {
  fileprivate static let storageVersionMigration: TablePrinter = TablePrinter(columns: [
    Column("Name", description: Column.name.description), Column("Resource", description: "The resource to migrate."),
    Column("Status", description: "Whether the migration is running, or how it ended."),
  ]) { object, _ in
    let migration: MigrationView = MigrationView(object)
    let state: Value? = migration.conditions.last {
      $0["status"] == "True" && ["Running", "Succeeded", "Failed"].contains($0["type"].string)
    }
    return [Cell.name(object), Value(migration.resource.description), state?["type"] ?? "Unknown"]
  }
}
