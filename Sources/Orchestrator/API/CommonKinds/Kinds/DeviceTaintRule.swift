import KubeAPI
import KubeSchema

/// A taint for the devices that a selector names. Source: the API reference of DeviceTaintRule.
struct DeviceTaintRuleStrategy: ResourceStrategy {
  let hasGeneration: Bool = true
  let hasStatus: Bool = true
  let allowsUnconditionalUpdate: Bool = false
  let answersDeletedObject: Bool = true
  let metadataFixedInStatus: [String] = Self.ownMetadata

  private static let mostConditions: Int = 8

  /// `tolerationSeconds` count from `timeAdded`, so a new effect gets a new time unless the writer has chosen one.
  func fillTimes(_ rule: inout Value, from old: Value, now: Timestamp) {
    let (taint, before): (Value, Value) = (rule["spec"]["taint"], old["spec"]["taint"])
    if !taint.has("timeAdded") || taint["effect"] != before["effect"] && taint["timeAdded"] == before["timeAdded"] {
      rule["spec"]["taint"]["timeAdded"] = Value(now)
    }
  }

  func validate(_ rule: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    let (selector, path): (Value, FieldPath) = (rule["spec"]["deviceSelector"], FieldPath("spec.deviceSelector"))
    if let driver: Value = selector.find("driver") {
      validation.errors += StorageDriver.problems(ofName: driver, path.child("driver"))
    }
    if let pool: Value = selector.find("pool") { validation.validate(poolName: pool, path.child("pool")) }
    if let device: Value = selector.find("device") {
      validation.check(device, path.child("device"), rule: TextRule.label)
    }
    validation.validate(deviceTaint: rule["spec"]["taint"], FieldPath("spec.taint"))
    return validation.errors.all
  }

  func validateStatusUpdate(_ rule: Value, from old: Value) -> [FieldError] {
    var validation: PodValidation = PodValidation()
    validation.validate(
      conditions: rule["status"]["conditions"], limit: Self.mostConditions, FieldPath("status.conditions"))
    return validation.errors.all
  }
}
