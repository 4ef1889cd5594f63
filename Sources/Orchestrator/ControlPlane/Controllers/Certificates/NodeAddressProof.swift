import KubeAPI
import NIOCore
import NIOPosix
import NIOSSL
import NIOTLS
import Primitives
import SwiftASN1
import TLSTrust
import X509

/// Finds the addresses that a node's serving certificate may name.
///
/// A node writes its own status, and a certificate for another's address would let it pass for that machine, even for
/// the API server. So an address counts only if the node answers there, with the certificate that it has already.
enum NodeAddressProof {
  /// Enough for an internal and an external address in each IP family.
  private static let mostAddresses: Int = 4
  /// Shorter than the time for which a node waits for its certificate.
  private static let timeout: TimeAmount = .seconds(2)

  /// The node's addresses, except those where a response would prove nothing: machines may share an address, and a
  /// Service may forward any address to a pod on the node.
  ///
  /// - Parameter apiServers: the addresses of the API servers.
  static func candidates(of node: Value, nodes: [Value], services: [Value], apiServers: [String]) -> [SocketAddress] {
    func addresses(_ node: Value) -> [String] {
      node["status"]["addresses"].elements.compactMap { $0["address"].string }
    }
    guard let port = node["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"].int, (1...65_535).contains(port)
    else { return [] }
    var taken = apiServers + nodes.filter { NodeView($0).name != NodeView(node).name }.flatMap(addresses)
    for spec in services.map({ $0["spec"] }) {
      let ports = spec["ports"].elements
      let hasPort = ports.contains { $0["port"].int == port }
      if ports.contains(where: { $0["nodePort"].int == port }) || hasPort && spec["type"] == "LoadBalancer" {
        return []
      }
      taken += spec["clusterIPs"].strings + (hasPort ? spec["externalIPs"].strings : [])
    }
    let pods = nodes.flatMap(CIDR.allAssigned)
    let own = Set(addresses(node).filter { IPAddress.isGlobalUnicast($0) }.compactMap { IPAddress($0) })
    return own.subtracting(taken.compactMap { IPAddress($0) })
      // Exclude IPv4-mapped addresses too: clients treat ::ffff:a.b.c.d as a.b.c.d.
      .filter { address in !address.bytes.starts(with: [0, 0]) && !pods.contains { $0.contains(address) } }
      .sorted().prefix(mostAddresses).compactMap { try? SocketAddress(ipAddress: "\($0)", port: port) }
  }

  /// - Parameter roots: the cluster's CAs, in PEM.
  static func proven(_ candidates: [SocketAddress], subject: DistinguishedName, roots: String) async throws -> [String]
  {
    var configuration = TLSConfiguration.client()
    configuration.certificateVerification = .noHostnameVerification
    configuration.trustRoots = .certificates(try NIOSSLCertificate.fromPEMBytes(Array(roots.utf8)))
    let tls = try TLSContext(configuration)
    var proven: [String] = []
    for (address, answer) in candidates.map({ ($0.ipAddress, certificate(at: $0, tls)) }) {
      let shown = try? await Certificate(derEncoded: answer.get())
      if let address, shown?.subject == subject { proven.append(address) }
    }
    return proven
  }

  private static func certificate(at address: SocketAddress, _ tls: TLSContext) -> EventLoopFuture<[UInt8]> {
    let loop = MultiThreadedEventLoopGroup.singleton.next()
    let answer = loop.makePromise(of: [UInt8].self)
    loop.scheduleTask(in: timeout) { answer.fail(ChannelError.connectTimeout(timeout)) }
    ClientBootstrap(group: loop).connectTimeout(timeout).channelInitializer { channel in
      answer.futureResult.whenComplete { _ in channel.close(promise: nil) }
      return loop.makeCompletedFuture {
        try channel.pipeline.syncOperations.addHandlers(tls.clientHandlers(for: nil) + [Handshake(answer)])
      }
    }.connect(to: address).cascadeFailure(to: answer)
    return answer.futureResult
  }

  private final class Handshake: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let answer: EventLoopPromise<[UInt8]>

    init(_ answer: EventLoopPromise<[UInt8]>) { self.answer = answer }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
      guard case .handshakeCompleted? = event as? TLSUserEvent else { return }
      let handler = try? context.pipeline.syncOperations.handler(type: NIOSSLClientHandler.self)
      answer.succeed((try? handler?.peerCertificate?.toDERBytes()) ?? [])
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { answer.fail(error) }
  }
}
