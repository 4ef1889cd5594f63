extension Quantity {
  /// How many times another amount, which must be positive, this one is.
  public func ratio(to other: Quantity) -> Quantity {
    Quantity(nanoUnits: nanoUnits * Quantity.nano / other.nanoUnits)
  }

  /// With six decimals, as Kubernetes prints ratios: `4.000000`.
  public var fixedPoint: String {
    let millionths = (nanoUnits.magnitude + 500) / 1_000
    let decimals = String(millionths % 1_000_000)
    let sign = isNegative ? "-" : ""
    return "\(sign)\(millionths / 1_000_000)." + String(repeating: "0", count: 6 - decimals.count) + decimals
  }
}
