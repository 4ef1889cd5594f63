import HTTP2
import KubeAPI
import Linux
import PluginRPC
import SwiftProtobuf

/// The node service of a registered driver. Source: the Container Storage Interface specification, version 1.
struct CSIDriver: Sendable {
  enum Feature: Int32 {
    case staging = 1
    case statistics = 2
    case expansion = 3
    case singleNodeMultiWriter = 5
    case mountGroup = 6
  }

  enum AccessMode: Int32 {
    case singleNodeWriter = 1
    case multiNodeReaderOnly = 3
    case multiNodeMultiWriter = 5
    case singleNodeSingleWriter = 6
    case singleNodeMultiWriter = 7
  }

  let plugin: PluginInfo
  private let client: RPCClient
  private let inProcess: VolumeManager.DriverCall?
  var info: Csi_NodeInfo = Csi_NodeInfo()

  init(_ plugin: PluginInfo, socket: String, inProcess: VolumeManager.DriverCall? = nil) async throws {
    self.inProcess = inProcess
    self.plugin = plugin
    client = RPCClient(socket: socket, service: "csi.v1.Node")
    // The driver's name is used as a directory name.
    guard let first = plugin.name.first, first != ".", !plugin.name.contains("/") else {
      throw MountError("\"\(plugin.name)\" is not a valid name for a CSI driver")
    }
    guard plugin.versions.contains(where: { $0.trimmingPrefix("v").hasPrefix("1.") }) else {
      throw MountError("driver \(plugin.name) supports the CSI versions \(plugin.versions), but this node needs 1.x")
    }
    info = try await ask("NodeGetInfo", Csi_Empty())
    guard !info.nodeID.isEmpty else { throw MountError("driver \(plugin.name) returned an empty node ID") }
  }

  private func ask<Response: Message>(_ method: String, _ request: some Message) async throws -> Response {
    guard let inProcess else { return try await client.call(method, request, timeout: VolumeManager.Limits.call) }
    return try Response(jsonUTF8Bytes: await inProcess(method, Value(json: request.jsonUTF8Bytes() as [UInt8])).json)
  }

  func call(_ method: String, _ request: some Message) async throws {
    let _: Csi_Empty = try await ask(method, request)
  }

  func volumeLimit() async throws -> Int64 { try await (ask("NodeGetInfo", Csi_Empty()) as Csi_NodeInfo).maxVolumes }

  /// Asked each time: a driver can be upgraded without registering again.
  func features() async throws -> Set<Feature> {
    let answer: Csi_Capabilities = try await ask("NodeGetCapabilities", Csi_Empty())
    return Set(answer.entries.compactMap { Feature(rawValue: $0.rpc.value) })
  }

  func usage(handle: String, path: String) async throws -> VolumeUsage? {
    guard try await features().contains(.statistics) else { return nil }
    let request = Csi_PathRequest.with { ($0.volumeID, $0.path) = (handle, path) }
    let answer: Csi_Stats = try await ask("NodeGetVolumeStats", request)
    func amounts(unit: Int32) -> VolumeUsage.Amounts {
      let found = answer.usage.last { $0.unit == unit } ?? Csi_Stats.Usage()
      return (max(0, found.total), max(0, found.available), max(0, found.used))
    }
    return answer.usage.isEmpty ? nil : VolumeUsage(bytes: amounts(unit: 1), inodes: amounts(unit: 2))
  }
}

extension RPCError {
  /// Whether the driver is known to have given up the operation.
  var isFinal: Bool { ![.cancelled, .deadlineExceeded, .unavailable, .resourceExhausted, .aborted].contains(code) }
}

/// How full a volume is.
public struct VolumeUsage: Sendable {
  public typealias Amounts = (total: Int64, available: Int64, used: Int64)
  public var bytes: Amounts
  public var inodes: Amounts
}

extension VolumeUsage {
  /// Blocks for as long as the file system doesn't answer.
  public init?(ofFileSystem path: String) {
    guard let disk = Disk.capacity(of: path) else { return nil }
    bytes = (disk.total, disk.available, disk.total - disk.available)
    inodes = (disk.files, disk.freeFiles, disk.files - disk.freeFiles)
  }
}
