import EtcdProto
import EtcdTransport
import HTTP2
import SwiftProtobuf

/// How the recording clients reach a cluster's members.
struct RecordedCluster: Sendable {
  var endpoints: [StoreClient.Endpoint]
  var tls = HTTP2Transport.TLS()
  /// Logs in for each connection.
  var user: (name: String, password: String)?

  /// The members that a fault run starts.
  static func own(members: Int) -> RecordedCluster {
    RecordedCluster(endpoints: (0..<members).map { StoreClient.Endpoint(host: MemberNetwork.address($0), port: 2379) })
  }

  func connect(to member: Int) async throws(StoreError) -> any CallTransport {
    let timeout = Duration.milliseconds(700)
    let transport = try await HTTP2Transport.connect(to: endpoints[member], timeout: timeout, tls: { tls })
    guard let user else { return transport }
    defer { transport.close() }
    let login = Etcdserverpb_AuthenticateRequest.with { ($0.name, $0.password) = user }
    let answer: Etcdserverpb_AuthenticateResponse
    do throws(StoreError) {
      answer = try MemberConnections.message(
        await transport.call("/etcdserverpb.Auth/Authenticate", MemberConnections.bytes(login), timeout: .seconds(2)))
    } catch {
      // Whatever happened to the login, the caller's request has not been sent.
      throw StoreError(.unavailable, "login: \(error.message)")
    }
    return try await HTTP2Transport.connect(
      to: endpoints[member], timeout: timeout, tls: { tls }, metadata: [HeaderField("token", answer.token)])
  }
}
