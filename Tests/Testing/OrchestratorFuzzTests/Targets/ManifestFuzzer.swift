import KubeAPI
import Primitives

@testable import Images

/// The documents of an image, as a registry or an archive supplies them: an index, a manifest and a configuration.
///
/// An index leads only to images that this machine can run, in a bounded number of reads. An accepted image has a
/// layer for each of its manifest's, and a size with which the garbage collection can calculate.
enum ManifestFuzzer: Fuzzer {
  private static let store: ImageStore = ImageStore(root: "/nonexistent")

  /// The input is an object with the documents, each under the first digit of its digest. Document 0 is the index.
  static func run(_ bytes: [UInt8]) -> Bool {
    guard let documents = try? Value(json: bytes) else { return false }
    var reads: Int = 0
    func read(_ digest: Digest) -> Value {
      reads += 1
      let bound: Int = 2 * ImageStore.Limits.descriptors + 3 * ImageStore.Limits.manifests
      invariant(reads <= bound, "an index causes reads without a bound")
      return documents[String(digest.hex.prefix(1))]
    }
    let platform: ImagePlatform = ImagePlatform(architecture: "amd64")
    let search: ManifestSearch = ManifestSearch(platform: platform, read: read)
    guard let found = try? search.manifests(behind: documents["0"]["manifests"].elements), !found.isEmpty else {
      return false
    }
    return found.allSatisfy { descriptor, name in
      invariant(platform.rank(descriptor["platform"]) != nil, "an image of another platform is chosen")
      guard let digest = Digest(descriptor["digest"].string ?? "") else { invariantFailure("no digest") }
      guard var image = try? store.image(manifestDigest: digest, name: name, read: read) else { return false }
      invariant(image.layers.count == read(digest)["layers"].elements.count, "a layer is left out")
      invariant(image.size >= 0, "an image has a negative size")
      image.isPulled = true
      let now: Timestamp = Timestamp(secondsSinceEpoch: 1)
      let removed: [Digest] = ImageGarbageCollection.choose(
        [(image, now)], used: [], bytes: 1, minimumAge: .zero, now: now)
      invariant(removed == [digest], "an unused image is never collected")
      return true
    }
  }

  private static func digest(_ digit: Character) -> String { "sha256:" + String(repeating: digit, count: 64) }

  private static func descriptor(_ type: String, _ digit: Character, _ rest: String = "") -> String {
    #"{"mediaType":"application/vnd.oci.image.\#(type)","digest":"\#(digest(digit))","size":100\#(rest)}"#
  }

  private static let image: String = """
    "2":{"config":\(descriptor("config.v1+json", "3")),\
    "layers":[\(descriptor("layer.v1.tar", "a")),\(descriptor("layer.v1.tar+gzip", "b"))]},\
    "3":{"os":"linux","architecture":"amd64","rootfs":{"diff_ids":["\(digest("c"))","\(digest("d"))"]},\
    "config":{"Entrypoint":["sh"],"Env":["A=1"],"User":"1:2","StopSignal":"SIGINT"}}
    """

  static let seeds: [[UInt8]] = [
    #"{"0":{"manifests":[\#(descriptor("manifest.v1+json", "2"))]},\#(image)}"#,
    """
    {"0":{"manifests":[\(descriptor("index.v1+json", "1", #","annotations":{"io.containerd.image.name":"a:1"}"#))]},\
    "1":{"manifests":[\(descriptor("manifest.v1+json", "4", #","platform":{"architecture":"arm64","variant":"v8"}"#)),\
    \(descriptor("manifest.v1+json", "2", #","platform":{"os":"linux","architecture":"amd64"}"#)),\
    \(descriptor("manifest.v1+json", "5"))]},\(image)}
    """,
  ].bytes
}
