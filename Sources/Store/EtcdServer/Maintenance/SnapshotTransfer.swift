import Crypto
import EtcdProto
import Foundation
import HTTP2
import NIOCore
import NIOPosix
import Primitives
import Replica
import SwiftProtobuf

/// A call of Maintenance.Snapshot. It sends the state as an etcd database file, followed by its SHA-256.
///
/// The snapshot thread has written the file. A thread of NIO's pool reads it piece by piece, at the client's pace.
final class SnapshotTransfer {
  private let eventLoop: any EventLoop
  private let responder: Responder
  private let pacer: SendPacer
  private let call: Call
  private let export: SnapshotExport
  private var nextPiece = 0
  /// Bytes that were read and don't fill a message yet.
  private var unsent: [UInt8] = []
  /// Bytes of the file that were sent.
  private var sentBytes: UInt64 = 0
  private var checksum = SHA256()

  init(_ context: LoopContext, _ call: Call, _ export: SnapshotExport) {
    eventLoop = context.eventLoop
    responder = context.responder
    pacer = context.pacer
    self.call = call
    self.export = export
  }

  /// Sends the next piece and goes on, until the file is sent or the call is cancelled.
  func run() {
    guard call.isOpen else { return }
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    guard pacer.room(for: call, ahead: EtcdServerLimits.snapshotQueueBytes) > 0, !pacer.memory.isFull else {
      eventLoop.scheduleTask(in: .milliseconds(5)) { bound.value.run() }
      return
    }
    if nextPiece == export.pieceCount {
      send(Array(checksum.finalize())[...], remaining: 0)
      return responder.finish(call)
    }
    let piece = NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) { [export, nextPiece] in
      try export.readPiece(nextPiece)
    }
    piece.whenComplete { bound.value.didRead($0) }
  }

  private func didRead(_ result: Result<[UInt8], any Error>) {
    switch result {
    case .success(let piece):
      nextPiece += 1
      send(piece: piece)
      pacer.didSend(on: call)
      run()
    case .failure(let error): responder.fail(call, GRPCStatus(.internal, "the snapshot could not be read: \(error)"))
    }
  }

  private func send(piece: [UInt8]) {
    checksum.update(data: piece)
    var rest = (unsent.isEmpty ? piece : unsent + piece)[...]
    let isLast = nextPiece == export.pieceCount
    // All messages but the last are full, however large the pieces are.
    while rest.count >= EtcdServerLimits.snapshotMessageBytes || isLast && !rest.isEmpty {
      let message = rest.prefix(EtcdServerLimits.snapshotMessageBytes)
      rest = rest.dropFirst(message.count)
      sentBytes += UInt64(message.count)
      send(message, remaining: export.bytes - sentBytes)
    }
    unsent = Array(rest)
  }

  /// As in etcd, a message has no header.
  private func send(_ bytes: ArraySlice<UInt8>, remaining: UInt64) {
    var response = Etcdserverpb_SnapshotResponse()
    response.remainingBytes = remaining
    response.blob = Data(bytes)
    // etcd reports its storage version, as in its status.
    response.version = EtcdServerSettings.reportedClusterVersion
    guard let encoded: [UInt8] = try? response.serializedBytes() else { return }
    responder.send(call, head: encoded)
  }
}
