import Foundation
import HTTP1Client
import ObjectStorage
import Primitives
import SnapshotStorage

/// From the flags to a bucket. Nothing here makes a connection.
extension S3Flags {
  /// Nil without `--etcd-s3`. Reads the files.
  public func bucketForUploads() throws -> SnapshotBucket? { try remote(retention: nil) == nil ? nil : open() }

  /// Nil without `--etcd-s3`. Checks the flags, and reads no file.
  public func remote(retention: Int?) throws -> BackupPlan.Remote? {
    guard try isOn() else {
      guard retention == nil else { throw UsageFailure("--etcd-s3-retention needs --etcd-s3") }
      return nil
    }
    let host: String = try settings().url.authority
    guard retention ?? 0 >= 0 else { throw UsageFailure("--etcd-s3-retention must not be negative") }
    guard etcdS3EncryptionKeyFile != nil || etcdS3Unencrypted else {
      throw UsageFailure(
        "a snapshot holds all secrets: give --etcd-s3-encryption-key-file (create it with 'openssl rand -base64 32', "
          + "and keep a copy elsewhere), or --etcd-s3-unencrypted")
    }
    let url: String = try "s3://\(bucketName())/\(folder())"
    return BackupPlan.Remote(url: url, server: host, retention: retention) { try open() }
  }

  /// - Throws: if other S3 flags are given without `--etcd-s3`. Ignoring them would let the user rely on backups that
  ///   aren't made.
  public func isOn() throws -> Bool {
    if !etcdS3, let flag = arguments.first { throw UsageFailure("\(flag.prefix { $0 != "=" }) needs --etcd-s3") }
    return etcdS3
  }

  func open() throws -> SnapshotBucket {
    let bucket: Bucket = try Bucket(
      settings(),
      credentials: S3Credentials(file: etcdS3CredentialsFile, environment: ProcessInfo.processInfo.environment))
    return try SnapshotBucket(bucket, named: bucketName(), folder: folder(), key: key())
  }

  func key() throws -> SnapshotKey? { try etcdS3EncryptionKeyFile.map(SnapshotKey.init(file:)) }

  private func bucketName() throws -> String {
    guard let name = etcdS3Bucket else { throw UsageFailure("--etcd-s3 needs --etcd-s3-bucket") }
    guard name.wholeMatch(of: /[A-Za-z0-9][A-Za-z0-9._-]*/) != nil else {
      throw UsageFailure("--etcd-s3-bucket '\(name)' must be only a bucket name; give a folder with --etcd-s3-folder")
    }
    return name
  }

  private func folder() throws -> String {
    let steps: [Substring] = (etcdS3Folder ?? "").split(separator: "/").filter { $0 != "." }
    guard !steps.contains("..") else { throw UsageFailure("--etcd-s3-folder must not contain '..'") }
    return steps.map { "\($0)/" }.joined()
  }

  private func settings() throws -> Bucket.Settings {
    let region: String = etcdS3Region?.nilIfEmpty ?? "us-east-1"
    guard region.wholeMatch(of: /[A-Za-z0-9_-]+/) != nil else {
      throw UsageFailure("--etcd-s3-region '\(region)' is not a name such as us-east-1")
    }
    guard let timeout = GoDuration.parse(etcdS3Timeout ?? "5m"), timeout > .zero, timeout <= .seconds(86_400) else {
      throw UsageFailure("--etcd-s3-timeout must be a duration such as 30s or 5m, up to 24h")
    }
    var settings: Bucket.Settings = Bucket.Settings(
      url: try bucketURL(region: region), region: region, timeout: timeout)
    guard etcdS3EndpointCa == nil || settings.url.isSecure && !etcdS3SkipSslVerify else {
      throw UsageFailure("--etcd-s3-endpoint-ca would be ignored with plain HTTP or --etcd-s3-skip-ssl-verify")
    }
    settings.caFile = etcdS3EndpointCa
    settings.verifiesCertificate = !etcdS3SkipSslVerify
    if let proxy = etcdS3Proxy?.nilIfEmpty {
      guard let address = Self.server(proxy, scheme: "http") else {
        throw UsageFailure("--etcd-s3-proxy must be http://HOST:PORT; a proxy with a password belongs in HTTPS_PROXY")
      }
      settings.proxy = HTTPProxy(address: address)
    } else {
      settings.proxy = try ProxySettings { ProcessInfo.processInfo.environment[$0] }.proxy(for: settings.url)
    }
    return settings
  }

  private func bucketURL(region: String) throws -> HTTPTarget {
    let name: String = try bucketName()
    guard var url = Self.server(etcdS3Endpoint ?? "s3.amazonaws.com", scheme: etcdS3Insecure ? "http" : "https") else {
      throw UsageFailure("--etcd-s3-endpoint must be HOST[:PORT] or https://HOST[:PORT], without a path or a user")
    }
    // Use the regional endpoint: for buckets in many regions, the global one only answers with a redirect.
    if url.host == "s3.amazonaws.com" { url.host = "s3.\(region).amazonaws.com" }
    let isInHost: Bool =
      switch etcdS3BucketLookupType?.nilIfEmpty ?? "auto" {
      // The server's wildcard certificate covers no name with a dot.
      case "auto": url.host.hasSuffix(".amazonaws.com") && !name.contains(".")
      case "path": false
      case "dns" where !IPAddress.isValid(url.host): true
      default: throw UsageFailure("--etcd-s3-bucket-lookup-type must be auto, path or dns (dns needs a host name)")
      }
    if isInHost { url.host = "\(name).\(url.host)" } else { url.path = "/\(name)/" }
    return url
  }

  private static func server(_ text: String, scheme: String) -> HTTPTarget? {
    HTTPTarget(text.contains("://") ? text.lowercased() : "\(scheme)://\(text.lowercased())").flatMap {
      $0.path == "/" ? $0 : nil
    }
  }
}
