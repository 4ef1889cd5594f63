import KubeAPI
import Linux

/// Chooses among the entries of a multi-platform index.
struct ImagePlatform {
  /// In Go's spelling.
  var architecture: String = Machine.architecture
  /// The highest x86-64 microarchitecture level that the CPU runs, from 1 to 4.
  var level: Int = ownLevel

  private static let ownLevel: Int = {
    let lines = ((try? Disk.read("/proc/cpuinfo")) ?? []).split(separator: UInt8(ascii: "\n"))
    return level(ofFlags: String(decoding: lines.first { $0.starts(with: "flags".utf8) } ?? [], as: UTF8.self))
  }()

  /// - Parameter flags: the CPU's features, as `/proc/cpuinfo` lists them.
  static func level(ofFlags flags: String) -> Int {
    let present = Set(flags.split(separator: " "))
    let required = [
      "cx16 lahf_lm popcnt pni sse4_1 sse4_2 ssse3", "avx avx2 bmi1 bmi2 f16c fma abm movbe xsave",
      "avx512f avx512bw avx512cd avx512dq avx512vl",
    ]
    return 1 + required.prefix { present.isSuperset(of: $0.split(separator: " ")) }.count
  }

  /// The entries that may run here: the baseline variant first, so that all nodes run the same image, then higher
  /// variants, then 32-bit images, then entries without a platform.
  func candidates(in index: Value) -> [Value] {
    let ranked = index["manifests"].elements.compactMap { entry in rank(entry["platform"]).map { ($0, entry) } }
    return ranked.sorted { $0.0 < $1.0 }.map(\.1)
  }

  /// Lower is better; nil for a platform that doesn't run here.
  func rank(_ platform: Value) -> Int? {
    guard ["", "linux"].contains(platform["os"].string ?? "") else { return nil }
    let (wanted, variant): (String, String) = (Self.architecture(of: platform), platform["variant"].string ?? "")
    if wanted.isEmpty { return .max }
    if isFallback(platform) {
      return ["v8", "v7", "7", "", "v6", "6", "v5", "5"].firstIndex(of: variant).map { 10 + $0 }
    }
    guard wanted == architecture else { return nil }
    guard architecture == "amd64" else { return ["", "8", "v8", "v8.0"].contains(variant) ? 1 : 2 }
    return variant.isEmpty ? 1 : (1...level).first { variant == "v\($0)" }
  }

  /// Whether a platform is the 32-bit counterpart of this machine's architecture.
  func isFallback(_ platform: Value) -> Bool {
    Self.architecture(of: platform) == ["amd64": "386", "arm64": "arm"][architecture]
  }

  /// The architecture in an index entry's platform or an image's configuration, in Go's spelling; empty if unset.
  static func architecture(of platform: Value) -> String {
    let name: String = platform["architecture"].string?.lowercased() ?? ""
    let spellings: [String: String] = [
      "x86_64": "amd64", "x86-64": "amd64", "aarch64": "arm64", "i386": "386", "armhf": "arm", "armel": "arm",
    ]
    return spellings[name] ?? name
  }
}
