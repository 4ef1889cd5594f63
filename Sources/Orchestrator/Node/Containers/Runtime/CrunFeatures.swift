import Foundation
import Linux

/// What the installed crun can do, by the output of `crun --version`. `crun features` came only with 1.8.6.
///
/// A crun that was built without libcap or libseccomp accepts capabilities and profiles, and ignores them.
public struct CrunFeatures: Sendable, Equatable {
  /// Nil if the output names none.
  let version: String?
  /// The parts that it was built with, such as `+SECCOMP`.
  private let parts: Set<String>

  init(output: String) {
    let words: [String] = output.split(whereSeparator: \.isWhitespace).map(String.init)
    version = words.starts(with: ["crun", "version"]) ? words.dropFirst(2).first : nil
    parts = Set(words.filter { $0.hasPrefix("+") })
  }

  /// Runs the crun of the `PATH`. Blocks.
  public static func ask() throws(PreparationError) -> CrunFeatures {
    do {
      return CrunFeatures(output: String(decoding: try SystemProgram("crun").output(["--version"]), as: UTF8.self))
    } catch { throw PreparationError("crun doesn't run: \(error)") }
  }

  /// A build without a release's number counts as new.
  private func isAtLeast(_ least: Int...) -> Bool {
    let numbers: [Int] = (version ?? "").split(whereSeparator: { !$0.isNumber }).prefix(2).compactMap { Int($0) }
    return numbers.count < 2 || !numbers.lexicographicallyPrecedes(least)
  }

  private func lacks(_ part: String) -> Bool { !parts.isEmpty && !parts.contains(part) }

  /// Whether it knows the mount option `rro`. An older one ignores it.
  var knowsRecursiveReadOnly: Bool { isAtLeast(1, 4) }
  /// Whether an exec gets its own user's `HOME`, and not root's.
  var findsHomeOfExec: Bool { isAtLeast(1, 5) }

  /// Whether it was built without libseccomp, so that the node refuses containers that have a seccomp profile.
  public var lacksSeccomp: Bool { lacks("+SECCOMP") }

  /// Why this crun can confine no container; nil if it can.
  public func problem(on cgroups: Cgroups) -> String? {
    if lacks("+CAP") { return "crun was built without libcap, so it would ignore containers' users and capabilities" }
    guard cgroups == .version2, lacks("+EBPF") else { return nil }
    return "crun was built without eBPF, so it can't keep containers from the machine's devices"
  }

  /// - Throws: if a container would run without a restriction that its configuration has.
  func check(_ configuration: ContainerConfiguration, on cgroups: Cgroups) throws(RuntimeError) {
    func refuse(_ text: String) -> RuntimeError { RuntimeError(.invalidConfiguration, "Cannot enforce " + text) }
    let (security, resources) = (configuration.security, configuration.resources)
    if lacksSeccomp, !security.isPrivileged, security.filtersSystemCalls || security.systemCallProfile != nil {
      throw refuse("the seccomp profile: crun was built without libseccomp")
    }
    let ofPod: ContainerConfiguration.Resources = .init(limitsOf: resources.podSpecification)
    if cgroups == .none, [resources, ofPod].contains(where: { $0.memoryLimitBytes != nil || $0.cpuQuota != nil }) {
      throw refuse("limits of CPU and memory: \(Cgroups.root) has no cgroups that can be written; see 'martlet doctor'")
    }
  }
}
