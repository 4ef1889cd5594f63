import ClusterPlan
import Diagnostics
import Logging
import Primitives

/// A control-plane machine's side of a rotation, for one run of its parts.
public final class RotationFollower {
  private let directory: String
  private let address: String
  private let externalAddress: String?
  private let nodes: [String]
  private let records: RotationRecords
  /// Has a longer timeout than `records`: the first read must succeed even if the store is slow.
  private let recordsAtStart: RotationRecords
  /// The report that this run last wrote to the store.
  private var reported: RotationRecords.Report?
  /// The newest order whose keys the machine is known to have.
  private var serial: Int64 = 0
  /// Why the machine can't take the keys of the store's newest order.
  public private(set) var failure: String?

  /// Nil where the supervisor can't reach the store by itself.
  ///
  /// - Parameter isOwnStore: whether the endpoints are those of the machine's own members.
  public init?(
    directory: String, endpoints: [String], isOwnStore: Bool, address: IPAddress, externalAddress: IPAddress?,
    nodes: [String]
  ) {
    func connect(timeout: Duration) -> RotationRecords? {
      RotationRecords(directory: directory, endpoints: endpoints, isOwnStore: isOwnStore, timeout: timeout)
    }
    // A short timeout, because the supervisor can't restart a part while it waits for the store.
    guard let records = connect(timeout: .seconds(1)), let recordsAtStart = connect(timeout: .seconds(5)) else {
      return nil
    }
    self.recordsAtStart = recordsAtStart
    (self.directory, self.address, self.nodes, self.records) = (directory, "\(address)", nodes, records)
    self.externalAddress = externalAddress?.description
  }

  /// Reads the current rotation order from the store, and writes this machine's report in response.
  ///
  /// - Parameter isStarting: no API server runs yet. The machine then needn't wait to be admitted, and one that was
  ///   away doesn't serve the former administrator again.
  /// - Returns: whether new keys are staged, so that the parts must start again.
  /// - Throws: the store's errors.
  public func poll(isStarting: Bool) async throws -> Bool {
    let records: RotationRecords = isStarting ? recordsAtStart : records
    guard let order = try await records.order(isSerializable: !isStarting) else { return false }
    if order.serial > serial {
      do {
        let own = try RotatingKeys(directory: directory)
        serial = own.serial
        if order.serial > serial {
          let next = try own.open(order.sealedKeys)
          if isStarting || order.admitsAll || order.admitted.contains(address) {
            try next.stage(in: directory)
            say(
              "restarting for the step '{step}' of a certificate rotation; pods keep running",
              metadata: ["step": "\(order.step)"])
            return true
          }
        }
        failure = nil
      } catch {
        if failure != "\(error)" { say("cannot rotate the certificates: {error}", metadata: ["error": "\(error)"]) }
        failure = "\(error)"
      }
    }
    let report = RotationRecords.Report(
      address: address, externalAddress: externalAddress, call: order.call, serial: serial, nodes: nodes,
      failure: failure)
    guard !isStarting, !order.isFinished, report != reported else { return false }
    try await records.write(report)
    reported = report
    return false
  }
}
