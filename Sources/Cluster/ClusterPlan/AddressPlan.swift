import Primitives

/// Decides by which address other machines reach this one: at the start, and when that address disappears.
public struct AddressPlan: Sendable {
  /// The addresses to choose from.
  public struct Addresses: Sendable {
    /// Without the loopback's and those of clusters' bridges.
    public var usable: [IPAddress]
    /// The source address of the route to the other machines, or of the default route.
    public var routed: IPAddress?

    public init(usable: [IPAddress], routed: IPAddress?) {
      (self.usable, self.routed) = (usable, routed)
    }
  }

  public enum Choice: Sendable, Equatable {
    /// Use the address, and save it for the next start.
    case use(IPAddress)
    /// Use the address without saving it: at boot the real one may come later.
    case guess(IPAddress)
    case wait
  }

  public enum Change: Sendable, Equatable {
    /// The address is gone and there is no other. The parts keep running.
    case lost
    case returned
    /// Restart the parts with this address.
    case move(IPAddress)
  }

  /// Chooses the last used address if the machine still has it, else the source address of the route to the other
  /// machines.
  public static func choose(_ state: MachineState, from addresses: Addresses, isIsolated: Bool) -> Choice {
    let last = state.address.flatMap { IPAddress($0) }
    if let address = addresses.usable.first(where: { $0 == last }) ?? addresses.routed { return .use(address) }
    let needsAddress = state.hasPeers && !isIsolated || state.store?.peerURL != nil
    if needsAddress, state.hasPeers || addresses.usable.isEmpty { return .wait }
    return .guess(addresses.usable.first ?? .loopback)
  }

  private let address: IPAddress
  /// Whether `--advertise-address` named it.
  private let isFixed: Bool
  /// The usable addresses at the start. They weren't chosen then, so none of them is guessed as a replacement.
  private let former: [IPAddress]
  private var isLost: Bool = false

  public init(using address: IPAddress, isFixed: Bool, among addresses: Addresses) {
    (self.address, self.isFixed, former) = (address, isFixed, addresses.usable)
  }

  /// Takes the machine's current addresses. `candidates` is evaluated only if the address in use is gone.
  ///
  /// - Returns: nil where nothing has changed since the last call.
  public mutating func observed(_ all: [IPAddress], hasPeers: Bool, candidates: @autoclosure () -> Addresses) -> Change?
  {
    let wasLost = isLost
    isLost = !address.isLoopback && !all.contains(address)
    guard isLost else { return wasLost ? .returned : nil }
    let addresses = candidates()
    let guess = hasPeers ? nil : addresses.usable.first { !former.contains($0) }
    if !isFixed, let other = addresses.routed ?? guess { return .move(other) }
    return wasLost ? nil : .lost
  }
}
