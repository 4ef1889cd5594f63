import Foundation
import PKI
import TextFiles
import X509

/// The certificates in a data directory, a control-plane machine's or a worker's. Reading changes nothing.
public struct CertificateInventory: Sendable {
  public struct Entry: Sendable, Equatable {
    /// Below the data directory. A CA's file may have several entries.
    public var path: String
    public var subject: String
    public var start: Date
    public var end: Date
    public var isCA: Bool
  }

  /// Sorted by path within each folder.
  public private(set) var entries: [Entry] = []
  /// Files that hold no certificate, and files and folders that can't be read.
  public private(set) var unreadable: [String] = []

  public init(directory: String) {
    for folder in ["pki", "pki/etcd", "pki/front-proxy", "node/pki", "node-1/pki"]
    where access("\(directory)/\(folder)", F_OK) == 0 {
      guard let names = try? FileManager.default.contentsOfDirectory(atPath: "\(directory)/\(folder)") else {
        unreadable.append(folder)
        continue
      }
      for name in names.sorted() where name.hasSuffix(".crt") {
        let path = "\(folder)/\(name)"
        let found = CABundle((try? TextFile.read("\(directory)/\(path)")) ?? "").certificates
        if found.isEmpty { unreadable.append(path) }
        entries += found.map {
          Entry(
            path: path, subject: "\($0.subject)", start: $0.notValidBefore, end: $0.notValidAfter,
            isCA: name == "ca.crt")
        }
      }
    }
  }
}
