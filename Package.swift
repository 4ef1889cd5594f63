// swift-tools-version: 6.2
import Foundation
import PackageDescription

// `Docs/Architecture.md` lists the modules in layers. `Tests/ArchitectureTests` checks that list against what stands here,
// and the imports of every source file against the dependencies that its target declares.

// `struct stat` belongs to the module that the compiler happens to load first; beside Foundation that may be
// CoreFoundation, which nobody can import.
let strictBesideFoundation: [SwiftSetting] = [
  .swiftLanguageMode(.v6),
  .treatAllWarnings(as: .error),
  .enableUpcomingFeature("ExistentialAny"),
  // Planted bugs prove that the checkers can fail; they exist in debug builds only.
  .define("PLANTED_BUGS", .when(configuration: .debug)),
]
let strict: [SwiftSetting] = strictBesideFoundation + [.enableUpcomingFeature("MemberImportVisibility")]

// On the write path a quarter of a request went to exclusivity checks and to unspecialised generics
// across module borders (`Docs/Internals/Decisions/0001-compiler-flags.md`). What only executables import is not
// offered to them for inlining: that gains nothing, and takes them minutes.
let fastInside: [SwiftSetting] =
  strict + [.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))]
let fast: [SwiftSetting] =
  fastInside + [.unsafeFlags(["-cross-module-optimization"], .when(configuration: .release))]
// `.ci/run` builds once, for tests: what the simulator runs is optimized in that build, and keeps its assertions, so that
// a thousand seeds take minutes. Whoever changes such a module would wait for it, so other builds leave it.
let optimized: [SwiftSetting] =
  Context.environment["OPTIMIZED_CORE"] == nil
  ? [] : [.unsafeFlags(["-O", "-assert-config", "Debug"], .when(configuration: .debug))]
let core = fast + optimized
// A request to the API server passes through dozens of async functions, and each would look for its executor anew.
let staysOnExecutor: [SwiftSetting] = [.enableUpcomingFeature("NonisolatedNonsendingByDefault")]

// What runs once and then waits isn't optimized, and what waits for the kernel is optimized for size.
let seldom: [SwiftSetting] = [.unsafeFlags(["-Onone"], .when(configuration: .release))]
let small: [SwiftSetting] = [.unsafeFlags(["-Osize"], .when(configuration: .release))]

let fastBesideFoundation: [SwiftSetting] =
  strictBesideFoundation
  + [.unsafeFlags(["-enforce-exclusivity=unchecked", "-cross-module-optimization"], .when(configuration: .release))]

// The product runs where no Swift is installed: the runtime and Foundation are in it. `--static-swift-stdlib` would do the
// same, but only for who remembers to say it.
// `Scripts/package` names a file with more flags. They change the link alone, so nothing is compiled again.
let selfContained: [LinkerSetting] = [
  .unsafeFlags(
    (Context.environment["LINK_FLAGS_FILE"].map { ["@" + $0] } ?? []) + [
      "-static-stdlib", "-use-ld=lld", "-lFoundationInternationalization", "-l_FoundationICU", "-l_FoundationCShims",
      "-l_FoundationCollections", "-lCoreFoundation", "-lstdc++",
    ])
]

// SwiftPM reads a dependency's manifest first out of its clone, whose root it calls "/", and then among its checkouts.
let isDependency =
  Context.packageDirectory == "/"
  || (Context.packageDirectory.split(separator: "/").dropLast().last == "checkouts"
    && FileManager.default.fileExists(atPath: "\(Context.packageDirectory)/../../repositories"))

/// A package at the version that everything here was tested with; dependants may combine it with later ones.
func tested(_ url: String, _ version: Version) -> Package.Dependency {
  isDependency ? .package(url: url, from: version) : .package(url: url, exact: version)
}

let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let nioWebSocket: Target.Dependency = .product(name: "NIOWebSocket", package: "swift-nio")
let nioEmbedded: Target.Dependency = .product(name: "NIOEmbedded", package: "swift-nio")
let nioTLS: Target.Dependency = .product(name: "NIOTLS", package: "swift-nio")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let protobuf: Target.Dependency = .product(name: "SwiftProtobuf", package: "swift-protobuf")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let arguments: Target.Dependency = .product(
  name: "ArgumentParser", package: "swift-argument-parser")
let certificates: Target.Dependency = .product(name: "X509", package: "swift-certificates")
let asn1: Target.Dependency = .product(name: "SwiftASN1", package: "swift-asn1")
let crypto: Target.Dependency = .product(name: "Crypto", package: "swift-crypto")
let cryptoExtras: Target.Dependency = .product(name: "_CryptoExtras", package: "swift-crypto")
let yams: Target.Dependency = .product(name: "Yams", package: "Yams")
let histogram: Target.Dependency = .product(name: "Histogram", package: "hdrhistogram-swift")

let orchestratorFuzzing: [Target.Dependency] = [
  "Primitives", "Mutation", "Compression", "DNS", "HTTP2", "HTTPServer", "SPDY", "CEL", "KubeAPI", "KubeYAML",
  "KubeKinds", "APIServer", "Images", "Containers", "ReverseProxy", "Patterns", nioCore, nioEmbedded,
  nioHTTP1,
]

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
    tested("https://github.com/apple/swift-nio-ssl", "2.37.6"),
    // Nothing here uses its two default traits. SwiftPM passes them in a random order, which compiles it again.
    .package(url: "https://github.com/apple/swift-protobuf", exact: "1.39.0", traits: []),
    tested("https://github.com/HdrHistogram/hdrhistogram-swift", "0.2.0"),
    tested("https://github.com/jpsim/Yams", "6.2.2"),
  ],
  targets: [
    // MARK: System
    .systemLibrary(name: "CCrypt", path: "Sources/System/CCrypt", providers: [.apt(["libcrypt-dev"])]),
    .target(name: "CLinux", path: "Sources/System/CLinux"),
    .systemLibrary(name: "CLZ4", path: "Sources/System/CLZ4", pkgConfig: "liblz4", providers: [.apt(["liblz4-dev"])]),
    .systemLibrary(name: "CMalloc", path: "Sources/System/CMalloc", providers: [.apt(["libc6-dev"])]),
    .target(name: "CProcessor", path: "Sources/System/CProcessor"),
    .systemLibrary(name: "CResolve", path: "Sources/System/CResolve", providers: [.apt(["libc6-dev"])]),
    .target(name: "CStateHeap", path: "Sources/System/CStateHeap"),
    .systemLibrary(name: "CSwiftRuntime", path: "Sources/System/CSwiftRuntime"),
    .target(
      name: "CThreadCache", path: "Sources/System/CThreadCache",
      linkerSettings: [.unsafeFlags(["malloc", "posix_memalign", "free"].flatMap { ["-Xlinker", "--wrap=" + $0] })]),
    .target(name: "CWebPage", path: "Sources/System/CWebPage"),
    .systemLibrary(name: "CZlib", path: "Sources/System/CZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"])]),
    .systemLibrary(
      name: "CZstd", path: "Sources/System/CZstd", pkgConfig: "libzstd", providers: [.apt(["libzstd-dev"])]),

    // MARK: Shared
    .target(
      name: "EtcdProto", dependencies: [protobuf], path: "Sources/Shared/EtcdProto", exclude: ["Protos"],
      swiftSettings: small),
    .target(
      name: "EventLoops", dependencies: ["HostEnvironment", nioCore], path: "Sources/Shared/EventLoops",
      swiftSettings: fastInside),
    .target(
      name: "HTTP1Client",
      dependencies: ["HostEnvironment", "EventLoops", "Primitives", nioCore, nioPosix, nioHTTP1, nioSSL],
      path: "Sources/Shared/HTTP1Client", swiftSettings: fast),
    .target(
      name: "HostEnvironment", path: "Sources/Shared/HostEnvironment", swiftSettings: fastBesideFoundation + optimized),
    .target(name: "TextFiles", path: "Sources/Shared/TextFiles", swiftSettings: strict),
    .target(
      name: "PKI", dependencies: ["TextFiles", "Primitives", certificates, asn1, crypto], path: "Sources/Shared/PKI",
      swiftSettings: strict + small),
    .target(name: "Compression", dependencies: ["CZlib"], path: "Sources/Shared/Compression", swiftSettings: strict),
    .target(name: "Prometheus", path: "Sources/Shared/Prometheus", swiftSettings: strict),
    .target(name: "DNS", dependencies: ["CResolve", "Primitives"], path: "Sources/Shared/DNS", swiftSettings: strict),
    .target(name: "Primitives", dependencies: ["CProcessor"], path: "Sources/Shared/Primitives", swiftSettings: core),
    .target(name: "EtcdWire", dependencies: ["Primitives"], path: "Sources/Shared/EtcdWire", swiftSettings: core),
    .target(
      name: "HTTP2", dependencies: ["Primitives", "Compression", nioCore], path: "Sources/Shared/HTTP2",
      swiftSettings: core),
    .target(
      name: "EtcdTransport",
      dependencies: ["Primitives", "EtcdWire", "EventLoops", "HTTP2", nioCore, nioPosix, nioSSL],
      path: "Sources/Shared/EtcdTransport", swiftSettings: fast + staysOnExecutor),
    .target(
      name: "HTTPServer",
      dependencies: [
        "Compression", "EventLoops", "HTTP2", "Primitives", nioCore, nioPosix, nioHTTP1, nioWebSocket, nioTLS, nioSSL,
        crypto, logging,
      ],
      path: "Sources/Shared/HTTPServer", swiftSettings: core),
    .target(
      name: "SPDY", dependencies: ["Compression", "HTTPServer"], path: "Sources/Shared/SPDY", swiftSettings: strict),
    // A product: other packages build this target and what it needs.
    .target(
      name: "EtcdClient", dependencies: ["Primitives", "EtcdWire", "EtcdTransport", "HTTP2", "TextFiles"],
      path: "Sources/Shared/EtcdClient", swiftSettings: strict + [.enableUpcomingFeature("InternalImportsByDefault")]),
    .target(
      name: "EtcdMessages", dependencies: ["Primitives", "EtcdProto", "EtcdTransport", "HTTP2", nioPosix, protobuf],
      path: "Sources/Shared/EtcdMessages", swiftSettings: fast),
    .target(
      name: "Linux", dependencies: ["HostEnvironment", "CLinux", "Primitives", "TextFiles", nioPosix],
      path: "Sources/Shared/Linux",
      swiftSettings: strictBesideFoundation + small),
    .target(
      name: "Diagnostics", dependencies: ["Compression", "Linux", "Primitives", arguments, logging, nioCore],
      path: "Sources/Shared/Diagnostics", swiftSettings: strict + seldom),
    .target(
      name: "ObjectStorage",
      dependencies: ["Diagnostics", "HTTP1Client", "Primitives", "TextFiles", crypto, nioCore, nioSSL],
      path: "Sources/Shared/ObjectStorage", swiftSettings: strictBesideFoundation + seldom),
    .target(name: "Cron", dependencies: ["Primitives"], path: "Sources/Shared/Cron", swiftSettings: strict + small),
    .target(
      name: "SnapshotStorage",
      dependencies: ["Cron", "Linux", "ObjectStorage", "Primitives", "Prometheus", "TextFiles", crypto, logging],
      path: "Sources/Shared/SnapshotStorage", swiftSettings: strictBesideFoundation + seldom),

    // MARK: Store
    .target(
      name: "TransportSecurity",
      dependencies: [
        "TextFiles", "Primitives", nioCore, nioPosix, nioTLS, nioSSL, certificates, asn1, crypto, logging,
      ],
      path: "Sources/Store/TransportSecurity", swiftSettings: strictBesideFoundation + small),
    .target(name: "Bolt", dependencies: ["Primitives"], path: "Sources/Store/Bolt", swiftSettings: strict + small),
    .target(name: "Raft", dependencies: ["Primitives"], path: "Sources/Store/Raft", swiftSettings: core),
    .target(
      name: "MVCC", dependencies: ["CProcessor", "CStateHeap", "Primitives", "EtcdWire"], path: "Sources/Store/MVCC",
      swiftSettings: core),
    .target(
      name: "Persistence", dependencies: ["Primitives", "Raft", "CLZ4"], path: "Sources/Store/Persistence",
      swiftSettings: core),
    .target(
      name: "EtcdStorage", dependencies: ["Primitives", "EtcdWire", "MVCC", "Bolt"], path: "Sources/Store/EtcdStorage",
      swiftSettings: strict + small),
    .target(
      name: "Replica", dependencies: ["Primitives", "EtcdWire", "Raft", "MVCC", "Persistence", "EtcdStorage"],
      path: "Sources/Store/Replica", swiftSettings: core),
    .target(
      name: "EtcdServer",
      dependencies: [
        "Primitives", "Compression", "EtcdWire", "EtcdProto", "MVCC", "Replica", "HTTP2", "TransportSecurity", "CCrypt",
        "Prometheus", "TextFiles", "PKI", nioCore, nioPosix, nioHTTP1, nioWebSocket, certificates, asn1, crypto,
        cryptoExtras, logging, protobuf,
      ],
      path: "Sources/Store/EtcdServer", swiftSettings: fastInside + optimized),
    .target(
      name: "PeerTransport", dependencies: ["Primitives", "Raft", "Replica", nioCore, nioPosix, logging],
      path: "Sources/Store/PeerTransport", swiftSettings: fastInside),
    .target(
      name: "EtcdMove",
      dependencies: [
        "Primitives", "EtcdWire", "EtcdProto", "EtcdTransport", "EtcdMessages", "MVCC", "EtcdStorage", "Replica",
        "Linux", nioPosix, crypto, logging, protobuf,
      ],
      path: "Sources/Store/EtcdMove", swiftSettings: strictBesideFoundation + small),
    .target(
      name: "StoreMember",
      dependencies: [
        "CMalloc", "DNS", "Diagnostics", "EtcdMessages", "EtcdMove", "EtcdProto", "EtcdServer", "EtcdStorage",
        "EtcdTransport", "Linux", "MVCC", "PeerTransport", "Persistence", "Primitives", "Replica", "TextFiles",
        "TransportSecurity", "CStateHeap", "CThreadCache", "Prometheus", "SnapshotStorage", crypto, logging, nioCore,
        nioPosix, yams,
      ],
      path: "Sources/Store/StoreMember", swiftSettings: strict + seldom),

    // MARK: Orchestrator
    .target(
      name: "Netfilter", dependencies: ["CLinux", "Linux", "Primitives"],
      path: "Sources/Orchestrator/Network/Netfilter",
      swiftSettings: strict + small),
    .target(
      name: "NodeNetwork",
      dependencies: ["Linux", "KubeAPI", "KubeClient", "Netfilter", "Primitives", "CLinux", logging],
      path: "Sources/Orchestrator/Network/NodeNetwork",
      swiftSettings: strictBesideFoundation + small),
    .target(
      name: "PluginRPC",
      dependencies: ["Primitives", "HTTP2", "HTTP1Client", "Linux", logging, nioCore, nioPosix, protobuf],
      path: "Sources/Orchestrator/Node/PluginRPC", exclude: ["Protos"],
      swiftSettings: strictBesideFoundation + seldom),
    .target(
      name: "ZoneInfo", dependencies: ["Primitives"], path: "Sources/Orchestrator/API/ZoneInfo",
      swiftSettings: strictBesideFoundation + small),
    .target(
      name: "VolumeMounts",
      dependencies: [
        "HostEnvironment", "CLinux", "HTTP1Client", "HTTP2", "KubeAPI", "KubeClient", "Linux", "PluginRPC",
        "Primitives", crypto, logging,
        protobuf,
      ],
      path: "Sources/Orchestrator/Node/VolumeMounts", exclude: ["Protos"],
      swiftSettings: strictBesideFoundation + seldom),
    .target(
      name: "Devices",
      dependencies: [
        "Containers", "HTTP2", "Images", "KubeAPI", "Linux", "PluginRPC", "Primitives", "KubeClient", "HostEnvironment",
        logging, protobuf,
      ],
      path: "Sources/Orchestrator/Node/Devices", exclude: ["Protos"],
      swiftSettings: strictBesideFoundation + seldom),
    .target(
      name: "CRIProto", dependencies: [protobuf], path: "Sources/Orchestrator/Node/CRIProto", exclude: ["cri.proto"],
      swiftSettings: strictBesideFoundation + seldom),
    .target(name: "Patterns", dependencies: [], path: "Sources/Orchestrator/API/Patterns", swiftSettings: fastInside),
    .target(
      name: "CEL", dependencies: ["Primitives", "Patterns"], path: "Sources/Orchestrator/API/CEL", swiftSettings: fast),
    .target(
      name: "KubeAPI", dependencies: ["Primitives", "Cron"], path: "Sources/Orchestrator/API/KubeAPI",
      swiftSettings: fast + optimized),
    .target(
      name: "KubeCEL", dependencies: ["CEL", "KubeAPI", "Patterns", "Primitives"],
      path: "Sources/Orchestrator/API/KubeCEL", swiftSettings: fastInside),
    .target(
      name: "KubeKinds", dependencies: ["CEL", "KubeAPI", "Primitives", "Patterns", "KubeCEL"],
      path: "Sources/Orchestrator/API/KubeKinds",
      swiftSettings: fast + optimized),
    .target(
      name: "ClusterSettings", dependencies: ["Primitives", crypto], path: "Sources/Orchestrator/API/ClusterSettings",
      swiftSettings: strict + staysOnExecutor + seldom),
    .target(
      name: "KubeClient",
      dependencies: [
        "HostEnvironment", "KubeAPI", "KubeYAML", "EventLoops", "HTTP1Client", "Prometheus", "TextFiles", "Linux",
        "Primitives", "HTTPServer", nioCore, nioPosix, nioSSL, logging,
      ],
      path: "Sources/Orchestrator/API/KubeClient", swiftSettings: fastBesideFoundation + optimized),
    .target(
      name: "KubeYAML", dependencies: ["KubeAPI", "TextFiles", yams], path: "Sources/Orchestrator/API/KubeYAML",
      swiftSettings: strict),
    .target(
      name: "APIServer",
      dependencies: [
        "HostEnvironment", "Primitives", "KubeAPI", "KubeYAML", "PKI", "HTTP1Client", "EtcdTransport", "HTTPServer",
        "ClusterSettings", "Compression", "Prometheus", "IngressRules", "CWebPage", "EtcdWire", "Scheduler", "SPDY",
        "EventLoops", "CLZ4", "TextFiles", "KubeKinds", "Linux", "Reachability", "ZoneInfo", "CEL", "KubeClient",
        certificates, asn1, crypto, cryptoExtras, nioCore, nioPosix, nioHTTP1, nioSSL, nioTLS, logging,
      ],
      path: "Sources/Orchestrator/ControlPlane/APIServer", swiftSettings: fastInside + staysOnExecutor + optimized),
    .target(
      name: "Controllers",
      dependencies: [
        "HostEnvironment", "Primitives", "KubeAPI", "KubeClient", "IngressRules", "PKI", "KubeKinds", "HTTP1Client",
        "ZoneInfo",
        "NodeNetwork", crypto, logging, asn1, certificates, nioCore, nioPosix, nioSSL, nioTLS,
      ],
      path: "Sources/Orchestrator/ControlPlane/Controllers", swiftSettings: fastInside),
    .target(
      name: "Manifests",
      dependencies: ["Primitives", "KubeAPI", "KubeYAML", "KubeClient", "TextFiles", crypto, logging],
      path: "Sources/Orchestrator/ControlPlane/Manifests", swiftSettings: strictBesideFoundation + small),
    .target(
      name: "Images",
      dependencies: [
        "CLinux", "CZstd", "Compression", "HTTP1Client", "KubeAPI", "KubeYAML", "Linux", "Primitives", "TextFiles",
        "CResolve", crypto, logging, nioCore, nioPosix, nioSSL,
      ],
      path: "Sources/Orchestrator/Node/Images", swiftSettings: strictBesideFoundation + small),
    .target(
      name: "Containers",
      dependencies: [
        "CLinux", "HTTP1Client", "HTTPServer", "Images", "KubeAPI", "KubeClient", "Linux", "Netfilter", "Primitives",
        "KubeYAML", "CRIProto", "HTTP2", "PluginRPC", "SPDY", logging, nioCore, nioPosix, protobuf,
      ],
      path: "Sources/Orchestrator/Node/Containers", swiftSettings: strictBesideFoundation + small),
    .target(
      name: "ClusterDNS",
      dependencies: [
        "CLinux", "DNS", "HTTP1Client", "KubeAPI", "KubeClient", "Linux", "Primitives", "TextFiles", "Netfilter",
        "Prometheus", logging, nioCore, nioPosix,
      ],
      path: "Sources/Orchestrator/Network/ClusterDNS", swiftSettings: strictBesideFoundation + small),
    .target(
      name: "NodeAgent",
      dependencies: [
        "HostEnvironment", "Primitives", "KubeAPI", "KubeYAML", "KubeClient", "HTTP1Client", "HTTP2", "HTTPServer",
        "CLinux", "Prometheus",
        "Netfilter", "PKI", "SPDY", "TextFiles", "ClusterDNS", "Containers", "Images", "KubeKinds", "Linux",
        "NodeNetwork", "PluginRPC", "VolumeMounts", "Devices", certificates, crypto, nioCore, nioPosix, nioSSL, logging,
        asn1,
      ],
      path: "Sources/Orchestrator/Node/NodeAgent", swiftSettings: strictBesideFoundation + small),
    .target(
      name: "Scheduler",
      dependencies: ["HostEnvironment", "Primitives", "KubeAPI", "KubeClient", "CEL", "KubeCEL", logging],
      path: "Sources/Orchestrator/ControlPlane/Scheduler", swiftSettings: fastInside),
    .target(
      name: "ServiceProxy",
      dependencies: [
        "HostEnvironment", "KubeAPI", "KubeClient", "Netfilter", "Linux", "Primitives", "NodeNetwork", nioCore,
        nioPosix, logging,
      ],
      path: "Sources/Orchestrator/Network/ServiceProxy", swiftSettings: strict),
    .target(
      name: "ReverseProxy",
      dependencies: [
        "CLinux", "Primitives", "HTTP2", "Linux", "Patterns", nioCore, nioPosix, nioHTTP1, nioTLS, nioSSL, logging,
      ],
      path: "Sources/Orchestrator/Network/ReverseProxy", swiftSettings: fastInside + optimized),
    .target(
      name: "IngressRules",
      dependencies: ["KubeAPI", "TextFiles", "HTTP1Client", "Patterns", "Primitives", nioSSL],
      path: "Sources/Orchestrator/Network/IngressRules",
      swiftSettings: strict),
    .target(
      name: "Reachability", dependencies: ["IngressRules", "KubeAPI", "Primitives", nioSSL],
      path: "Sources/Orchestrator/Network/Reachability", swiftSettings: strict + small),
    .target(
      name: "Ingress",
      dependencies: [
        "KubeAPI", "KubeClient", "IngressRules", "ReverseProxy", "PKI", "Primitives", "CCrypt", "HTTP1Client",
        "NodeNetwork", "Patterns", certificates, asn1, crypto, nioSSL, logging, nioCore,
      ],
      path: "Sources/Orchestrator/Network/Ingress", swiftSettings: strict + small),

    // MARK: Cluster
    .target(
      name: "ClusterPlan", dependencies: ["Primitives"], path: "Sources/Cluster/ClusterPlan",
      swiftSettings: strict + seldom),
    .target(
      name: "Machines",
      dependencies: [
        "APIServer", "ClusterPlan", "Diagnostics", "EtcdMessages", "EtcdProto", "EtcdTransport", "HTTP1Client",
        "KubeAPI", "KubeClient", "Linux", "NodeAgent", "PKI", "Primitives", "TextFiles", "ClusterDNS", "NodeNetwork",
        "ClusterSettings", "SnapshotStorage", arguments, crypto, logging, protobuf, certificates, asn1,
      ],
      path: "Sources/Cluster/Machines", swiftSettings: strict + seldom),
    .target(
      name: "Supervisor",
      dependencies: [
        "APIServer", "CLinux", "ClusterPlan", "Controllers", "Diagnostics", "HTTP1Client", "Images", "KubeAPI",
        "KubeClient", "Linux", "Machines", "Netfilter", "NodeAgent", "Primitives", "Replica", "StoreMember", "PKI",
        "ReverseProxy", "NodeNetwork", "ClusterSettings", "SnapshotStorage", logging,
      ],
      path: "Sources/Cluster/Supervisor", swiftSettings: strict + seldom),
    .target(
      name: "Backup",
      dependencies: [
        "ClusterPlan", "Diagnostics", "EtcdMessages", "EtcdProto", "EtcdStorage", "EtcdTransport", "KubeAPI",
        "KubeClient", "Linux", "Machines", "Persistence", "Primitives", "Replica", "StoreMember", "SnapshotStorage",
        crypto, logging,
      ],
      path: "Sources/Cluster/Backup", swiftSettings: strict + seldom),
    .target(
      name: "Doctor",
      dependencies: [
        "CLinux", "ClusterDNS", "ClusterPlan", "DNS", "HTTP1Client", "KubeAPI", "KubeClient", "Linux", "Machines",
        "NodeAgent", "NodeNetwork", "Primitives", "Supervisor", "TransportSecurity", "SnapshotStorage", nioSSL,
      ],
      path: "Sources/Cluster/Doctor", swiftSettings: strictBesideFoundation + seldom),

    // MARK: Commands
    .target(
      name: "LoadGenerator",
      dependencies: ["Primitives", "EtcdWire", "HTTP2", nioCore, nioPosix, nioSSL, arguments, histogram],
      path: "Sources/Commands/LoadGenerator", swiftSettings: fastInside),
    .target(
      name: "EtcdTools",
      dependencies: [
        "DNS", "Diagnostics", "EtcdMessages", "EtcdMove", "EtcdProto", "EtcdStorage", "EtcdTransport", "HTTP1Client",
        "HTTP2", "Linux", "MVCC", "Persistence", "Primitives", "Raft", "Replica", "StoreMember", "TextFiles",
        "TransportSecurity", "SnapshotStorage", "ObjectStorage", arguments, nioCore, nioSSL, protobuf,
      ],
      path: "Sources/Commands/EtcdTools", swiftSettings: strict + seldom),
    .target(
      name: "StoreCommands",
      dependencies: [
        "CLinux", "Diagnostics", "EtcdMessages", "EtcdProto", "EtcdServer", "EtcdTools", "EtcdTransport", "HTTP1Client",
        "Linux", "LoadGenerator", "Primitives", "Replica", "StoreMember", "TextFiles", "TransportSecurity",
        "SnapshotStorage", "CSwiftRuntime", arguments, logging, nioSSL, protobuf,
      ],
      path: "Sources/Commands/StoreCommands", swiftSettings: strict + seldom),
    .target(
      name: "OrchestratorCommands",
      dependencies: [
        "APIServer", "ClusterDNS", "Containers", "Controllers", "Diagnostics", "EtcdTransport", "HTTP1Client",
        "HTTPServer", "Images", "Ingress", "KubeAPI", "KubeClient", "Linux", "Machines", "Manifests", "Netfilter",
        "NodeAgent", "PKI", "Primitives", "Prometheus", "ReverseProxy", "Scheduler", "ServiceProxy", "StoreMember",
        "Supervisor", "TextFiles", "TransportSecurity", "NodeNetwork", "IngressRules", "Reachability",
        "SnapshotStorage", arguments, crypto, logging, nioCore,
      ],
      path: "Sources/Commands/OrchestratorCommands", swiftSettings: strict + seldom),
    .target(
      name: "ClusterCommands",
      dependencies: [
        "APIServer", "Backup", "ClusterPlan", "Diagnostics", "EtcdTransport", "KubeAPI", "KubeClient", "Linux",
        "Machines", "OrchestratorCommands", "Primitives", "StoreCommands", "StoreMember", "Supervisor", "Doctor",
        "SnapshotStorage", "EtcdTools", arguments, logging,
      ],
      path: "Sources/Commands/ClusterCommands", swiftSettings: strict + seldom),
    .executableTarget(
      name: "martlet-store", dependencies: ["StoreCommands"], path: "Sources/Commands/martlet-store",
      // `sanitize-runtime.c` can only stand in front of a shared Swift runtime.
      swiftSettings: strict, linkerSettings: Context.environment["SHARED_RUNTIME"] == nil ? selfContained : []),
    .executableTarget(
      name: "martlet", dependencies: ["ClusterCommands"], path: "Sources/Commands/martlet", swiftSettings: strict,
      linkerSettings: selfContained),
    .executableTarget(
      name: "martlet-sim", dependencies: ["Primitives", "Simulator", arguments], path: "Sources/Commands/martlet-sim",
      swiftSettings: strict),
    .executableTarget(
      name: "martlet-cluster-sim", dependencies: ["ClusterSimulator", "Linux", "Primitives", arguments],
      path: "Sources/Commands/martlet-cluster-sim", swiftSettings: strictBesideFoundation),

    // MARK: Benchmarks
    .target(name: "CCounting", path: "Benchmarks/CCounting"),
    .executableTarget(
      name: "martlet-bench", dependencies: ["LoadGenerator", "KubeAPI", "KubeClient", arguments, logging],
      path: "Benchmarks/MartletBench", swiftSettings: fastInside),
    .executableTarget(
      name: "martlet-counts",
      dependencies: [
        "CCounting", "Primitives", "EtcdWire", "HTTP2", "Raft", "MVCC", "Persistence", "Replica", "EtcdServer",
        "TransportSecurity", nioCore, nioEmbedded, arguments, logging,
      ],
      path: "Benchmarks/OperationCounts", swiftSettings: fastInside + optimized),

    // MARK: Testing
    .target(
      name: "Verification", dependencies: ["Primitives"], path: "Sources/Testing/Verification", swiftSettings: core),
    .target(
      name: "SimulatedStorage", dependencies: ["Primitives", "Persistence"], path: "Sources/Testing/SimulatedStorage",
      swiftSettings: core),
    .target(
      name: "Simulator",
      dependencies: [
        "Primitives", "EtcdWire", "Raft", "MVCC", "Persistence", "Replica", "SimulatedStorage", "Verification",
      ],
      path: "Sources/Testing/Simulator", swiftSettings: core),
    .target(
      name: "SimulatedMachines",
      dependencies: [
        "APIServer", "EtcdTransport", "HostEnvironment", "HTTP1Client", "HTTPServer", "Primitives", nioCore,
      ],
      path: "Sources/Testing/SimulatedMachines", swiftSettings: strictBesideFoundation + optimized),
    .target(
      name: "ClusterSimulator",
      dependencies: [
        "APIServer", "ClusterDNS", "Containers", "Controllers", "EtcdTransport", "HostEnvironment", "HTTPServer",
        "Images", "KubeAPI", "KubeClient", "Linux", "NodeAgent", "PKI", "PluginRPC", "Primitives", "Scheduler",
        "ServiceProxy", "SimulatedMachines", "Devices", logging,
      ],
      path: "Sources/Testing/ClusterSimulator", swiftSettings: strictBesideFoundation),
    .target(name: "TestKit", dependencies: ["CLinux"], path: "Tests/Testing/TestKit", swiftSettings: strict),
    .testTarget(
      name: "VerificationTests", dependencies: ["Verification"], path: "Tests/Testing/VerificationTests",
      swiftSettings: strict),
    .target(name: "Mutation", dependencies: ["Primitives"], path: "Tests/Testing/Mutation", swiftSettings: strict),
    // What is fuzzed of the store; its corpus is replayed by `FuzzTests`.
    .target(
      name: "FuzzTargets",
      dependencies: [
        "Primitives", "EtcdWire", "Raft", "MVCC", "Persistence", "Replica", "HTTP2", "SimulatedStorage", "EtcdStorage",
        "EtcdServer", "EtcdProto", "PeerTransport", "Mutation", "StoreMember", nioCore, nioEmbedded, nioWebSocket,
        protobuf,
      ],
      path: "Tests/Testing/FuzzTargets", swiftSettings: strict),
    .testTarget(
      name: "SimulationTests", dependencies: ["Simulator", "SimulatedStorage", "Primitives", "Raft", "Replica"],
      path: "Tests/Testing/SimulationTests", swiftSettings: strict),
    .testTarget(
      name: "FuzzTests", dependencies: ["Primitives", "FuzzTargets"], path: "Tests/Testing/FuzzTests",
      exclude: ["Corpus"], swiftSettings: strict),
    .executableTarget(
      name: "martlet-fuzz", dependencies: ["FuzzTargets", "Mutation"], path: "Tests/Testing/Fuzzer",
      swiftSettings: strict),
    .testTarget(
      name: "OrchestratorFuzzTests", dependencies: orchestratorFuzzing, path: "Tests/Testing/OrchestratorFuzzTests",
      exclude: ["Corpus"], swiftSettings: strict),

    // MARK: Tests
    .testTarget(
      name: "CompressionTests", dependencies: ["Compression"], path: "Tests/Shared/CompressionTests",
      swiftSettings: strict),
    .testTarget(
      name: "TextFilesTests", dependencies: ["TextFiles", "TestKit"], path: "Tests/Shared/TextFilesTests",
      swiftSettings: strict),
    .testTarget(
      name: "DNSTests", dependencies: ["Primitives", "DNS"], path: "Tests/Shared/DNSTests", swiftSettings: strict),
    .testTarget(
      name: "PrimitivesTests", dependencies: ["Primitives", "CProcessor"], path: "Tests/Shared/PrimitivesTests",
      swiftSettings: strict),
    .testTarget(
      name: "EtcdWireTests", dependencies: ["Primitives", "EtcdWire", "EtcdProto", protobuf],
      path: "Tests/Shared/EtcdWireTests", swiftSettings: strict),
    .testTarget(
      name: "HTTP2Tests", dependencies: ["Primitives", "HTTP2", "TestKit", nioCore, nioPosix, nioEmbedded],
      path: "Tests/Shared/HTTP2Tests", exclude: ["Clients"], swiftSettings: strict),
    .testTarget(
      name: "EventLoopsTests", dependencies: ["EventLoops", nioCore, nioEmbedded], path: "Tests/Shared/EventLoopsTests",
      swiftSettings: strict),
    .testTarget(
      name: "HTTPServerTests", dependencies: ["HTTPServer", nioCore, nioEmbedded, nioPosix],
      path: "Tests/Shared/HTTPServerTests", swiftSettings: strict),
    .testTarget(
      name: "EtcdClientTests",
      dependencies: ["Primitives", "EtcdClient", "EtcdTransport", "TestKit", "martlet-client-example"],
      path: "Tests/Shared/EtcdClientTests", swiftSettings: strict),
    .testTarget(
      name: "LinuxTests", dependencies: ["Linux", "Primitives"], path: "Tests/Shared/LinuxTests", swiftSettings: strict),
    .testTarget(
      name: "StoreMemberTests",
      dependencies: [
        "EtcdMessages", "EtcdProto", "EtcdTransport", "Persistence", "Primitives", "StoreMember", "TestKit",
        "CStateHeap", "CThreadCache", logging, protobuf,
      ],
      path: "Tests/Store/StoreMemberTests", swiftSettings: strict),
    .testTarget(
      name: "RaftTests", dependencies: ["Primitives", "Raft", "TestKit"], path: "Tests/Store/RaftTests",
      exclude: ["Golden"], swiftSettings: strict),
    .testTarget(
      name: "MVCCTests", dependencies: ["Primitives", "EtcdWire", "MVCC", "TestKit"], path: "Tests/Store/MVCCTests",
      exclude: ["Golden"], swiftSettings: strict),
    .testTarget(
      name: "PersistenceTests", dependencies: ["Primitives", "Raft", "Persistence", "SimulatedStorage", "TestKit"],
      path: "Tests/Store/PersistenceTests", exclude: ["Golden"], swiftSettings: strict),
    .testTarget(
      name: "ReplicaTests",
      dependencies: [
        "Primitives", "EtcdWire", "Raft", "MVCC", "Persistence", "Replica", "SimulatedStorage",
      ],
      path: "Tests/Store/ReplicaTests", swiftSettings: strict),
    .testTarget(
      name: "EtcdServerTests",
      dependencies: [
        "Primitives", "Compression", "EtcdWire", "EtcdProto", "MVCC", "Replica", "HTTP2", "TransportSecurity",
        "EtcdServer", nioCore, nioPosix, nioEmbedded, nioHTTP1, nioWebSocket, logging, protobuf, "TestKit",
      ],
      path: "Tests/Store/EtcdServerTests", swiftSettings: strict),
    .testTarget(
      name: "PeerTransportTests",
      dependencies: [
        "Primitives", "Raft", "Replica", "PeerTransport", "TestKit", logging, nioCore, nioPosix, nioEmbedded,
      ],
      path: "Tests/Store/PeerTransportTests", swiftSettings: strict),
    .testTarget(
      name: "EtcdStorageTests", dependencies: ["Primitives", "EtcdWire", "MVCC", "Bolt", "EtcdStorage", "FuzzTargets"],
      path: "Tests/Store/EtcdStorageTests", swiftSettings: strict),
    .testTarget(
      name: "EtcdMoveTests",
      dependencies: ["Primitives", "EtcdProto", "MVCC", "EtcdStorage", "Replica", "EtcdMove", protobuf],
      path: "Tests/Store/EtcdMoveTests", swiftSettings: strictBesideFoundation),
    .testTarget(
      name: "CELTests", dependencies: ["CEL", "Patterns"], path: "Tests/Orchestrator/CELTests", exclude: ["Tables"],
      swiftSettings: strict),
    .testTarget(
      name: "KubeAPITests",
      dependencies: ["Primitives", "CEL", "KubeAPI", "KubeYAML", "TestKit", "KubeKinds"],
      path: "Tests/Orchestrator/KubeAPITests", exclude: ["Golden"], swiftSettings: strict),
    .testTarget(
      name: "KubeClientTests",
      dependencies: [
        "HostEnvironment", "KubeAPI", "HTTP1Client", "HTTPServer", "KubeClient", "TestKit", logging, nioCore,
        nioEmbedded, nioPosix,
        nioSSL,
      ],
      path: "Tests/Orchestrator/KubeClientTests", swiftSettings: strict),
    .testTarget(
      name: "APIServerTests",
      dependencies: [
        "HostEnvironment", "Primitives", "KubeAPI", "APIServer", "EtcdTransport", "HTTP1Client", "HTTPServer",
        "ClusterSettings", "ClusterPlan", "Machines", "KubeClient", "Controllers",
        "Manifests", "Prometheus", "Scheduler", "TestKit", "PKI", "KubeKinds", crypto, nioHTTP1, nioPosix, logging,
        nioCore,
      ],
      path: "Tests/Orchestrator/APIServerTests", exclude: ["Golden", "ControlPlane/Golden"], swiftSettings: strict),
    .testTarget(
      name: "ControllersTests",
      dependencies: [
        "HostEnvironment", "KubeAPI", "KubeClient", "PKI", "Controllers", "IngressRules", "TestKit", "KubeKinds",
        "Primitives", "ZoneInfo",
        logging, nioCore,
      ],
      path: "Tests/Orchestrator/ControllersTests", exclude: ["Golden"], swiftSettings: strict),
    // The pods' shim alone, which the tests of the runtime start.
    .executableTarget(
      name: "martlet-shim-fixture", dependencies: ["Containers", "Images", "Linux", "Primitives", logging, nioPosix],
      path: "Tests/Orchestrator/ShimFixture", swiftSettings: strict),
    .testTarget(
      name: "SchedulerTests",
      dependencies: ["HostEnvironment", "KubeAPI", "Scheduler", "TestKit", "KubeClient", "KubeYAML"],
      path: "Tests/Orchestrator/SchedulerTests", exclude: ["Golden"], swiftSettings: strict),
    .testTarget(
      name: "NodeNetworkTests", dependencies: ["NodeNetwork", "Primitives"],
      path: "Tests/Orchestrator/NodeNetworkTests",
      swiftSettings: strict),
    .testTarget(
      name: "ServiceProxyTests",
      dependencies: [
        "KubeAPI", "KubeClient", "Netfilter", "ServiceProxy", "TestKit", "Primitives", nioCore, nioPosix, logging,
      ],
      path: "Tests/Orchestrator/ServiceProxyTests", exclude: ["Golden"], swiftSettings: strict),
    .testTarget(
      name: "IngressTests",
      dependencies: [
        "HTTP2", "KubeAPI", "KubeClient", "Ingress", "IngressRules", "ReverseProxy", "Primitives", "Reachability",
        "PKI", nioCore, asn1, certificates, crypto,
      ],
      path: "Tests/Orchestrator/IngressTests", swiftSettings: strict),
    .testTarget(
      name: "NodeAgentTests",
      dependencies: [
        "HostEnvironment", "KubeAPI", "NodeAgent", "Netfilter", "CLinux", "HTTP1Client", "HTTPServer", "TestKit",
        "martlet-shim-fixture",
        "DNS", "SPDY", "ClusterDNS", "Containers", "Images", "KubeClient", "Linux", "Primitives", "HTTP2", "PluginRPC",
        "VolumeMounts", "Devices", "CRIProto", logging, nioCore, nioPosix, protobuf,
      ],
      path: "Tests/Orchestrator/NodeAgentTests", exclude: ["Golden"], swiftSettings: strictBesideFoundation),
    .testTarget(
      name: "ClusterPlanTests", dependencies: ["ClusterPlan", "Primitives", "TestKit"],
      path: "Tests/Cluster/ClusterPlanTests", exclude: ["Golden"], swiftSettings: strict),
    .testTarget(
      name: "SupervisorTests",
      dependencies: [
        "ClusterPlan", "Primitives", "Supervisor", "TestKit", "APIServer", "KubeAPI", "Linux", "Machines", "NodeAgent",
        "PKI", certificates,
      ],
      path: "Tests/Cluster/SupervisorTests", swiftSettings: strict),
    .testTarget(
      name: "BackupTests",
      dependencies: ["Backup", "SnapshotStorage", "TestKit", "ObjectStorage"],
      path: "Tests/Cluster/BackupTests", swiftSettings: strict),
    .testTarget(
      name: "DoctorTests", dependencies: ["ClusterPlan", "Doctor", "NodeNetwork", "Primitives"],
      path: "Tests/Cluster/DoctorTests", swiftSettings: strict),
    .testTarget(
      name: "CommandLineTests",
      dependencies: [
        "Diagnostics", "StoreCommands", "StoreMember", "TestKit", "ClusterCommands", "Machines", "OrchestratorCommands",
        arguments,
      ],
      path: "Tests/Commands/CommandLineTests", swiftSettings: strict),
    // Real members under faults; `Scripts/find-bugs/fault-run`, and for a minute `ConformanceTests`.
    .executableTarget(
      name: "martlet-faults",
      dependencies: [
        "Primitives", "Verification", "EtcdProto", "EtcdTransport", "HTTP2", "TestKit", arguments, protobuf,
      ],
      path: "Tests/Commands/FaultRun", swiftSettings: strict),
    // Real processes and real clients.
    .testTarget(
      name: "ConformanceTests", dependencies: ["TestKit", "martlet-faults", "martlet-client-example"],
      path: "Tests/Commands/ConformanceTests",
      exclude: ["Store/Clients", "Store/Golden", "Orchestrator/Clients"], swiftSettings: strict),
    .testTarget(
      name: "LoadGeneratorTests", dependencies: ["EtcdWire", "TestKit", "LoadGenerator", histogram, nioCore, nioPosix],
      path: "Tests/Commands/LoadGeneratorTests", swiftSettings: strict),
    .testTarget(
      name: "ArchitectureTests", dependencies: ["TestKit"], path: "Tests/ArchitectureTests", swiftSettings: strict),
    // The example of `Docs/Store/SwiftClient.md`.
    .executableTarget(
      name: "martlet-client-example", dependencies: ["EtcdClient"], path: "Docs/Examples/EtcdClient/Sources/Worker",
      swiftSettings: strict),
  ]
)

// The orchestrator's fuzz targets import internal decoders with `@testable`, which a plain release build refuses. So their
// driver exists only when `Scripts/find-bugs/fuzz` asks for it.
if Context.environment["ONLY_TARGETS"] == "martlet-fuzz-orchestrator" {
  package.targets.append(
    .executableTarget(
      name: "martlet-fuzz-orchestrator", dependencies: orchestratorFuzzing, path: "Tests/Testing",
      sources: ["Fuzzer", "OrchestratorFuzzTests/Targets"],
      swiftSettings: strict + [.define("ORCHESTRATOR")]))
}

// Some targets alone, with what they need: SwiftPM builds all tests or none, which takes too long under a sanitizer.
if let only = Context.environment["ONLY_TARGETS"] {
  var wanted: Set<String> = []
  var packages: Set<String> = []
  var open = only.split(separator: " ").map(String.init)
  while let name = open.popLast() {
    guard wanted.insert(name).inserted, let target = package.targets.first(where: { $0.name == name }) else { continue }
    for dependency in target.dependencies {
      switch dependency {
      case .byNameItem(let name, _): open.append(name)
      case .productItem(_, let package?, _, _): packages.insert(package)
      default: break
      }
    }
  }
  package.targets.removeAll { !wanted.contains($0.name) }
  package.products.removeAll()
  package.dependencies.removeAll {
    guard case .sourceControl(_, let location, _) = $0.kind else { return false }
    return !packages.contains { location.hasSuffix("/\($0)") }
  }
}
