import Foundation
import HTTP2
import PluginRPC
import SwiftProtobuf

/// Why a pod has no devices.
public struct DeviceError: Error, CustomStringConvertible {
  public let description: String
  /// Whether the pod should wait instead of being rejected.
  public let isTemporary: Bool

  init(_ description: String, isTemporary: Bool = false) {
    self.description = description
    self.isTemporary = isTemporary
  }
}

/// The calls to one device plug-in. Every error names the plug-in's resource.
struct DevicePlugin: Sendable {
  static let version: String = "v1beta1"

  let resource: String
  let client: RPCClient
  private(set) var options: WireOptions = WireOptions()

  /// Some plug-ins register a moment before they listen.
  init(resource: String, socket: String) async throws {
    self.resource = resource
    client = RPCClient(socket: socket, service: "\(Self.version).DevicePlugin")
    let deadline = ContinuousClock.now + DeviceManager.Limits.connection
    while true {
      do throws(RPCError) {
        options = try await client.call("GetDevicePluginOptions", WireEmpty(), timeout: DeviceManager.Limits.connection)
        return
      } catch {
        guard error.code == .unavailable, .now < deadline else { throw failure("GetDevicePluginOptions", error) }
      }
      try await Task.sleep(for: .milliseconds(100))
    }
  }

  func preferred(_ count: Int, reused: [String], free: [String]) async throws -> [String] {
    guard options.prefers, reused.count < count else { return [] }
    let choice = WireChoice.with { ($0.available, $0.included, $0.count) = (reused + free, reused, Int32(count)) }
    let response: WireNames? = try await callForContainer("GetPreferredAllocation", choice)
    return response?.names ?? []
  }

  /// - Returns: an encoded `WireAccess`.
  func allocate(_ ids: [String]) async throws -> Data {
    guard let access: WireAccess = try await callForContainer("Allocate", WireNames.with { $0.names = ids }) else {
      throw failure("Allocate", "the response has no container")
    }
    let paths = access.mounts.flatMap { [$0.hostPath, $0.containerPath] } + access.nodes.map(\.hostPath)
    if let path = paths.first(where: { !$0.hasPrefix("/") }) {
      throw failure("Allocate", "the path \"\(path.prefix(256))\" is not absolute")
    }
    let encoded = try access.serializedData()
    guard encoded.count <= DeviceManager.Limits.accessBytes else {
      throw failure("Allocate", "the response exceeds \(DeviceManager.Limits.accessBytes) bytes")
    }
    return encoded
  }

  func preStart(_ ids: [String]) async throws {
    do {
      let _: WireEmpty = try await client.call(
        "PreStartContainer", WireNames.with { $0.names = ids }, timeout: DeviceManager.Limits.call)
    } catch {
      throw failure("PreStartContainer", error)
    }
  }

  /// The methods take several containers, but kubelet always sends one, and plug-ins rely on that.
  private func callForContainer<Response: Message>(_ method: String, _ request: some Message) async throws -> Response?
  {
    do {
      let list: WireList = try await client.call(method, WireList([request]), timeout: DeviceManager.Limits.call)
      return try list.items.first.map { try Response(serializedBytes: $0) }
    } catch {
      throw failure(method, error)
    }
  }

  private func failure(_ method: String, _ cause: Any) -> DeviceError {
    DeviceError("device plugin \(resource): \(method): \(cause)")
  }
}

extension WireList {
  init(_ messages: [some Message]) throws {
    self.init()
    items = try messages.map { try $0.serializedData() }
  }
}
