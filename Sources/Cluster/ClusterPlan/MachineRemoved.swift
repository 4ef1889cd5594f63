/// The store has removed this machine's member.
public struct MachineRemoved: Error {
  public static let hint: String = "To add it again, run 'martlet leave' and then a new join command; volumes are kept"

  public init() {}
}
