import EtcdProto
import EtcdWire
import HTTP2
import MVCC
import Primitives
import Replica
import SwiftProtobuf

/// The Cluster service: lists and changes the members.
final class ClusterService {
  private let context: LoopContext
  private var front: any ReplicaFront { context.front }
  private var responder: Responder { context.responder }

  init(_ context: LoopContext) { self.context = context }

  func handle(_ call: Call, _ message: UnsafeRawBufferPointer) throws {
    let bytes = Array(message)
    switch call.method {
    case .memberList: list(call, try Etcdserverpb_MemberListRequest(serializedBytes: bytes))
    case .memberAdd: add(call, try Etcdserverpb_MemberAddRequest(serializedBytes: bytes))
    case .memberUpdate: update(call, try Etcdserverpb_MemberUpdateRequest(serializedBytes: bytes))
    case .memberRemove:
      let request = try Etcdserverpb_MemberRemoveRequest(serializedBytes: bytes)
      change(.removeMember(NodeID(request.id)), call, Etcdserverpb_MemberRemoveResponse())
    case .memberPromote:
      let request = try Etcdserverpb_MemberPromoteRequest(serializedBytes: bytes)
      change(.promoteMember(NodeID(request.id)), call, Etcdserverpb_MemberPromoteResponse())
    default: responder.failUnimplemented(call)
    }
  }

  private func list(_ call: Call, _ request: Etcdserverpb_MemberListRequest) {
    guard request.linearizable else { return respond(call, Etcdserverpb_MemberListResponse(), front.term) }
    context.replica.linearizableRead(for: call) { [unowned self] _, term in
      respond(call, Etcdserverpb_MemberListResponse(), term)
    }
  }

  private func add(_ call: Call, _ request: Etcdserverpb_MemberAddRequest) {
    guard PeerURL.areValid(request.peerUrls) else { return responder.fail(call, EtcdError.badMemberURLs) }
    // A random id is as good as unique. Zero means no member.
    let member = ClusterMember(
      id: NodeID(UInt64.random(in: 1...UInt64.max)), name: "", peerURLs: request.peerUrls.sorted(), clientURLs: [],
      isLearner: request.isLearner)
    var response = Etcdserverpb_MemberAddResponse()
    response.member = Etcdserverpb_Member(member)
    change(.addMember(member), call, response)
  }

  private func update(_ call: Call, _ request: Etcdserverpb_MemberUpdateRequest) {
    let id = NodeID(request.id)
    guard PeerURL.areValid(request.peerUrls) else {
      let exists = front.status.members.contains { $0.id == id }
      return responder.fail(call, exists ? EtcdError.badMemberURLs : EtcdError.memberNotFound)
    }
    change(.updateMember(id: id, peerURLs: request.peerUrls.sorted()), call, Etcdserverpb_MemberUpdateResponse())
  }

  /// Proposes a change, and responds when this member has applied it.
  private func change(_ command: ClusterCommand, _ call: Call, _ response: some MembersResponse) {
    context.replica.change(command, for: call) { [unowned self] in respond(call, response, front.status.term) }
  }

  /// Fills in the header and the current members, and responds.
  private func respond(_ call: Call, _ response: some MembersResponse, _ term: Term) {
    var response = response
    // etcd's member lists carry no revision.
    response.header = responder.header(.zero, term)
    response.members = front.status.members.map { member in
      var member = member
      // Without a quorum this member serves before it has published its attributes. Clients that sync endpoints need them.
      if member.id == front.identity.member, member.name.isEmpty, member.clientURLs.isEmpty {
        member.name = context.settings.name
        member.clientURLs = context.settings.clientURLs
      }
      return Etcdserverpb_Member(member)
    }
    responder.respond(call, response)
  }
}

/// What all responses of the Cluster service have.
private protocol MembersResponse: Message {
  var header: Etcdserverpb_ResponseHeader { get set }
  var members: [Etcdserverpb_Member] { get set }
}

extension Etcdserverpb_MemberListResponse: MembersResponse {}
extension Etcdserverpb_MemberAddResponse: MembersResponse {}
extension Etcdserverpb_MemberUpdateResponse: MembersResponse {}
extension Etcdserverpb_MemberRemoveResponse: MembersResponse {}
extension Etcdserverpb_MemberPromoteResponse: MembersResponse {}

extension Etcdserverpb_Member {
  init(_ member: ClusterMember) {
    self.init()
    id = member.id.rawValue
    name = member.name
    peerUrls = member.peerURLs
    clientUrls = member.clientURLs
    isLearner = member.isLearner
  }
}
