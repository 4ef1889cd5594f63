/// The system's secure random numbers, or those of a simulator's seed.
public struct HostRandom: RandomNumberGenerator, Sendable {
  private init() {}

  /// For `random(in:using:)`. The generator has no state, so any thread may pass it `inout`.
  public static var source: HostRandom {
    get { HostRandom() }
    set {}
  }

  public func next() -> UInt64 { simulatedHost?.random() ?? UInt64.random(in: .min ... .max) }
}
