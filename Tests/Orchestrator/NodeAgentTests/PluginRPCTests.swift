import Foundation
import HTTP2
import Logging
import SwiftProtobuf
import Synchronization
import TestKit
import Testing

@testable import PluginRPC

@Suite(.timeLimit(.minutes(2)))
struct PluginRPCTests {
  private typealias Empty = Pluginregistration_Empty
  private typealias Info = Pluginregistration_PluginInfo

  private final class Journal: PluginHandler {
    let lines = Mutex<[String]>([])

    func add(_ line: String) { lines.withLock { $0.append(line) } }
    func register(_ plugin: PluginInfo) { add("+" + plugin.name) }
    func deregister(_ plugin: PluginInfo) { add("-" + plugin.name) }

    func wait(for text: String) async throws {
      while !lines.withLock({ $0.contains { $0.contains(text) } }) { try await Task.sleep(for: .milliseconds(10)) }
    }
  }

  private let journal = Journal()

  private func serve(_ socket: String, info: @escaping @Sendable () async throws -> Info) async throws -> () -> Void {
    let methods: [String: RPCServer.Method] = [
      "/pluginregistration.Registration/GetInfo": .unary { (_: Empty) in try await info() },
      "/pluginregistration.Registration/NotifyRegistrationStatus": .unary {
        (status: Pluginregistration_RegistrationStatus) in
        journal.add(status.error)
        return Empty()
      },
    ]
    let server = Task { try await RPCServer.serve(socket: socket, methods: methods) }
    while await failure(socket, "Unknown")?.code != .unimplemented { try await Task.sleep(for: .milliseconds(10)) }
    return server.cancel
  }

  private func failure(_ socket: String, _ method: String, timeout: Duration = .seconds(60)) async -> RPCError? {
    let client = RPCClient(socket: "unix://" + socket, service: "pluginregistration.Registration")
    do { let _: Info = try await client.call(method, Empty(), timeout: timeout) } catch { return error }
    return nil
  }

  @Sendable private func hang() async throws -> Info {
    try await Task.sleep(for: .seconds(600))
    return Info()
  }

  @Test func failuresHaveTheirCodes() async throws {
    let directory = TestFolder()
    let deep = directory.path + "/" + String(repeating: "d", count: 120)
    try FileManager.default.createDirectory(atPath: deep, withIntermediateDirectories: true)
    let stops = [
      try await serve(deep + "/wrong") { throw RPCError(.notFound, "no such disk: é") },
      try await serve(deep + "/slow", info: hang),
    ]
    defer { for stop in stops { stop() } }
    #expect(
      await failure(deep + "/wrong", "GetInfo")?.description == "rpc error: code = NotFound desc = no such disk: é")
    #expect(await failure(deep + "/slow", "GetInfo", timeout: .milliseconds(50))?.code == .deadlineExceeded)
    #expect(await failure(directory.path + "/dead", "GetInfo")?.code == .unavailable)
  }

  @Test func pluginsComeAndGoBesideOneThatHangs() async throws {
    let directory = TestFolder()
    var stops = [
      try await serve(directory.path + "/a", info: hang),
      try await serve(directory.path + "/b") { .with { ($0.type, $0.name) = ("CSIPlugin", "first") } },
      try await serve(directory.path + "/c") { .with { ($0.type, $0.name) = ("Other", "odd") } },
    ]
    defer { for stop in stops { stop() } }
    let registry = PluginRegistry(
      directory: directory.path, handlers: ["CSIPlugin": journal], period: .milliseconds(20),
      logger: Logger(label: "test"))
    stops.append(Task { await registry.run() }.cancel)
    try await journal.wait(for: "+first")
    try await journal.wait(for: #"odd: plug-ins of the type "Other" are not supported"#)
    stops.append(try await serve(directory.path + "/b") { .with { ($0.type, $0.name) = ("CSIPlugin", "second") } })
    try await journal.wait(for: "+second")
    try FileManager.default.removeItem(atPath: directory.path + "/b")
    try await journal.wait(for: "-second")
    let changes = journal.lines.withLock { $0.filter { $0.hasPrefix("+") || $0.hasPrefix("-") } }
    #expect(changes == ["+first", "-first", "+second", "-second"])
  }
}
