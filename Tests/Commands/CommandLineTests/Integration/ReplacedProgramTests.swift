import Foundation
import TestKit
import Testing

@Suite(.needs("martlet")) struct ReplacedProgramTests {
  @Test func aPartRestartsAsTheSupervisorsOwnProgram() throws {
    let (folder, files): (TestFolder, FileManager) = (TestFolder(), .default)
    let (path, data): (String, String) = (folder.path + "/martlet", folder.path + "/data")
    let built: String = try #require(Peers.martlet).path
    try files.copyItem(atPath: URL(filePath: built).resolvingSymlinksInPath().path, toPath: path)
    let port: Int = try Loopback.freePorts(inARow: 3)
    let up: RunningProgram = try Program(path: path).start([
      "up", "--no-node", "--advertise-address=127.0.0.1", "--data-dir=\(data)", "--store-ports=\(port)",
      "--api-port=\(port + 2)",
    ])
    defer {
      up.signal(SIGTERM)
      _ = up.waitUntilExit(seconds: 60)
      withExtendedLifetime(folder) {}
    }
    try #require(waitUntil(seconds: 90) { up.output.contains("The cluster is ready") }, "\(up.errors)")
    func servers() -> [Int32] {
      let names: [String] = (try? files.contentsOfDirectory(atPath: data + "/run")) ?? []
      return names.filter { $0.hasPrefix("apiserver.") }.compactMap { Int32($0.split(separator: ".")[1]) }
    }
    func program(of pid: Int32) -> String? { try? files.destinationOfSymbolicLink(atPath: "/proc/\(pid)/exe") }

    // Like an earlier release, this program fails when it gets the supervisor's arguments.
    try files.removeItem(atPath: path)
    try files.createSymbolicLink(atPath: path, withDestinationPath: "/bin/false")
    let old: Int32 = try #require(servers().first)
    let own: String = try #require(program(of: up.processID))
    kill(old, SIGKILL)
    let isRestarted: Bool = waitUntil(seconds: 30) { servers().contains { $0 != old && program(of: $0) == own } }
    #expect(isRestarted, "\(up.errors)")
    func name(of pid: Int32) -> String? { try? String(contentsOfFile: "/proc/\(pid)/comm", encoding: .utf8) }
    #expect(waitUntil(seconds: 10) { servers().contains { $0 != old && name(of: $0) == "martlet\n" } })
  }
}
