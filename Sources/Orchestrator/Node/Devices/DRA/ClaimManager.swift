import HostEnvironment
import KubeAPI
import KubeClient
import Logging

/// kubelet's side of dynamic resource allocation (DRA): the shell around ``ClaimLedger``.
///
/// The scheduler has chosen a claim's devices. Their driver prepares them before the first pod's sandbox is made, and names
/// CDI devices for the containers. It unprepares them when the last pod has stopped.
///
/// A claim is in the checkpoint before a driver hears of it, and stays there until all its drivers have confirmed the end.
/// Both calls are idempotent, so after a crash or a lost answer they are simply made again. Only pods that share a claim
/// wait for each other.
public actor ClaimManager {
  enum Limits {
    /// The timeout of one call to a driver; the same as kubelet's.
    static let call: Duration = .seconds(45)
    /// How long a driver may be away before its ResourceSlices are deleted; the same as in kubelet.
    static let absence: Duration = .seconds(30)
    /// The interval between checks of the drivers, and between attempts to watch their devices' health.
    static let check: Duration = .seconds(5)
    /// How long a device's health report is valid if its driver sets no timeout; the same as in kubelet.
    static let healthSeconds: Int64 = 30
    /// The devices of one driver whose health is kept.
    static let healthReports: Int = 16_384
  }

  /// A call to an in-process driver, which has no socket.
  package typealias DriverCall = @Sendable (_ method: String, _ claimUIDs: [String]) async throws -> Void

  let nodeName: String
  let resolve: @Sendable (String) -> String
  let client: APIClient
  let logger: Logger
  private var checkpoint: CheckpointFile
  private(set) var ledger: ClaimLedger = ClaimLedger()
  /// The uids of the claims that a pod is preparing or unpreparing.
  private var busy: Set<String> = []
  /// In the order of registration. During a rolling update a driver is here twice.
  var instances: [Instance] = []
  /// When each driver that may have ResourceSlices was last known to run.
  var lastSeen: [String: MonotonicTime] = [:]
  /// Takes the uid of a pod whose status is out of date.
  var healthChanged: @Sendable (String) -> Void = { _ in }

  /// - Parameter resolve: where a socket that a driver names is on this node.
  public init(
    nodeName: String, checkpointPath: String, resolve: @escaping @Sendable (String) -> String, client: APIClient,
    logger: Logger
  ) {
    self.nodeName = nodeName
    self.resolve = resolve
    self.client = client
    self.logger = logger
    checkpoint = CheckpointFile(path: checkpointPath)
  }

  /// Reads the checkpoint. Call it before any pod has a worker.
  ///
  /// - Returns: the uids of the pods that have claims.
  public func recover() throws -> Set<String> {
    do { ledger = try checkpoint.read().map(ClaimLedger.init(checkpoint:)) ?? ledger } catch {
      throw DeviceError("cannot read \(checkpoint.path): \(error); recreate the pods that have ResourceClaims")
    }
    return Set(ledger.claims.values.flatMap(\.pods))
  }

  public func hasClaims(ofPod uid: String) -> Bool { !ledger.claims(ofPod: uid).isEmpty }

  /// Prepares all claims of a pod, also those that no container names.
  public func prepare(_ pod: PodView) async throws {
    let wanted: [ClaimLedger.Claim] = try await currentClaims(of: pod)
    try await operation("PrepareResources", on: wanted) {
      // Find the drivers before recording anything, so a pod whose driver never appeared can be deleted without it.
      var calls: [(driver: DRADriver, claims: [ClaimLedger.Claim])] = []
      for name in Set(wanted.flatMap(\.drivers)).sorted() {
        let open: [ClaimLedger.Claim] = wanted.filter {
          $0.drivers.contains(name) && ledger.claims[$0.uid]?.confirmed.contains(name) != true
        }
        if !open.isEmpty { calls.append((try await driver(named: name), open)) }
      }
      try ledger.add(pod: pod.uid, to: wanted)
      try await save()
      for (driver, claims) in calls {
        for (claim, devices) in zip(claims, try await driver.prepare(claims)) {
          ledger.claims[claim.uid]?.devices[driver.plugin.name] = devices
          ledger.claims[claim.uid]?.confirmed.insert(driver.plugin.name)
        }
        try await save()
      }
    }
  }

  /// Takes a pod out of its claims, and unprepares those that no other pod uses. None of its containers may run.
  public func unprepare(pod uid: String) async throws {
    try await operation("UnprepareResources", on: ledger.claims(ofPod: uid)) {
      for claim in ledger.claims(ofPod: uid) where claim.pods.count > 1 { ledger.remove(pod: uid, from: claim.uid) }
      let last: [ClaimLedger.Claim] = ledger.claims(ofPod: uid)
      for claim in last { ledger.claims[claim.uid]?.confirmed = [] }
      var failures: [String: any Error] = [:]
      for name in Set(last.flatMap(\.drivers)).sorted() {
        do { try await driver(named: name).unprepare(last.filter { $0.drivers.contains(name) }) } catch {
          failures[name] = error
        }
      }
      let done: [ClaimLedger.Claim] = last.filter { $0.drivers.allSatisfy { failures[$0] == nil } }
      for claim in done { ledger.remove(pod: uid, from: claim.uid) }
      // A full disk must not keep a pod from leaving. The next agent would only repeat the calls.
      if failures.isEmpty || !done.isEmpty { try? await save() }
      if let first: any Error = failures.min(by: { $0.key < $1.key })?.value { throw first }
    }
  }

  /// Needs neither driver nor API server, unless the checkpoint was lost while the pod ran.
  func cdiDevices(of container: Value, in pod: PodView) async throws -> [String] {
    if !ledger.isPrepared(pod) { try await prepare(pod) }
    return ledger.uses(of: container, in: pod).flatMap(\.devices).flatMap(\.cdiDevices)
  }

  private func currentClaims(of pod: PodView) async throws -> [ClaimLedger.Claim] {
    if let entry: PodResourceClaim = pod.resourceClaims.first(where: \.isPending) {
      throw DeviceError("pod \"\(pod.key)\": ResourceClaim not created yet for \(entry.name)")
    }
    var claims: [ClaimLedger.Claim] = []
    for name in pod.resourceClaimNames {
      let object: Value
      do { object = try await client.get(.resourceClaims, namespace: pod.namespace, name: name) } catch {
        throw DeviceError("fetch ResourceClaim \(name): \(error)")
      }
      claims.append(try ClaimLedger.Claim(ResourceClaimView(object), for: pod))
    }
    return claims
  }

  /// Does the work while no other pod works on these claims.
  private func operation(_ name: String, on claims: [ClaimLedger.Claim], _ work: () async throws -> Void) async throws {
    let start: MonotonicTime = .now
    while let taken: ClaimLedger.Claim = claims.first(where: { busy.contains($0.uid) }) {
      guard .now - start < Limits.call else {
        throw DeviceError("the driver of ResourceClaim \(taken.name) is still busy with a call for another pod")
      }
      try await Task.pause(for: .milliseconds(50))
    }
    busy.formUnion(claims.map(\.uid))
    var hasFailed: Bool = true
    defer {
      busy.subtract(claims.map(\.uid))
      ComponentMetrics.shared.observe(
        .init("dra_operations_duration_seconds", "How long preparing or unpreparing a pod's claims took."),
        [("is_error", "\(hasFailed)"), ("operation_name", name)], .now - start)
    }
    try await work()
    hasFailed = false
  }

  private func save() async throws { try await checkpoint.write(ledger.checkpoint).value }
}
