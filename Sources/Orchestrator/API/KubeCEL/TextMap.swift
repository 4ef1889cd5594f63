import CEL

/// A map whose keys are texts.
struct TextMap: DatumMap {
  let values: [String: Datum]
  /// What any other key finds.
  var fallback: Datum?

  var count: Int { values.count }
  var keys: [Datum] { values.keys.sorted().map(Datum.string) }

  func find(_ key: Datum) -> Datum? { key.string.flatMap { values[$0] } ?? fallback }
  func contains(_ key: Datum) -> Bool { key.string.flatMap { values[$0] } != nil }
}
