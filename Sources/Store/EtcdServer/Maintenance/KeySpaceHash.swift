import EtcdProto
import EtcdWire
import HTTP2
import MVCC
import Primitives

/// A call of Maintenance.Hash or HashKV. It hashes all records as of one revision, in steps.
///
/// The hash is a checksum of the encoded records in key order, so members with equal data have equal hashes. It is not
/// etcd's number, which depends on etcd's files.
final class KeySpaceHash {
  private let context: LoopContext
  private let fileReads: FileReads
  private let call: Call
  private let view: StoreView
  private let hashedRevision: Revision
  private let compactRevision: Revision
  private var pager: any ResponsePager
  private var checksum: UInt32 = 0

  /// - Parameter revision: zero for the current one.
  init(_ context: LoopContext, _ fileReads: FileReads, _ call: Call, revision: Int64) throws {
    let view = context.front.view
    let allKeys: [UInt8] = [0]
    pager = try allKeys.withUnsafeBytes { key in
      var request = RangeRequest()
      request.key = key
      request.rangeEnd = key
      request.revision = revision
      return try view.pager(request)
    }
    self.context = context
    self.fileReads = fileReads
    self.call = call
    self.view = view
    hashedRevision = revision > 0 ? Revision(revision) : view.revision
    compactRevision = revision > 0 ? view.compactRevision(ofHashAt: Revision(revision)) : view.compactRevision
  }

  /// Does one step and queues the next, until the call is answered or cancelled.
  func run() {
    guard call.isOpen else { return }
    guard pager.countKeys(lookingAt: EtcdServerLimits.rangeMeasuredKeys) else { return context.longWork.enqueue(run) }
    fileReads.nextPiece(of: pager, in: view, byteLimit: EtcdServerLimits.catchUpBytes) { [self] result in
      switch result {
      case .success(let piece):
        pager = piece.rest
        checksum = CRC32C.checksum(piece.bytes, seed: checksum)
        if piece.isMore { context.longWork.enqueue(run) } else { respond() }
      case .failure(let error): context.responder.fail(call, GRPCStatus(error))
      }
    }
  }

  private func respond() {
    let header = context.responder.header(view.revision, context.front.term)
    // An empty store has checksum 0, which clients take for no hash at all.
    let hash = max(checksum, 1)
    if call.method == .hash {
      var response = Etcdserverpb_HashResponse()
      response.header = header
      response.hash = hash
      context.responder.respond(call, response)
    } else {
      var response = Etcdserverpb_HashKVResponse()
      response.header = header
      response.hash = hash
      response.compactRevision = compactRevision.rawValue
      response.hashRevision = hashedRevision.rawValue
      context.responder.respond(call, response)
    }
  }
}
