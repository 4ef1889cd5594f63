import Dispatch
import Logging
import NIOCore
import NIOSSL
import NIOTLS
import Primitives
import Synchronization
import TLSTrust

/// Secures the connections of one port by TLS.
///
/// Certificates, keys and CAs are files that change while a member runs: they are looked at
/// again when a connection is made, at most once a second, and what is new counts for that connection and
/// those after it. Files that can't be read, or don't fit each other (a certificate written a moment before
/// its key), leave what was there before in force. ``RevocationFile`` has stricter rules.
public final class TransportSecurityContext: Sendable {
  private struct State {
    var files: LoadedFiles
    var stamps: FileStamps
    var checkedAt: UInt64
    /// Why the newest files aren't in use, so that it is logged once.
    var problem: String?
  }
  public let options: TLSOptions
  private let log: Logger
  private let connections: ConnectionLog
  private let revocations: RevocationFile?
  private let state: Mutex<State>

  /// Reads the files.
  ///
  /// - Parameter endpoint: `client` or `peer`, for the log.
  /// - Throws: ``TransportSecurityError`` that names the file that can't be used.
  public init(_ options: TLSOptions, log: Logger, endpoint: String = "client") throws {
    self.options = options
    self.log = log
    connections = ConnectionLog(log, endpoint: endpoint)
    revocations = try options.revocationFile.map(RevocationFile.init)
    let stamps = FileStamps(options)
    state = Mutex(
      State(
        files: try LoadedFiles(options), stamps: stamps,
        checkedAt: NIODeadline.now().uptimeNanoseconds))
  }

  /// Adds TLS to a connection that was accepted. On its event loop, before other handlers.
  ///
  /// - Parameters:
  ///   - position: where in the pipeline.
  ///   - onIdentity: told the common name of the other side's certificate, once it was verified.
  public func secureAccepted(
    _ channel: any Channel, position: ChannelPipeline.SynchronousOperations.Position = .last,
    onIdentity: (((any Channel), String?) -> Void)? = nil
  ) throws {
    let files = current()
    guard let context = files.server else {
      throw TransportSecurityError("there is no certificate to serve TLS with")
    }
    let revoked: RevocationList?
    do { revoked = try revocations?.current() } catch {
      connections.ended(channel.remoteAddress, "\(error)")
      throw error
    }
    let (handler, follower) = try context.serverHandlers(revoked: revoked)
    try channel.pipeline.syncOperations.addHandlers(
      [
        handler, follower,
        HandshakeGuard(
          options: options, verifies: options.verifiesClients, checksAddress: options.checksCallerAddress,
          onFailure: connections.ended, onIdentity: onIdentity),
      ], position: position)
  }

  /// Adds TLS to a connection that is being opened to `host`. On its event loop, before other handlers.
  public func secureDialled(_ channel: any Channel, host: String) throws {
    let files = current()
    let pipeline = channel.pipeline.syncOperations
    // etcd checks no list when it dials, so a broken file must not stop these connections.
    try pipeline.addHandlers(files.client.clientHandlers(for: host, revoked: revocations?.lastReadable()))
    try pipeline.addHandler(
      HandshakeGuard(
        options: options, verifies: !options.isSelfSigned,
        onFailure: { [log] remote, reason in
          log.warning(
            "a TLS handshake failed",
            metadata: ["remote": remote.map { .stringConvertible($0) } ?? "unknown", "reason": "\(reason)"])
        }, onIdentity: nil))
  }

  /// Why others will refuse this port's own certificates, each with its file.
  ///
  /// - Parameter dials: whether connections are opened with them as well.
  public func doubts(dials: Bool) -> [String] {
    let shown = options.clientCertificateFile ?? options.certificateFile
    return [
      options.certificateFile.flatMap { TLSFile.doubt($0, isServer: true) },
      dials ? shown.flatMap { TLSFile.doubt($0, isServer: false) } : nil,
    ].compactMap { $0 }
  }

  private func current() -> LoadedFiles {
    let now = NIODeadline.now().uptimeNanoseconds
    return state.withLock { state in
      guard now >= state.checkedAt + Limits.reloadSeconds * 1_000_000_000 else {
        return state.files
      }
      state.checkedAt = now
      let stamps = FileStamps(options)
      guard stamps != state.stamps || state.problem != nil else { return state.files }
      do {
        state.files = try LoadedFiles(options)
        state.stamps = stamps
        state.problem = nil
        log.info("reloaded changed certificates")
      } catch {
        if state.problem != "\(error)" {
          state.problem = "\(error)"
          log.error("changed certificates can't be used; the old ones stay in use", metadata: ["error": "\(error)"])
        }
      }
      return state.files
    }
  }
}

/// Stands behind the TLS handler: gives a handshake its time, and looks at the certificate that came out of
/// it before anything else is let through. It leaves the pipeline once it has accepted the certificate.
final class HandshakeGuard: ChannelInboundHandler, RemovableChannelHandler {
  typealias InboundIn = ByteBuffer
  typealias InboundOut = ByteBuffer

  /// Name lookups block, and must not hold up the pool that reads value files.
  private static let lookups: DispatchQueue = DispatchQueue(label: "peer-names", attributes: .concurrent)

  private let options: TLSOptions
  private let verifies: Bool
  private let checksAddress: Bool
  /// Told of a connection that is ended, and why.
  private let onFailure: (SocketAddress?, String) -> Void
  private let onIdentity: (((any Channel), String?) -> Void)?
  private var timeout: Scheduled<Void>?
  private var isEnded = false
  /// What the caller has sent while its names are looked up; nil at other times.
  private var held: ByteBuffer?

  init(
    options: TLSOptions, verifies: Bool, checksAddress: Bool = false,
    onFailure: @escaping (SocketAddress?, String) -> Void,
    onIdentity: (((any Channel), String?) -> Void)?
  ) {
    self.options = options
    self.verifies = verifies
    self.checksAddress = checksAddress
    self.onFailure = onFailure
    self.onIdentity = onIdentity
  }

  func handlerAdded(context: ChannelHandlerContext) {
    timeout = context.eventLoop.assumeIsolated().scheduleTask(
      in: .seconds(Limits.handshakeSeconds)
    ) { [self] in
      let step: String = held == nil ? "the TLS handshake" : "looking up the names in the certificate"
      end(context, "\(step) took more than \(Limits.handshakeSeconds) s")
    }
  }

  private func end(_ context: ChannelHandlerContext, _ reason: String) {
    // To close it may be one more error.
    if isEnded { return }
    isEnded = true
    onFailure(context.channel.remoteAddress, reason)
    context.close(promise: nil)
  }

  func handlerRemoved(context: ChannelHandlerContext) { timeout?.cancel() }

  func channelInactive(context: ChannelHandlerContext) {
    timeout?.cancel()
    context.fireChannelInactive()
  }

  func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
    guard let completion = event as? TLSUserEvent, case .handshakeCompleted = completion else {
      context.fireUserInboundEventTriggered(event)
      return
    }
    if isEnded { return }
    guard verifies else { return admit(context, after: completion) }
    let certificate: NIOSSLCertificate
    do { certificate = try check(context) } catch { return end(context, "\(error)") }
    guard checksAddress else { return admit(context, after: completion) }
    checkAddress(context, against: CertificateHosts(certificate), after: completion)
  }

  private func checkAddress(
    _ context: ChannelHandlerContext, against hosts: CertificateHosts, after completion: TLSUserEvent
  ) {
    guard let caller = IPAddress(context.remoteAddress) else { return end(context, "the caller's address is unknown") }
    let verdict: EventLoopPromise<Bool> = context.eventLoop.makePromise()
    verdict.futureResult.assumeIsolated().whenSuccess { [self] isAdmitted in
      guard !isEnded, context.channel.isActive else { return }
      if isAdmitted { return admit(context, after: completion) }
      end(
        context,
        "the certificate is for \(hosts), but the caller is at \(caller): add that address to the certificate, or "
          + "start this member with --peer-skip-client-san-verification")
    }
    if let isAdmitted = hosts.admitsWithoutLookup(caller) { return verdict.succeed(isAdmitted) }
    held = ByteBuffer()
    Self.lookups.async { verdict.succeed(hosts.admits(caller)) }
  }

  private func admit(_ context: ChannelHandlerContext, after completion: TLSUserEvent) {
    context.fireUserInboundEventTriggered(completion)
    if let bytes = held.take(), bytes.readableBytes > 0 {
      context.fireChannelRead(wrapInboundOut(bytes))
      context.fireChannelReadComplete()
    }
    context.pipeline.syncOperations.removeHandler(self, promise: nil)
  }

  func errorCaught(context: ChannelHandlerContext, error: any Error) {
    let reason: String = (error as? CertificateRefusal)?.reason ?? ConnectionFailureText.plain("\(error)")
    end(context, "the TLS handshake failed: \(reason)")
  }

  /// Drops what a refused peer sends. A request may come with the handshake's last message, or while TLS shuts down.
  func channelRead(context: ChannelHandlerContext, data: NIOAny) {
    guard !isEnded, let count = held?.readableBytes else { return }
    let bytes: ByteBuffer = unwrapInboundIn(data)
    guard count + bytes.readableBytes <= Limits.heldBytes else {
      return end(context, "the caller sent too much before its certificate was checked")
    }
    held?.writeImmutableBuffer(bytes)
  }

  private func check(_ context: ChannelHandlerContext) throws -> NIOSSLCertificate {
    let handler = try context.pipeline.syncOperations.handler(type: NIOSSLHandler.self)
    guard let certificate = handler.peerCertificate else {
      throw TransportSecurityError("the other side presented no certificate")
    }
    let commonName: String? = certificate.subjectCommonName
    if !options.allowedCommonNames.isEmpty {
      guard let name = commonName, options.allowedCommonNames.contains(where: name.hasSameBytes) else {
        throw TransportSecurityError(
          "the certificate's common name \(commonName ?? "(none)") is not allowed")
      }
    }
    if !options.allowedHostnames.isEmpty,
      !options.allowedHostnames.contains(where: { certificate.isValid(for: $0) })
    {
      throw TransportSecurityError("the certificate matches none of the allowed host names")
    }
    onIdentity?(context.channel, commonName)
    return certificate
  }
}
