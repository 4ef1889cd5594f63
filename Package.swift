// swift-tools-version: 6.2
import Foundation
import PackageDescription

// The modules, from the lowest layer up. `Docs/Architecture.md` explains each. `Tests/ArchitectureTests` checks that page
// against this list, and every file's imports against what its module uses.

// MARK: - Other packages

// SwiftPM reads a dependency's manifest first out of its clone, whose root it calls "/", and then among its checkouts.
let isDependency =
  Context.packageDirectory == "/"
  || (Context.packageDirectory.split(separator: "/").dropLast().last == "checkouts"
    && FileManager.default.fileExists(atPath: "\(Context.packageDirectory)/../../repositories"))

let package = Package(
  name: "martlet",
  platforms: [.macOS(.v15)],
  // A dependant resolves only the packages that these need. SwiftPM adds a product for each executable by itself.
  products: [.library(name: "EtcdClient", targets: ["EtcdClient"])],
  dependencies: [
    tested("https://github.com/apple/swift-argument-parser", "1.8.2"),
    tested("https://github.com/apple/swift-asn1", "1.7.4"),
    tested("https://github.com/apple/swift-certificates", "1.21.1"),
    tested("https://github.com/apple/swift-crypto", "4.5.2"),
    tested("https://github.com/apple/swift-log", "1.16.2"),
    tested("https://github.com/apple/swift-nio", "2.101.2"),
    // `CX509` includes this package's private BoringSSL headers (`CNIOBoringSSL_*.h`), which any version may change.
    // After raising the version, check that `CX509` compiles, and run the tests of TLS.
    tested("https://github.com/apple/swift-nio-ssl", "2.37.6"),
    // Nothing here uses its two default traits. SwiftPM passes them in a random order, which compiles it again.
    .package(url: "https://github.com/apple/swift-protobuf", exact: "1.39.0", traits: []),
    tested("https://github.com/HdrHistogram/hdrhistogram-swift", "0.2.0"),
    tested("https://github.com/jpsim/Yams", "6.2.2"),
  ]
)

let packageOfModule: [String: String] = [
  "ArgumentParser": "swift-argument-parser", "SwiftASN1": "swift-asn1", "X509": "swift-certificates",
  "Crypto": "swift-crypto", "_CryptoExtras": "swift-crypto", "Logging": "swift-log", "NIOCore": "swift-nio",
  "NIOPosix": "swift-nio", "NIOHTTP1": "swift-nio", "NIOWebSocket": "swift-nio", "NIOEmbedded": "swift-nio",
  "NIOTLS": "swift-nio", "NIOSSL": "swift-nio-ssl", "SwiftProtobuf": "swift-protobuf",
  "Histogram": "hdrhistogram-swift", "Yams": "Yams",
]

// MARK: - Settings

func inRelease(_ flags: String...) -> [SwiftSetting] { [.unsafeFlags(flags, .when(configuration: .release))] }

// `struct stat` belongs to the module that the compiler happens to load first. Beside Foundation that may be
// CoreFoundation, which can't be imported, so modules that use both can't require an import for every member.
let looseImports: [SwiftSetting] = [
  .swiftLanguageMode(.v6), .treatAllWarnings(as: .error), .enableUpcomingFeature("ExistentialAny"),
]
let strict: [SwiftSetting] = looseImports + [.enableUpcomingFeature("MemberImportVisibility")]
let internalImports: [SwiftSetting] = [.enableUpcomingFeature("InternalImportsByDefault")]
// A request to the API server passes through dozens of async functions, and each would look up its executor again.
let staysOnExecutor: [SwiftSetting] = [.enableUpcomingFeature("NonisolatedNonsendingByDefault")]

// Tests run against the release build, so that the project is compiled once. They import its modules with `@testable`.
let testable: [SwiftSetting] = isDependency ? [] : inRelease("-enable-testing")

// On the write path a quarter of a request went to exclusivity checks and to unspecialised generics
// across module borders (`Docs/Internals/Decisions/0001-compiler-flags.md`). Modules that only executables import are
// not offered for inlining: that gains nothing, and takes minutes to compile.
let noExclusivityChecks: [SwiftSetting] = inRelease("-enforce-exclusivity=unchecked")
let inlinable: [SwiftSetting] = noExclusivityChecks + inRelease("-cross-module-optimization")
// Unoptimized, a seed of the simulator takes a minute. So debug builds optimize the store's core, and keep its assertions.
let optimizedInDebug: [SwiftSetting] =
  isDependency ? [] : [.unsafeFlags(["-O", "-assert-config", "Debug"], .when(configuration: .debug))]

// Optimizing takes most of a build's time. Most tests, and code that seldom runs, are not optimized. Code that mostly
// waits for the kernel is optimized for size. The second flag saves a process that would check each declaration again.
let unoptimized: [SwiftSetting] = inRelease("-Onone", "-no-emit-module-separately-wmo")
let optimizedForSize: [SwiftSetting] = inRelease("-Osize")

// The product runs where no Swift is installed: the runtime and Foundation are in it. `--static-swift-stdlib` would do the
// same, but only for who remembers to say it.
// `Scripts/package` names a file with more flags. They change the link alone, so nothing is compiled again.
let selfContained: [LinkerSetting] = [
  .unsafeFlags(
    (Context.environment["LINK_FLAGS_FILE"].map { ["@" + $0] } ?? []) + [
      "-static-stdlib", "-use-ld=lld", "-lFoundationInternationalization", "-l_FoundationICU", "-l_FoundationCShims",
      "-l_FoundationCollections", "-lCoreFoundation", "-lstdc++",
      // See `ThreadPriority.c`.
      "-Xlinker", "--wrap=setpriority",
    ])
]
// `sanitize-runtime.c` can only stand in front of a shared Swift runtime.
let hasSharedRuntime: Bool = Context.environment["SHARED_RUNTIME"] != nil
let wrapsMalloc: [LinkerSetting] = [
  .unsafeFlags(["malloc", "posix_memalign", "free"].flatMap { ["-Xlinker", "--wrap=\($0)"] })
]

// MARK: - Modules

folder("Sources/System") {
  cLibrary("CProcessor")
  cLibrary("CLinux")
  systemLibrary("CLZ4", pkgConfig: "liblz4", debian: "liblz4-dev")
  cLibrary("CWebPage")
  systemLibrary("CZlib", pkgConfig: "zlib", debian: "zlib1g-dev")
  systemLibrary("CZstd", pkgConfig: "libzstd", debian: "libzstd-dev")
  systemLibrary("CCrypt", debian: "libcrypt-dev")
  systemLibrary("CMalloc", debian: "libc6-dev")
  cLibrary("CThreadCache", link: wrapsMalloc)
  cLibrary("CStateHeap")
  cLibrary("CSwiftRuntime")
  systemLibrary("CResolve", debian: "libc6-dev")
  systemLibrary("CEpoll", debian: "libc6-dev")
  cLibrary("CX509").uses("NIOSSL")
}

folder("Sources/Shared") {
  library("Primitives", strict + inlinable + optimizedInDebug).uses("CProcessor")
  library("HostEnvironment", looseImports + inlinable).uses("CSwiftRuntime")
  library("EtcdWire", strict + inlinable + optimizedInDebug).uses("Primitives")
  library("EtcdProto", optimizedForSize, data: ["Protos"]).uses("SwiftProtobuf")
  library("Compression").uses("CZlib")
  library("Prometheus")
  library("DNS").uses("CResolve Primitives")
  library("TextFiles")
  library("YAMLReader", strict + optimizedForSize).uses("Primitives Yams")
  library("LargeFiles")
  library("Linux", looseImports + optimizedForSize).uses("HostEnvironment CLinux Primitives TextFiles NIOPosix")
    .uses("CSwiftRuntime")
  library("Diagnostics", strict + unoptimized).uses("Compression Linux Primitives ArgumentParser Logging NIOCore")
  library("TLSTrust", looseImports + optimizedForSize)
    .uses("CX509 Primitives TextFiles NIOCore NIOPosix NIOSSL NIOTLS")
  library("PKI", strict + optimizedForSize).uses("TextFiles Primitives X509 SwiftASN1 Crypto _CryptoExtras TLSTrust")
  library("EventLoops", strict + noExclusivityChecks).uses("HostEnvironment NIOCore")
  library("HTTP2", strict + inlinable).uses("Primitives Compression NIOCore")
  library("HTTP1Client", strict + inlinable)
    .uses("HostEnvironment EventLoops Primitives NIOCore NIOPosix NIOHTTP1 NIOSSL TLSTrust")
  library("HTTPServer", strict + inlinable)
    .uses("Compression EventLoops HTTP2 Primitives NIOCore NIOPosix NIOHTTP1 NIOWebSocket NIOTLS NIOSSL Crypto Logging")
    .uses("TLSTrust")
  library("SPDY").uses("Compression HTTPServer")
  library("EtcdTransport", strict + inlinable + staysOnExecutor)
    .uses("Primitives EtcdWire EventLoops HTTP2 NIOCore NIOPosix NIOSSL TLSTrust HostEnvironment")
  library("EtcdClient", strict + internalImports).uses("Primitives EtcdWire EtcdTransport HTTP2 TextFiles")
  library("EtcdMessages", strict + inlinable).uses("Primitives EtcdProto EtcdTransport HTTP2 NIOPosix SwiftProtobuf")
  library("Cron", strict + optimizedForSize).uses("Primitives")
  library("ObjectStorage", looseImports + unoptimized)
    .uses("Diagnostics HTTP1Client Primitives TextFiles Crypto NIOCore NIOSSL TLSTrust")
  library("SnapshotStorage", looseImports + unoptimized)
    .uses("Cron LargeFiles Linux ObjectStorage Primitives Prometheus TextFiles Crypto Logging HostEnvironment")
}

folder("Sources/Store") {
  library("Raft", strict + inlinable + optimizedInDebug).uses("Primitives")
  library("MVCC", strict + inlinable + optimizedInDebug).uses("CProcessor CStateHeap Primitives EtcdWire")
  library("Persistence", strict + inlinable + optimizedInDebug).uses("Primitives Raft CLZ4 LargeFiles")
  library("Bolt", strict + noExclusivityChecks).uses("Primitives")
  library("EtcdStorage", strict + noExclusivityChecks).uses("Primitives EtcdWire MVCC Bolt")
  library("Replica", strict + inlinable + optimizedInDebug)
    .uses("Primitives EtcdWire Raft MVCC Persistence EtcdStorage LargeFiles")
  library("Archive", strict + noExclusivityChecks).uses("Primitives EtcdWire Raft MVCC Persistence Replica")
  library("EtcdMove", looseImports + optimizedForSize)
    .uses("Primitives EtcdWire EtcdProto EtcdTransport EtcdMessages MVCC EtcdStorage Replica Linux NIOPosix Crypto")
    .uses("Logging SwiftProtobuf")
  library("PooledLoops", looseImports + noExclusivityChecks).uses("CEpoll HostEnvironment Primitives NIOCore")
  library("PeerTransport", strict + noExclusivityChecks)
    .uses("Primitives Raft Replica PooledLoops NIOCore NIOPosix Logging TLSTrust")
  library("TransportSecurity", looseImports + optimizedForSize)
    .uses("TextFiles Primitives NIOCore NIOPosix NIOTLS NIOSSL X509 SwiftASN1 Crypto Logging TLSTrust")
  library("EtcdServer", strict + noExclusivityChecks)
    .uses("Primitives Compression EtcdWire EtcdProto MVCC Replica HTTP2 TransportSecurity CCrypt Prometheus TextFiles")
    .uses("PKI NIOCore NIOPosix NIOHTTP1 NIOWebSocket X509 SwiftASN1 Crypto _CryptoExtras Logging SwiftProtobuf")
    .uses("PooledLoops")
  library("StoreMember", strict + unoptimized)
    .uses("CMalloc DNS Diagnostics EtcdMessages EtcdMove EtcdProto EtcdServer EtcdStorage EtcdTransport Linux MVCC")
    .uses("PeerTransport Persistence Primitives Replica TextFiles TransportSecurity CStateHeap CThreadCache Prometheus")
    .uses("SnapshotStorage Crypto Logging NIOCore NIOPosix YAMLReader Archive LargeFiles Raft HostEnvironment")
    .uses("PooledLoops")
}

folder("Sources/Orchestrator/API") {
  library("ZoneInfo", looseImports + optimizedForSize).uses("Primitives")
  library("Patterns", strict + noExclusivityChecks)
  library("CEL", strict + inlinable).uses("Primitives Patterns")
  library("KubeAPI", strict + inlinable).uses("Primitives Cron")
  library("KubeCEL", strict + noExclusivityChecks).uses("CEL KubeAPI Patterns Primitives")
  library("KubeSchema", strict + inlinable).uses("CEL KubeAPI KubeCEL Patterns Primitives")
  library("KubeDiscovery", strict + optimizedForSize).uses("KubeAPI KubeSchema")
  library("CommonKinds", strict + inlinable).uses("KubeAPI KubeCEL KubeSchema Primitives")
  library("KubeKinds", strict + unoptimized)
    .uses("CEL KubeAPI Primitives Patterns CommonKinds KubeDiscovery KubeSchema")
  library("KubeYAML").uses("KubeAPI TextFiles YAMLReader Yams")
  library("ClusterHealth", strict + optimizedForSize).uses("KubeAPI")
  library("HealthEvidence", strict + unoptimized).uses("ClusterHealth KubeAPI")
  library("LocalVolumeRules", strict + optimizedForSize).uses("KubeAPI Primitives")
  library("ClusterSettings", strict + staysOnExecutor + unoptimized).uses("Primitives Crypto")
  library("KubeClient", looseImports + inlinable)
    .uses("HostEnvironment KubeAPI KubeYAML EventLoops HTTP1Client Prometheus TextFiles Linux Primitives HTTPServer")
    .uses("NIOCore NIOPosix NIOSSL Logging TLSTrust")
}

folder("Sources/Orchestrator/Network") {
  library("Netfilter", strict + optimizedForSize).uses("CLinux Linux Primitives")
  library("NodeNetwork", looseImports + optimizedForSize)
    .uses("Linux KubeAPI KubeClient Netfilter Primitives CLinux Logging HostEnvironment")
  library("IngressRules").uses("KubeAPI TextFiles HTTP1Client Patterns Primitives NIOSSL")
  library("Reachability", strict + unoptimized).uses("IngressRules KubeAPI Primitives NIOSSL NodeNetwork")
  library("ClusterDNS", looseImports + optimizedForSize)
    .uses("CLinux DNS HTTP1Client KubeAPI KubeClient Linux Primitives TextFiles Netfilter Prometheus Logging NIOCore")
    .uses("NIOPosix ClusterHealth HostEnvironment")
  library("ServiceProxy")
    .uses("HostEnvironment KubeAPI KubeClient Netfilter Linux Primitives NodeNetwork NIOCore NIOPosix Logging")
  library("ReverseProxy", strict + noExclusivityChecks)
    .uses("CLinux Primitives HTTP2 Linux Patterns NIOCore NIOPosix NIOHTTP1 NIOTLS NIOSSL Logging TLSTrust")
    .uses("EventLoops")
  library("Ingress", strict + optimizedForSize)
    .uses("KubeAPI KubeClient IngressRules ReverseProxy PKI Primitives CCrypt HTTP1Client NodeNetwork Patterns X509")
    .uses("SwiftASN1 Crypto NIOSSL Logging NIOCore TLSTrust HostEnvironment")
}

folder("Sources/Orchestrator/ControlPlane") {
  library("Scheduler", strict + noExclusivityChecks)
    .uses("HostEnvironment Primitives KubeAPI KubeClient CEL KubeCEL Logging")
  library("RequestHandlers", strict + noExclusivityChecks + staysOnExecutor)
    .uses("HostEnvironment Primitives KubeAPI KubeYAML PKI HTTP1Client EtcdTransport HTTPServer ClusterSettings")
    .uses("Compression Prometheus IngressRules EtcdWire SPDY EventLoops CLZ4 TextFiles KubeKinds Linux ZoneInfo CEL")
    .uses("KubeClient X509 SwiftASN1 Crypto _CryptoExtras NIOCore NIOPosix NIOHTTP1 NIOSSL NIOTLS Logging CommonKinds")
    .uses("KubeDiscovery KubeSchema TLSTrust YAMLReader")
  // The linker keeps the first copy of each helper that the compiler generates, such as the one that copies a `Value`,
  // and takes modules in alphabetical order. So the first module must be an optimized one.
  library("APICensus", strict + noExclusivityChecks + staysOnExecutor)
    .uses("HostEnvironment KubeAPI KubeKinds KubeSchema RequestHandlers ClusterHealth LocalVolumeRules IngressRules")
    .uses("HealthEvidence NodeNetwork Primitives Reachability KubeClient")
  library("APIServer", strict + unoptimized + staysOnExecutor)
    .uses("HostEnvironment Primitives KubeAPI KubeYAML PKI HTTP1Client EtcdTransport HTTPServer ClusterSettings")
    .uses("Prometheus CWebPage EtcdWire Scheduler EventLoops TextFiles KubeKinds Linux Reachability KubeClient X509")
    .uses("SwiftASN1 Crypto _CryptoExtras NIOPosix Logging CommonKinds KubeDiscovery KubeSchema RequestHandlers")
    .uses("APICensus ClusterHealth IngressRules LocalVolumeRules HealthEvidence")
  library("Controllers", strict + noExclusivityChecks)
    .uses("HostEnvironment Primitives KubeAPI KubeClient IngressRules PKI KubeKinds HTTP1Client ZoneInfo NodeNetwork")
    .uses("Crypto Logging SwiftASN1 X509 NIOCore NIOPosix NIOSSL NIOTLS CommonKinds KubeSchema TLSTrust")
    .uses("LocalVolumeRules ClusterSettings")
  library("Manifests", looseImports + optimizedForSize)
    .uses("Primitives KubeAPI KubeYAML KubeClient TextFiles Crypto Logging HostEnvironment Linux")
}

folder("Sources/Orchestrator/Node") {
  library("PluginRPC", looseImports + unoptimized, data: ["Protos"])
    .uses("Primitives HTTP2 HTTP1Client Linux Logging NIOCore NIOPosix SwiftProtobuf HostEnvironment")
  library("CRIProto", looseImports + unoptimized, data: ["cri.proto"]).uses("SwiftProtobuf")
  library("Images", looseImports + optimizedForSize)
    .uses("CLinux CZstd Compression HTTP1Client KubeAPI KubeYAML Linux Primitives TextFiles CResolve Crypto Logging")
    .uses("NIOCore NIOPosix NIOSSL TLSTrust")
  library("Containers", looseImports + optimizedForSize)
    .uses("CLinux HTTP1Client HTTPServer Images KubeAPI KubeClient Linux Netfilter Primitives KubeYAML CRIProto HTTP2")
    .uses("PluginRPC SPDY Logging NIOCore NIOPosix SwiftProtobuf")
  library("Devices", looseImports + unoptimized, data: ["Protos"])
    .uses("Containers HTTP2 Images KubeAPI Linux PluginRPC Primitives KubeClient HostEnvironment Logging SwiftProtobuf")
  library("VolumeMounts", looseImports + unoptimized, data: ["Protos"])
    .uses("HostEnvironment CLinux HTTP1Client HTTP2 KubeAPI KubeClient Linux PluginRPC Primitives Crypto Logging")
    .uses("SwiftProtobuf")
  library("NodeAgent", looseImports + optimizedForSize)
    .uses("HostEnvironment Primitives KubeAPI KubeYAML KubeClient HTTP1Client HTTP2 HTTPServer CLinux Prometheus")
    .uses("Netfilter PKI SPDY TextFiles ClusterDNS Containers Images KubeKinds Linux NodeNetwork PluginRPC")
    .uses("VolumeMounts Devices X509 Crypto NIOCore NIOPosix NIOSSL Logging SwiftASN1 CommonKinds KubeSchema TLSTrust")
    .uses("Diagnostics NIOHTTP1 NIOTLS LocalVolumeRules ClusterHealth SwiftProtobuf")
}

folder("Sources/Cluster") {
  library("ClusterPlan", strict + unoptimized).uses("Primitives")
  library("Machines", strict + unoptimized)
    .uses("ClusterPlan Diagnostics EtcdMessages EtcdProto EtcdTransport HTTP1Client KubeAPI KubeClient Linux NodeAgent")
    .uses("PKI Primitives TextFiles ClusterDNS NodeNetwork ClusterSettings SnapshotStorage ArgumentParser Crypto")
    .uses("Logging SwiftProtobuf X509 SwiftASN1 RequestHandlers NIOCore NIOSSL TLSTrust")
    .uses("StoreMember Replica Persistence HostEnvironment")
  library("Supervisor", looseImports + unoptimized)
    .uses("CLinux ClusterPlan Controllers Diagnostics HTTP1Client Images KubeAPI KubeClient Linux Machines Netfilter")
    .uses("NodeAgent Primitives Replica StoreMember PKI ReverseProxy NodeNetwork ClusterSettings SnapshotStorage")
    .uses("Logging RequestHandlers IngressRules ClusterHealth HealthEvidence DNS NIOCore NIOSSL TLSTrust")
    .uses("HostEnvironment")
  library("Backup", strict + unoptimized)
    .uses("ClusterPlan Diagnostics EtcdMessages EtcdProto EtcdStorage EtcdTransport KubeAPI KubeClient Linux Machines")
    .uses("Persistence Primitives Replica StoreMember SnapshotStorage Crypto Logging LargeFiles")
  library("PastObjects", strict + unoptimized)
    .uses("Archive Backup EtcdMessages EtcdProto EtcdTransport KubeAPI KubeKinds KubeSchema KubeYAML Linux Machines")
    .uses("MVCC Persistence Primitives Replica RequestHandlers StoreMember LocalVolumeRules Diagnostics")
    .uses("SnapshotStorage ClusterPlan IngressRules NodeNetwork")
  library("Doctor", looseImports + unoptimized)
    .uses("CLinux ClusterDNS ClusterPlan DNS HTTP1Client KubeAPI KubeClient Linux Machines NodeAgent NodeNetwork")
    .uses("IngressRules Primitives Supervisor TransportSecurity SnapshotStorage NIOSSL TLSTrust Containers")
    .uses("Reachability APIServer Images Diagnostics RequestHandlers ClusterSettings EtcdTransport")
}

folder("Sources/Testing") {
  library("SimulatedStorage", strict + inlinable + optimizedInDebug).uses("Primitives Persistence")
  library("Verification", strict + inlinable + optimizedInDebug).uses("Primitives")
  library("Simulator", strict + inlinable + optimizedInDebug)
    .uses("Primitives EtcdWire Raft MVCC Persistence Replica SimulatedStorage Verification Archive")
  library("SimulatedMachines", looseImports)
    .uses("EtcdTransport HostEnvironment HTTP1Client HTTPServer Primitives NIOCore RequestHandlers")
  library("ClusterSimulator", looseImports)
    .uses("APIServer ClusterDNS Containers Controllers EtcdTransport HostEnvironment HTTPServer Images KubeAPI")
    .uses("KubeClient Linux NodeAgent PKI PluginRPC Primitives Scheduler ServiceProxy SimulatedMachines Devices")
    .uses("Logging LocalVolumeRules ClusterHealth HealthEvidence HTTP1Client NIOCore")
}

folder("Sources/Commands") {
  library("DeclaredFlags", strict + unoptimized).uses("ArgumentParser")
  library("LoadGenerator", strict + noExclusivityChecks)
    .uses("Primitives EtcdWire HTTP2 NIOCore NIOPosix NIOSSL ArgumentParser Histogram TLSTrust")
  library("EtcdTools", strict + unoptimized)
    .uses("DNS Diagnostics EtcdMessages EtcdMove EtcdProto EtcdStorage EtcdTransport HTTP1Client HTTP2 Linux MVCC")
    .uses("Persistence Primitives Raft Replica StoreMember TextFiles TransportSecurity SnapshotStorage ObjectStorage")
    .uses("ArgumentParser NIOCore NIOSSL SwiftProtobuf TLSTrust Archive")
  library("StoreCommands", strict + unoptimized)
    .uses("CLinux Diagnostics EtcdMessages EtcdProto EtcdServer EtcdTools EtcdTransport HTTP1Client Linux")
    .uses("LoadGenerator Primitives Replica StoreMember TextFiles TransportSecurity SnapshotStorage CSwiftRuntime")
    .uses("ArgumentParser Logging NIOSSL SwiftProtobuf DeclaredFlags TLSTrust CThreadCache NIOCore")
    .uses("HostEnvironment")
  library("OrchestratorCommands", strict + unoptimized)
    .uses("APIServer ClusterDNS Containers Controllers Diagnostics EtcdTransport HTTP1Client HTTPServer Images Ingress")
    .uses("KubeAPI KubeClient Linux Machines Manifests Netfilter NodeAgent PKI Primitives Prometheus ReverseProxy")
    .uses("Scheduler ServiceProxy StoreMember Supervisor TextFiles TransportSecurity NodeNetwork IngressRules")
    .uses("Reachability SnapshotStorage ArgumentParser Crypto Logging NIOCore DeclaredFlags RequestHandlers")
    .uses("ClusterHealth KubeSchema CLinux")
  library("ClusterCommands", strict + unoptimized)
    .uses("APIServer Backup ClusterPlan Diagnostics EtcdTransport KubeAPI KubeClient Linux Machines")
    .uses("OrchestratorCommands Primitives StoreCommands StoreMember Supervisor Doctor SnapshotStorage EtcdTools")
    .uses("ArgumentParser Logging DeclaredFlags RequestHandlers KubeSchema KubeYAML TextFiles Archive PastObjects")
    .uses("NodeAgent HTTP1Client LocalVolumeRules")
  program("martlet-store", link: hasSharedRuntime ? [] : selfContained).uses("StoreCommands")
  program("martlet", link: selfContained).uses("ClusterCommands")
  program("martlet-sim", strict + unoptimized).uses("Primitives Simulator ArgumentParser")
  program("martlet-cluster-sim", looseImports + unoptimized).uses("ClusterSimulator Linux Primitives ArgumentParser")
}

// MARK: - Benchmarks, examples and tests

folder("Benchmarks") {
  cLibrary("CCounting")
  program("martlet-bench", strict + noExclusivityChecks, in: "MartletBench")
    .uses("LoadGenerator KubeAPI KubeClient ArgumentParser Logging EtcdWire HTTP2 Histogram NIOCore NIOPosix")
    .uses("Primitives")
  program("martlet-counts", strict + noExclusivityChecks, in: "OperationCounts")
    .uses("CCounting Primitives EtcdWire HTTP2 Raft MVCC Persistence Replica EtcdServer TransportSecurity NIOCore")
    .uses("NIOEmbedded ArgumentParser Logging")
}

folder("Docs/Examples/EtcdClient/Sources") {
  program("martlet-client-example", in: "Worker").uses("EtcdClient")
}

folder("Tests") {
  tests("ArchitectureTests").uses("TestKit")
}

folder("Tests/Cluster") {
  tests("ClusterPlanTests", data: ["Golden"], computes: true).uses("ClusterPlan Primitives TestKit")
  tests("SupervisorTests")
    .uses("ClusterPlan Primitives Supervisor TestKit KubeAPI Linux Machines NodeAgent PKI X509 RequestHandlers")
    .uses("NodeNetwork")
  tests("BackupTests").uses("Backup SnapshotStorage TestKit ObjectStorage")
  tests("PastObjectsTests").uses("KubeAPI KubeYAML PastObjects Primitives ClusterPlan Machines RequestHandlers TestKit")
  tests("DoctorTests").uses("ClusterPlan Doctor NodeNetwork Primitives SnapshotStorage Supervisor KubeAPI")
}

folder("Tests/Commands") {
  tests("CommandLineTests")
    .uses("Diagnostics StoreCommands StoreMember TestKit ClusterCommands Machines OrchestratorCommands ArgumentParser")
    .uses("DeclaredFlags KubeAPI PastObjects")
  program("martlet-faults", strict + unoptimized, in: "FaultRun")
    .uses("Primitives Verification EtcdProto EtcdTransport HTTP2 TestKit ArgumentParser SwiftProtobuf")
  program("martlet-level-fixture", strict + unoptimized, in: "LevelFixture")
    .uses("Primitives Replica StoreCommands StoreMember ArgumentParser")
  tests("LoadGeneratorTests").uses("EtcdWire TestKit LoadGenerator Histogram NIOCore NIOPosix")
}

folder("Tests/Integration") {
  tests("EtcdClientTests").uses("Primitives EtcdClient EtcdTransport TestKit martlet-client-example")
  tests("ConformanceTests", data: ["Store/Golden"])
    .uses("TestKit martlet-faults martlet-level-fixture martlet-client-example")
}

folder("Tests/Orchestrator") {
  tests("CELTests", data: ["Tables"]).uses("CEL Patterns")
  tests("KubeAPITests", data: ["Golden"])
    .uses("Primitives CEL KubeAPI KubeYAML TestKit KubeKinds CommonKinds KubeDiscovery KubeSchema ClusterHealth")
    .uses("YAMLReader")
  tests("HealthEvidenceTests").uses("ClusterHealth HealthEvidence KubeAPI")
  tests("KubeClientTests")
    .uses("HostEnvironment KubeAPI HTTP1Client HTTPServer KubeClient TestKit Logging NIOCore NIOEmbedded NIOPosix")
    .uses("NIOSSL Primitives Diagnostics")
  tests("APIServerTests", data: ["Integration/Golden", "Integration/ControlPlane/Golden"])
    .uses("HostEnvironment Primitives KubeAPI APIServer EtcdTransport HTTP1Client HTTPServer ClusterSettings")
    .uses("ClusterPlan Machines KubeClient Controllers Manifests Prometheus Scheduler TestKit PKI KubeKinds Crypto")
    .uses("NIOHTTP1 NIOPosix Logging NIOCore KubeSchema RequestHandlers APICensus CommonKinds")
  tests("ControllersTests", data: ["Golden"])
    .uses("HostEnvironment KubeAPI KubeClient PKI Controllers IngressRules TestKit KubeKinds Primitives ZoneInfo")
    .uses("Logging NIOCore KubeSchema ClusterSettings")
  program("martlet-shim-fixture", strict + unoptimized, in: "ShimFixture")
    .uses("Containers Images Linux Primitives Logging NIOPosix")
  tests("SchedulerTests", data: ["Golden"]).uses("HostEnvironment KubeAPI Scheduler TestKit KubeClient KubeYAML")
  tests("NodeNetworkTests").uses("NodeNetwork Primitives KubeAPI")
  tests("ServiceProxyTests", data: ["Golden"])
    .uses("KubeAPI KubeClient Netfilter ServiceProxy TestKit Primitives NIOCore NIOPosix Logging HTTPServer")
  tests("IngressTests")
    .uses("HTTP2 KubeAPI KubeClient Ingress IngressRules ReverseProxy Primitives Reachability PKI NIOCore SwiftASN1")
    .uses("X509 Crypto")
  tests("NodeAgentTests", looseImports, data: ["Golden"])
    .uses("HostEnvironment KubeAPI NodeAgent Netfilter CLinux HTTP1Client HTTPServer TestKit martlet-shim-fixture DNS")
    .uses("SPDY ClusterDNS Containers Images KubeClient Linux Primitives HTTP2 PluginRPC VolumeMounts Devices CRIProto")
    .uses("Logging NIOCore NIOPosix SwiftProtobuf KubeKinds KubeSchema ServiceProxy LocalVolumeRules PKI")
}

folder("Tests/Shared") {
  tests("CompressionTests").uses("Compression")
  tests("TextFilesTests").uses("TextFiles TestKit")
  tests("DNSTests").uses("Primitives DNS")
  tests("PrimitivesTests").uses("Primitives CProcessor")
  tests("EtcdWireTests", computes: true).uses("Primitives EtcdWire EtcdProto SwiftProtobuf")
  tests("HTTP2Tests", data: ["Integration/Clients"]).uses("Primitives HTTP2 TestKit NIOCore NIOPosix NIOEmbedded")
  tests("EventLoopsTests").uses("EventLoops NIOCore NIOEmbedded NIOPosix")
  tests("HostEnvironmentTests").uses("HostEnvironment Primitives")
  tests("HTTPServerTests").uses("HTTPServer NIOCore NIOEmbedded NIOPosix")
  tests("LinuxTests").uses("Linux Primitives TestKit HostEnvironment")
}

folder("Tests/Store") {
  tests("StoreMemberTests")
    .uses("EtcdMessages EtcdProto EtcdTransport Persistence Primitives StoreMember TestKit CStateHeap CThreadCache")
    .uses("Logging SwiftProtobuf Replica SnapshotStorage")
  tests("RaftTests", data: ["Golden"]).uses("Primitives Raft TestKit")
  tests("MVCCTests", data: ["Golden"], computes: true).uses("Primitives EtcdWire MVCC TestKit")
  tests("PersistenceTests", data: ["Golden"]).uses("Primitives Raft Persistence SimulatedStorage TestKit")
  tests("ReplicaTests").uses("Primitives EtcdWire Raft MVCC Persistence Replica SimulatedStorage TestKit")
  tests("ArchiveTests").uses("Primitives EtcdWire Raft MVCC Persistence Replica Archive")
  tests("EtcdServerTests")
    .uses("Primitives Compression EtcdWire EtcdProto MVCC Replica HTTP2 TransportSecurity EtcdServer NIOCore NIOPosix")
    .uses("NIOEmbedded NIOHTTP1 NIOTLS NIOWebSocket Logging SwiftProtobuf TestKit PooledLoops")
  tests("PooledLoopsTests", looseImports).uses("PooledLoops NIOCore")
  tests("PeerTransportTests")
    .uses("Primitives Raft Replica PeerTransport TestKit Logging NIOCore NIOPosix NIOEmbedded NIOSSL PooledLoops")
  tests("EtcdStorageTests").uses("Primitives EtcdWire MVCC Bolt EtcdStorage FuzzTargets")
  tests("EtcdMoveTests", looseImports)
    .uses("Primitives EtcdProto MVCC EtcdStorage Replica EtcdMove SwiftProtobuf")
}

folder("Tests/Testing") {
  cLibrary("CTestWidth")
  library("TestKit", strict + unoptimized).uses("CLinux")
  tests("VerificationTests").uses("Verification")
  library("Mutation").uses("Primitives")
  library("FuzzTargets")
    .uses("Primitives EtcdWire Raft MVCC Persistence Replica HTTP2 SimulatedStorage EtcdStorage EtcdServer EtcdProto")
    .uses("PeerTransport Mutation StoreMember NIOCore NIOEmbedded NIOWebSocket SwiftProtobuf")
  tests("SimulationTests").uses("Simulator SimulatedStorage Primitives Raft Replica CTestWidth")
  tests("FuzzTests", data: ["Corpus"]).uses("Primitives FuzzTargets")
  program("martlet-fuzz", in: "Fuzzer").uses("FuzzTargets Mutation")
  tests("OrchestratorFuzzTests", data: ["Corpus"])
    .uses("Primitives Mutation Compression DNS HTTP2 HTTPServer SPDY CEL KubeAPI KubeYAML KubeKinds Images Containers")
    .uses("ReverseProxy Patterns NIOCore NIOEmbedded NIOHTTP1 KubeSchema RequestHandlers CommonKinds")
}

// MARK: - A part of the package

// SwiftPM builds all tests or none. `ONLY_TARGETS` keeps the targets and packages that it names, and what those need.
if let only = Context.environment["ONLY_TARGETS"] {
  // This driver shares its source files with two other targets, so only the fuzzing script builds it.
  package.targets.append(
    .executableTarget(
      name: "martlet-fuzz-orchestrator",
      dependencies: package.targets.filter { $0.name == "OrchestratorFuzzTests" }.flatMap(\.dependencies),
      path: "Tests/Testing", sources: ["Fuzzer", "OrchestratorFuzzTests/Targets"],
      swiftSettings: strict + [.define("ORCHESTRATOR")]))
  var wanted: Set<String> = []
  var open: [String] = only.components(separatedBy: " ")
  while let name = open.popLast() {
    guard wanted.insert(name).inserted, let target = package.targets.first(where: { $0.name == name }) else { continue }
    for dependency in target.dependencies {
      switch dependency {
      case .byNameItem(let name, _), .productItem(_, let name?, _, _): open.append(name)
      default: break
      }
    }
  }
  package.targets.removeAll { !wanted.contains($0.name) }
  package.products.removeAll()
  package.dependencies.removeAll {
    guard case .sourceControl(_, let location, _) = $0.kind else { return false }
    return !wanted.contains { location.hasSuffix("/\($0)") }
  }
}

// MARK: - The notation

// Each module is a statement of its own: as one array literal, the list takes the type checker half a minute.
@resultBuilder enum Modules {
  static func buildBlock(_ targets: Target...) -> [Target] { targets }
}

@MainActor func folder(_ path: String, @Modules _ modules: () -> [Target]) {
  for target in modules() {
    target.path = "\(path)/\(target.path ?? target.name)"
    package.targets.append(target)
  }
}

func systemLibrary(_ name: String, pkgConfig: String? = nil, debian: String? = nil) -> Target {
  .systemLibrary(name: name, pkgConfig: pkgConfig, providers: debian.map { [.apt([$0])] })
}

func cLibrary(_ name: String, link: [LinkerSetting]? = nil) -> Target { .target(name: name, linkerSettings: link) }

@MainActor func library(_ name: String, _ settings: [SwiftSetting] = strict, data: [String] = []) -> Target {
  .target(name: name, exclude: data, swiftSettings: settings + testable)
}

@MainActor func program(
  _ name: String, _ settings: [SwiftSetting] = strict, in folder: String? = nil, link: [LinkerSetting]? = nil
) -> Target {
  .executableTarget(name: name, path: folder, swiftSettings: settings + testable, linkerSettings: link)
}

/// - Parameter computes: whether the tests' own loops take longer than optimizing them does.
@MainActor func tests(
  _ name: String, _ settings: [SwiftSetting] = strict, data: [String] = [], computes: Bool = false
) -> Target {
  // A failed expectation names its line without debugging information. A debugger needs the debug build.
  // The driver would take the `-g` that SwiftPM appends.
  let flags: [SwiftSetting] = (computes ? optimizedForSize : unoptimized) + inRelease("-Xfrontend", "-gnone")
  return .testTarget(name: name, exclude: data, swiftSettings: settings + flags)
}

extension Target {
  /// - Parameter modules: of this package and of others, separated by spaces.
  @MainActor func uses(_ modules: String) -> Target {
    for name in modules.components(separatedBy: " ") {
      dependencies.append(packageOfModule[name].map { .product(name: name, package: $0) } ?? .byName(name: name))
    }
    return self
  }
}

/// A package at the version that everything here was tested with; dependants may combine it with later ones.
func tested(_ url: String, _ version: Version) -> Package.Dependency {
  isDependency ? .package(url: url, from: version) : .package(url: url, exact: version)
}
