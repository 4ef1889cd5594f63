import Glibc
import NIOSSL
import Synchronization
import TextFiles

extension TrustStore {
  /// The bundles of Debian, Fedora, openSUSE, RHEL and Alpine. The first that exists is read.
  private static let bundles: [String] = [
    "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "/etc/ssl/cert.pem",
  ]
  private static let directories: [String] = ["/etc/ssl/certs", "/etc/pki/tls/certs"]
  /// All public CAs together take a quarter of a megabyte.
  private static let bundleBytes: Int = 16 << 20
  /// Parsing takes tens of milliseconds, so the store is kept until the modification time of a bundle or directory
  /// changes.
  private static let cached: Mutex<(times: [Int?], store: TrustStore)?> = Mutex(nil)

  /// The machine's CAs. As for Go's programs, `SSL_CERT_FILE` and `SSL_CERT_DIR` name other places. Blocks.
  static var system: TrustStore {
    func variable(_ name: String) -> String? { getenv(name).flatMap { $0.pointee == 0 ? nil : String(cString: $0) } }
    let bundle: String? = variable("SSL_CERT_FILE") ?? bundles.first { modificationTime($0) != nil }
    let folders: [String] = variable("SSL_CERT_DIR")?.split(separator: ":").map(String.init) ?? directories
    let times: [Int?] = [bundle.flatMap(modificationTime)] + folders.map(modificationTime)
    return cached.withLock { cached in
      if let cached, cached.times == times { return cached.store }
      let paths: [String] = [bundle].compactMap(\.self) + folders.flatMap(files)
      let blocks: Set<String> = Set(
        Set(paths.compactMap(resolved)).compactMap { try? TextFile.readPEM($0, limit: bundleBytes) }
          .flatMap(NIOSSLCertificate.blocks))
      let store: TrustStore = TrustStore(blocks.compactMap(NIOSSLCertificate.parse), origin: "the system's trusted CAs")
      cached = (times, store)
      return store
    }
  }

  private static func modificationTime(_ path: String) -> Int? {
    var status: stat = stat()
    return stat(path, &status) == 0 ? status.st_mtim.tv_sec &* 1_000_000_000 &+ status.st_mtim.tv_nsec : nil
  }

  /// Distributions link each CA under several names.
  private static func resolved(_ path: String) -> String? {
    guard let target = realpath(path, nil) else { return nil }
    defer { free(target) }
    return String(cString: target)
  }

  private static func files(in folder: String) -> [String] {
    var found: glob_t = glob_t()
    defer { globfree(&found) }
    guard glob(folder + "/*", 0, nil, &found) == 0 else { return [] }
    return (0..<Int(found.gl_pathc)).compactMap { found.gl_pathv[$0].map { String(cString: $0) } }
  }
}
