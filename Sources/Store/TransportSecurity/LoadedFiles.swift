import Foundation
import NIOSSL
import Primitives
import TLSTrust

/// What the files of one port hold at one time.
struct LoadedFiles {
  /// For connections that are accepted.
  let server: TLSContext?
  /// For connections that are opened.
  let client: TLSContext

  init(_ options: TLSOptions) throws {
    func chain(_ certificate: String?, _ key: String?) throws -> (
      [NIOSSLCertificateSource], NIOSSLPrivateKeySource
    )? {
      guard let certificate, let key else { return nil }
      let pair = try TLSFile.pair(certificate: certificate, key: key)
      return (pair.chain.map { .certificate($0) }, .privateKey(pair.key))
    }
    let ciphers = try CipherSuites.parse(options.cipherSuites)
    let trusted = try options.trustedCAFile.map { try TLSFile.certificates($0) }
    func restrict(_ configuration: inout TLSConfiguration) throws {
      configuration.minimumTLSVersion = options.minimumVersion == .tls13 ? .tlsv13 : .tlsv12
      switch options.maximumVersion {
      case .tls12: configuration.maximumTLSVersion = .tlsv12
      case .tls13: configuration.maximumTLSVersion = .tlsv13
      case nil: break
      }
      if !ciphers.isEmpty { configuration.cipherSuiteValues = ciphers }
      if let trusted { configuration.trustRoots = .certificates(trusted) }
    }
    func context(_ configuration: TLSConfiguration) throws -> TLSContext {
      do { return try TLSContext(configuration, origin: "the CAs in \(options.trustedCAFile ?? "")") } catch {
        throw TransportSecurityError(error.description).caused(by: error)
      }
    }

    let own = try chain(options.certificateFile, options.keyFile)
    if let (certificates, key) = own {
      var configuration = TLSConfiguration.makeServerConfiguration(
        certificateChain: certificates, privateKey: key)
      try restrict(&configuration)
      configuration.applicationProtocols = options.applicationProtocols
      configuration.certificateVerification =
        options.verifiesClients ? .noHostnameVerification : .none
      configuration.sendCANameList = options.verifiesClients && options.trustedCAFile != nil
      server = try context(configuration)
    } else {
      server = nil
    }

    var configuration = TLSConfiguration.client()
    try restrict(&configuration)
    let shown = try chain(options.clientCertificateFile, options.clientKeyFile) ?? own
    if let (certificates, key) = shown {
      configuration.certificateChain = certificates
      configuration.privateKey = key
    }
    if options.isSelfSigned { configuration.certificateVerification = .none }
    client = try context(configuration)
  }
}

/// When files changed last, as far as one can tell without reading them.
struct FileStamps: Equatable {
  private struct Stamp: Equatable {
    var seconds: Int
    var nanoseconds: Int
    var size: Int
    var inode: UInt
  }
  private let stamps: [Stamp?]

  init(_ options: TLSOptions) {
    self.init([
      options.certificateFile, options.keyFile, options.clientCertificateFile,
      options.clientKeyFile, options.trustedCAFile,
    ])
  }

  init(_ paths: [String?]) {
    stamps = paths.map { path in
      guard let path else { return nil }
      var status = stat()
      guard stat(path, &status) == 0 else { return nil }
      return Stamp(
        seconds: status.st_mtim.tv_sec, nanoseconds: status.st_mtim.tv_nsec,
        size: Int(status.st_size), inode: UInt(status.st_ino))
    }
  }
}
