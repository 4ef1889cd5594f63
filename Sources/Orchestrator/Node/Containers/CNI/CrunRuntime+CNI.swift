import Images
import Linux
import Primitives

extension CrunRuntime {
  public func networkProblem(podCIDRs: [CIDR]) async -> String? { await plugins.problem(podCIDRs: podCIDRs) }
  public func missingPlugins() async -> String? { await plugins.missingPlugins() }

  /// Has the plug-ins connect a new sandbox. Returns its record with the addresses.
  func attachByPlugins(
    _ record: SandboxRecord, _ configuration: SandboxConfiguration, shim: ProcessIdentity
  ) async throws -> SandboxRecord {
    var record = record
    do {
      let addresses = try await plugins.attach(
        record, configuration, pid: shim.pid, isV6Primary: settings.serviceBlocks.first?.isV6 == true)
      (record.address, record.secondAddress) = (addresses.first, addresses.dropFirst().first)
    } catch {
      throw RuntimeError(.network, "failed to setup network for sandbox: \(error)").caused(by: error)
    }
    try await blocking { [self, record] in try prepareFiles(configuration, record) }
    return record
  }
}
