import KubeAPI

/// Devices that share counters, or that several claims share. Source: the API reference of ResourceSlice.
extension PodValidation {
  /// The counter sets that a slice offers, or those that a device draws from.
  ///
  /// - Parameter key: the field with a set's name.
  mutating func validate(counterSets sets: Value, key: String, limit: Int, _ path: FieldPath) {
    for (set, path) in items(sets, path, limit: limit, key: key) {
      required(set[key], path.child(key), rule: TextRule.label)
      require(["counters"], of: set, path)
      let (counters, path): ([Value.Object.Member], FieldPath) = (set["counters"].members, path.child("counters"))
      if counters.count > DeviceLimits.counters {
        errors.append(.tooMany(path, count: counters.count, limit: DeviceLimits.counters))
      }
      for counter in counters { check(.string(counter.key), path.key(counter.key), rule: TextRule.label) }
    }
  }

  /// The amounts of a capacity that a claim may ask for.
  mutating func validate(requestPolicy policy: Value, of capacity: Quantity, _ path: FieldPath) {
    let forms: [String] = ["validValues", "validRange"].filter(policy.has)
    guard let form: String = forms.first else { return }
    guard forms.count == 1 else {
      let rule: String =
        #"exactly one policy can be specified, cannot specify "validValues" and "validRange" at the same time"#
      return errors.append(.forbidden(path, rule))
    }
    guard let standard: Quantity = policy["default"].quantity else {
      return errors.append(.required(path.child("default"), "required when \(form) is defined"))
    }
    let (rule, path): (Value, FieldPath) = (policy[form], path.child(form))
    func expect(_ holds: Bool, _ amount: Quantity, _ path: FieldPath, _ problem: String) {
      if !holds { errors.append(.invalid(path, Value(amount), problem)) }
    }
    let excess: String = "is larger than capacity value: \(capacity)"
    if form == "validValues" {
      let values: [Quantity] = items(rule, path, limit: DeviceLimits.validValues).compactMap(\.item.quantity)
      expect(values.contains(standard), standard, path, "default value is not valid according to the requestPolicy")
      for (index, value) in values.enumerated() {
        expect(
          index == 0 || values[index - 1] < value, value, path.index(index), "values must be sorted in ascending order")
        expect(value <= capacity, value, path.index(index), "option \(excess)")
      }
      return
    }
    guard let least: Quantity = rule["min"].quantity else {
      return errors.append(.required(path.child("min"), "required when validRange is defined"))
    }
    let isStrict: Bool = version.has(.capacityRangeValidation)
    expect(least <= capacity, least, path.child("min"), "min \(excess)")
    expect(least <= standard, standard, path.child(isStrict ? "default" : "min"), "default is less than min: \(least)")
    let most: Quantity? = rule["max"].quantity
    if let most {
      expect(most <= capacity, most, path.child("max"), "max \(excess)")
      expect(least <= most, least, path.child("max"), "min is larger than max: \(most)")
      expect(standard <= most, standard, path.child(isStrict ? "default" : "max"), "default is more than max: \(most)")
    }
    guard let step: Quantity = rule["step"].quantity else { return }
    if isStrict, step <= .zero { return expect(false, step, path.child("step"), "must be greater than zero") }
    expect(least + step <= capacity, step, path.child("step"), "one step \(least + step) \(excess)")
    if isStrict {
      // The multiples are computed in 64 bits.
      let amounts: KeyValuePairs<String, Quantity?> = ["default": standard, "min": least, "max": most, "step": step]
      var areInRange: Bool = true
      for case (let name, let amount?) in amounts where amount.isNegative || amount > Quantity(Int64.max) {
        let bound: String = amount.isNegative ? "be greater than or equal to 0" : "not be larger than \(Int64.max)"
        expect(false, amount, path.child(name), "must \(bound)")
        areInRange = false
      }
      guard areInRange else { return }
    }
    for amount in [standard, most ?? least] {
      expect(
        (amount.value &- least.value).isMultiple(of: step.value), amount, path.child("step"),
        "value is not a multiple of a given step (\(step)) from (\(least))")
    }
  }
}
