import Foundation
import TestKit
import Testing

/// Imports point down. SwiftPM lets a file import what its target doesn't declare, if something else brings it in; and it
/// knows nothing of layers.
@Suite struct LayeringTests {
  /// The system's own modules.
  static let system: Set<String> = [
    "Dispatch", "Foundation", "FoundationEssentials", "Glibc", "Synchronization", "_Concurrency",
  ]

  /// What every member must come to the same answer with: no I/O, no clock, no concurrency, nothing that differs
  /// between two processes.
  static let pure = ["Primitives", "EtcdWire", "Raft", "MVCC", "ClusterPlan"]
  static let forbiddenInPure = [
    "Hasher(", " Date(", "Foundation.Date", "ContinuousClock", "SuspendingClock", "Task {", "async ", "await ",
    "SystemRandomNumberGenerator", ".random(in:", "Double(", ": Double", ": Float", "print(",
  ]

  static let targets = Manifest.ours.targets.values.filter { $0.folder != nil }.sorted { $0.name < $1.name }
  static let swiftTargets = targets.filter { $0.folder != "System" }.map(\.name)

  @Test func theManifestIsRead() throws {
    let replica = try #require(Manifest.ours.targets["Replica"])
    #expect(replica.folder == "Store")
    #expect(replica.dependencies.isSuperset(of: ["Raft", "MVCC", "Persistence"]))
    #expect(Manifest.ours.targets["HTTP2"]?.dependencies.contains("NIOCore") == true)
    #expect(Self.swiftTargets.count > 25)
  }

  @Test(arguments: swiftTargets)
  func filesImportWhatTheirTargetDeclares(target: String) throws {
    let target = try #require(Manifest.ours.targets[target])
    let files = try target.files()
    #expect(!files.isEmpty, "no sources found for \(target.name)")
    var allowed = target.dependencies
    // Yams brings libyaml, and has no product for it.
    if allowed.contains("Yams") { allowed.insert("CYaml") }
    if !Self.pure.contains(target.name) { allowed.formUnion(Self.system) }
    for (name, text) in files {
      for module in Self.imports(in: text) where !allowed.contains(module) {
        Issue.record("\(name) imports \(module), which \(target.name) doesn't declare in Package.swift")
      }
    }
  }

  /// A line that starts with `import`, behind attributes or an access level.
  static func imports(in text: String) -> [String] {
    text.matches(
      of:
        /(?m)^(?:(?:@\w+(?:\([^)]*\))?|public|package|internal|private) )*import (?:(?:struct|class|enum|func) )?(\w+)/
    ).map { String($0.1) }
  }

  // MARK: Docs/Architecture.md

  /// The rows of its tables of modules, from the lowest layer up: folder, module, and where to start reading.
  static let rows: [(folder: String, module: String, start: String)] = {
    let path = Peers.repository + "/Docs/Architecture.md"
    guard let text = try? String(contentsOfFile: path, encoding: .utf8) else { return [] }
    var folder = ""
    return text.split(separator: "\n").compactMap { line in
      if let heading = line.firstMatch(of: /^### `Sources\/([\w\/]+)`/) { folder = String(heading.1) }
      if line.hasPrefix("## ") { folder = "" }
      guard !folder.isEmpty, let row = line.firstMatch(of: /^\| `([\w-]+)` \|.*\| (?:`([^`]*)`)? ?\|$/) else {
        return nil
      }
      return (folder, String(row.1), row.2.map(String.init) ?? "")
    }
  }()

  @Test("Docs/Architecture.md names every module where it is, and a file to start with that exists")
  func everyModuleIsExplained() {
    #expect(Self.rows.map(\.module).sorted() == Self.targets.map(\.name).sorted())
    for row in Self.rows {
      let target = Manifest.ours.targets[row.module]
      #expect(target?.path == "Sources/\(row.folder)/\(row.module)")
      let start = "\(Peers.repository)/\(target?.path ?? "")/\(row.start)"
      #expect(!row.start.isEmpty && FileManager.default.fileExists(atPath: start), "\(row.module): \(row.start)?")
    }
  }

  @Test("What a module depends on stands above it; the store and the orchestrator don't know each other")
  func importsPointDown() {
    let place = Dictionary(uniqueKeysWithValues: Self.rows.enumerated().map { ($1.module, $0) })
    for target in Self.targets {
      for name in target.dependencies {
        guard let dependency = Manifest.ours.targets[name], let folder = dependency.folder else { continue }
        #expect(
          place[name] ?? .max < place[target.name] ?? -1, "\(target.name) depends on \(name), which stands below it")
        #expect(
          Set([folder, target.folder]) != ["Store", "Orchestrator"], "\(target.name) depends on \(name)")
      }
    }
  }

  /// All that is compiled before a target.
  static func closure(of name: String) -> Set<String> {
    var (found, open): (Set<String>, [String]) = ([], [name])
    while let next = open.popLast() {
      if found.insert(next).inserted { open += Manifest.ours.targets[next]?.dependencies ?? [] }
    }
    return found
  }

  @Test(arguments: ["Scheduler", "ServiceProxy", "Ingress", "ClusterDNS", "Images", "Containers", "Manifests"])
  func aChangeInValidationDoesNotRebuild(target: String) {
    // The scheduler evaluates the selectors of devices.
    let needed: Set = target == "Scheduler" ? ["KubeAPI", "CEL"] : ["KubeAPI"]
    #expect(Self.closure(of: target).intersection(["KubeAPI", "KubeSchema", "CEL"]) == needed)
  }

  /// `Package.swift` says why, at `APICensus`.
  @Test func theModuleThatIsLinkedFirstIsOptimized() {
    #expect(Self.closure(of: "martlet").min() == "APICensus")
  }

  @Test func theStoresProgramBuildsNoOrchestrator() {
    let folders = Self.closure(of: "martlet-store").compactMap { Manifest.ours.targets[$0]?.folder }
    #expect(Set(folders) == ["System", "Shared", "Store", "Commands"])
  }

  @Test(arguments: ["martlet", "martlet-store"]) func aProgramIsOnlyItsMain(target: String) throws {
    #expect(try Manifest.ours.targets[target]?.files().map(\.name) == ["\(target)/main.swift"])
  }

  // MARK: Sources

  @Test(arguments: pure)
  func pureTargetsUseNothingThatDiffersBetweenMembers(target: String) throws {
    for (name, text) in try #require(Manifest.ours.targets[target]).files() {
      for line in text.split(separator: "\n")
      where !line.drop(while: { $0 == " " }).hasPrefix("//") {
        for word in Self.forbiddenInPure {
          #expect(!line.contains(word), "\(name) uses \(word): \(line)")
        }
      }
    }
  }

  /// `RunningProgram` says why. The two exceptions start their children from a program's only thread.
  @Test func nothingUsesFoundationsProcess() throws {
    let files = try Manifest.ours.targets.values.filter { $0.name != "ArchitectureTests" }.flatMap { try $0.files() }
    let users = files.filter { strstr($0.text, " Process()") != nil || strstr($0.text, " Process.run(") != nil }
    #expect(users.map(\.name).sorted() == ["martlet-bench/Probe.swift", "martlet-faults/Isolation.swift"])
  }

  /// A client or server that made its own handler would verify peers by other rules. The Ingress asks for no
  /// certificates.
  @Test func onlyOneModuleAddsTLSToConnections() throws {
    let calls = ["NIOSSLClientHandler(", "NIOSSLServerHandler(", "makeClientConfiguration"]
    let users = try Self.targets.flatMap { try $0.files() }.filter { file in
      calls.contains { strstr(file.text, $0) != nil }
    }
    #expect(users.map(\.name).filter { !$0.hasPrefix("TLSTrust/") } == ["ReverseProxy/ProxyServer.swift"])
  }

  /// Inside of such a module, `Module.Type` would mean a member of the type.
  @Test func noTypeSharesItsTargetsName() throws {
    for target in Self.targets {
      let declaration = try Regex("\\b(struct|class|enum|actor|protocol) \(target.name)\\b[^(]*\\{")
      for (name, text) in try target.files() {
        // The regular expression is slow, and few lines have the name at all.
        for line in text.split(separator: "\n")
        where line.contains(target.name) && !line.contains("//") && line.contains(declaration) {
          Issue.record("\(name) declares a type named like its target: \(line)")
        }
      }
    }
  }
}
