import Foundation
import Testing

/// Code that runs in the cluster simulator must get the time and random numbers from `HostEnvironment`.
@Suite struct HostEnvironmentTests {
  static let direct = [
    "ContinuousClock", "SuspendingClock", "clock_gettime", " Date()", "(Date()", "Date.now", "SinceNow", "DispatchTime",
    "NIODeadline", "Task.sleep", "usleep(", "scheduleTask(", "scheduleRepeated", "asyncAfter(", " UUID()",
    "SystemRandomNumberGenerator", ".random(in:", "Bool.random()", ".randomElement()", ".shuffled()", ".shuffle()",
  ]

  /// Exempt files: they use real sockets, so the simulator never runs them.
  static let sockets: Set<String> = [
    "RequestHandlers/NodeConnection.swift", "RequestHandlers/NodeUpgrade.swift", "Controllers/NodeAddressProof.swift",
    "NodeAgent/GRPCHealthCheck.swift", "NodeAgent/DoctorSocket.swift", "ServiceProxy/DatagramForwarder.swift",
    "ServiceProxy/Frontend.swift", "ServiceProxy/SessionAffinity.swift", "ServiceProxy/UserspaceProxy.swift",
  ]

  static func directCalls(in text: String) -> [Substring] {
    let words = direct.filter { strstr(text, $0) != nil }
    return text.split(separator: "\n").filter { line in
      words.contains { line.contains($0) } && !line.contains("using: &") && !line.drop { $0 == " " }.hasPrefix("//")
    }
  }

  @Test(arguments: [
    "KubeClient", "Controllers", "Scheduler", "NodeAgent", "RequestHandlers", "APICensus", "APIServer",
    "VolumeMounts", "ServiceProxy",
  ])
  func noDirectClockSleepOrRandomNumber(target: String) throws {
    for (name, text) in try #require(Manifest.ours.targets[target]).files() where !Self.sockets.contains(name) {
      #expect(Self.directCalls(in: text) == [], "\(name)")
    }
  }

  @Test(arguments: ["try await Task.sleep(for: x)", "let a = ContinuousClock.now", "f(Int.random(in: 0...9))"])
  func aDirectCallIsFound(line: String) { #expect(Self.directCalls(in: line).count == 1) }

  @Test func theShippedProgramBuildsNoSimulator() {
    #expect(!LayeringTests.closure(of: "martlet").contains { Manifest.ours.targets[$0]?.folder == "Testing" })
  }
}
