import ClusterPlan
import HTTP1Client
import HostEnvironment
import KubeAPI
import KubeClient
import Machines
import Primitives

/// Keeps a copy of a machine from starting its node while the original lives. The node's pods would run twice.
///
/// If the Node has another address than this machine, and its Lease is renewed before this machine's agent has started,
/// then another machine is that node.
struct NodeIdentity: Part {
  private static let timeout: Duration = .seconds(2)

  let shape: ClusterShape
  let processes: ProcessTable
  let access: APIAccess
  let refusals: RemovalWatch.Refusals

  func start() async throws {
    // `MemberIdentity` has covered a machine with a member of the store.
    guard shape.members.isEmpty, let node = shape.nodes.first, node.slot == nil else { return }
    var original: String??
    do { original = .some(try await findOriginal(of: node)) } catch { refusals.note(error) }
    try refusals.check()
    // A machine at its former address runs its pods without the API, too.
    if original == nil, shape.state.hasMoved == true {
      try await processes.wait("the API's answer", "for the move to \(shape.address)") {
        do { original = .some(try await findOriginal(of: node)) } catch { return false }
        return true
      }
    }
    if let address = original ?? nil { throw CopyMark.set(in: shape.directory, original: address) }
    guard shape.state.hasMoved == true else { return }
    try MachineState.update(in: shape.directory) { $0.hasMoved = nil }
  }

  /// The address of the other machine that is this node; nil if there is none.
  private func findOriginal(of node: ClusterShape.Node) async throws -> String? {
    guard let object = try await get(.nodes, in: nil, node.name),
      let address = object["status"]["addresses"].elements.first(where: { $0["type"] == "InternalIP" })?["address"]
        .string,
      !MachineNetwork.addresses.contains(where: { $0.description == address }),
      let lease = try await get(.leases, in: "kube-node-lease", node.name)?["spec"]
    else { return nil }
    // An agent renews four times within its Lease's duration. The clocks may differ, so an open port counts too.
    let longest: Duration = .seconds(min(lease["leaseDurationSeconds"].integer ?? 40, 120)) / 4 + Self.timeout
    let isFresh: Bool = lease["renewTime"].timestamp.map { Timestamp.now.since($0) < longest * 4 } ?? false
    if !isFresh, await !HTTPProbe.isListening(host: address, port: shape.kubeletPort) { return nil }
    // A renewal of this machine's own former agent may still be on its way, so one isn't enough.
    var (renewed, renewals, end): (Value, Int, ContinuousClock.Instant) = (lease["renewTime"], 0, .now + longest)
    while .now < end, renewals < 2 {
      if processes.isStopping() { throw CancellationError() }
      try await Task.pause(for: .milliseconds(500))
      guard let time = try await get(.leases, in: "kube-node-lease", node.name)?["spec"]["renewTime"], time != renewed
      else { continue }
      (renewed, renewals, end) = (time, renewals + 1, .now + longest)
    }
    return renewals < 2 ? nil : address
  }

  private func get(_ type: ResourceType, in namespace: String?, _ name: String) async throws -> Value? {
    let client: APIClient = try access.client()
    do {
      guard
        let object = try await within(Self.timeout, { try await client.get(type, namespace: namespace, name: name) })
      else { throw StartFailure("the API doesn't answer") }
      return object
    } catch let error as StatusError where error.code == 404 { return nil }
  }

  func waitUntilReady() async throws {}
  func stop() {}
}
