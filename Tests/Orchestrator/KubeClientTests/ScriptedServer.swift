import Foundation
import NIOCore
import NIOPosix
import NIOSSL
import Synchronization
import TestKit

/// Answers `GET /N` with N bytes and `GET /never` not at all; `/drop` closes the connection, `/busy` answers 503,
/// `/refused` 401, `/slow` takes half a second, and `/begin` begins an answer that doesn't end.
final class ScriptedServer: Sendable {
  private let count = Mutex(0)
  private let seen = Mutex<[(path: String, token: String, head: String)]>([])
  private let listener = Mutex<(any Channel)?>(nil)
  private let tls: NIOSSLContext?

  /// Whether `/livez` and `/readyz` go unanswered.
  let hangs = Atomic(false)

  init(tls: NIOSSLContext?) { self.tls = tls }

  var connections: Int { count.withLock { $0 } }

  /// The paths that were asked for, without their slashes.
  var requests: [String] { seen.withLock { $0.map(\.path) } }
  /// What they were authorized by.
  var tokens: [String] { seen.withLock { $0.map(\.token) } }
  var heads: [String] { seen.withLock { $0.map(\.head) } }

  func start() async throws -> Int {
    let channel = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
      .childChannelInitializer { channel in
        self.count.withLock { $0 += 1 }
        return channel.eventLoop.makeCompletedFuture {
          if let tls = self.tls {
            try channel.pipeline.syncOperations.addHandler(NIOSSLServerHandler(context: tls))
          }
          try channel.pipeline.syncOperations.addHandler(
            Answerer { path, token, head in
              if path != "livez" { self.seen.withLock { $0.append((path, token, head)) } }
              guard ["livez", "readyz"].contains(path), !self.hangs.load(ordering: .relaxed) else { return }
              channel.writeAndFlush(ByteBuffer(string: "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"), promise: nil)
            })
        }
      }
      .bind(host: "127.0.0.1", port: 0).get()
    listener.withLock { $0 = channel }
    return channel.localAddress!.port!
  }

  func stop() async throws { try await listener.withLock { $0 }?.close() }

  private final class Answerer: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer
    private var text = ""
    private let seen: (_ path: String, _ token: String, _ head: String) -> Void

    init(seen: @escaping (String, String, String) -> Void) { self.seen = seen }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
      text += String(buffer: unwrapInboundIn(data))
      guard text.contains("\r\n\r\n") else { return }
      let path = text.split(separator: " ")[1].dropFirst()
      let token = text.split(separator: "\r\n").first { $0.hasPrefix("authorization: ") }
      seen(String(path), token.map { String($0.dropFirst("authorization: ".count)) } ?? "", text)
      text = ""
      switch path {
      case "drop": context.close(promise: nil)
      case "slow":
        let channel = context.channel
        channel.eventLoop.scheduleTask(in: .milliseconds(500)) {
          channel.writeAndFlush(ByteBuffer(string: "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"), promise: nil)
        }
      case "busy":
        context.writeAndFlush(
          wrapOutboundOut(
            ByteBuffer(string: "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n")),
          promise: nil)
      case "refused":
        let head = ByteBuffer(string: "HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n")
        context.writeAndFlush(wrapOutboundOut(head), promise: nil)
      case "begin":
        context.writeAndFlush(
          wrapOutboundOut(
            ByteBuffer(string: "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nbegin")),
          promise: nil)
      default: break
      }
      guard let size = Int(path) else { return }
      let head = ByteBuffer(string: "HTTP/1.1 200 OK\r\nContent-Length: \(size)\r\n\r\n")
      context.write(wrapOutboundOut(head), promise: nil)
      context.writeAndFlush(
        wrapOutboundOut(ByteBuffer(repeating: 120, count: size)), promise: nil)
    }
  }
}

/// A self-signed certificate for 127.0.0.1 and its key.
struct Certificate: Sendable {
  let pem: [UInt8]
  let key: [UInt8]

  static let shared: Certificate? = {
    let folder = FileManager.default.temporaryDirectory.path + "/martlet-\(UUID().uuidString)"
    try? FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
    defer { try? FileManager.default.removeItem(atPath: folder) }
    let arguments =
      ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test"]
      + ["-addext", "subjectAltName=IP:127.0.0.1", "-days", "2"]
      + ["-keyout", folder + "/key", "-out", folder + "/certificate"]
    try? Program(path: "/usr/bin/openssl").setUp(arguments)
    guard let pem = FileManager.default.contents(atPath: folder + "/certificate"),
      let key = FileManager.default.contents(atPath: folder + "/key")
    else { return nil }
    return Certificate(pem: Array(pem), key: Array(key))
  }()

  var server: NIOSSLContext {
    get throws {
      try NIOSSLContext(
        configuration: .makeServerConfiguration(
          certificateChain: NIOSSLCertificate.fromPEMBytes(pem).map { .certificate($0) },
          privateKey: .privateKey(NIOSSLPrivateKey(bytes: key, format: .pem))))
    }
  }

  /// Verifies the certificate, by address.
  var client: TLSConfiguration {
    get throws {
      var tls = TLSConfiguration.makeClientConfiguration()
      tls.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(pem))
      return tls
    }
  }
}
