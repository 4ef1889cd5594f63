import CEL

/// A map with string keys.
struct TextMap: DatumMap {
  let values: [String: Datum]
  /// The value for keys that aren't in `values`.
  var fallback: Datum?

  var count: Int { values.count }
  var keys: [Datum] { values.keys.sorted().map(Datum.string) }

  func find(_ key: Datum) -> Datum? { key.string.flatMap { values[$0] } ?? fallback }
  func contains(_ key: Datum) -> Bool { key.string.flatMap { values[$0] } != nil }
}
