import Crypto
import EtcdProto
import EtcdWire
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

  /// Removing a large file takes long enough to stall the event loop's other clients.
  deinit { NIOThreadPool.singleton.submit { [export] _ in export.discard() } }

  /// Sends the next piece and goes on, until the file is sent or the call is cancelled.
  func run() {
    guard call.isOpen else { return }
    let bound = NIOLoopBound(self, eventLoop: eventLoop)
    guard pacer.room(for: call, ahead: EtcdServerLimits.snapshotQueueBytes) > 0, !pacer.memory.isFull else {
      eventLoop.scheduleTask(in: .milliseconds(1)) { bound.value.run() }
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
    let size: Int = EtcdServerLimits.snapshotMessageBytes
    var rest: ArraySlice<UInt8> = piece[...]
    // All messages but the last are full, however large the pieces are.
    while unsent.count + rest.count >= (nextPiece == export.pieceCount ? 1 : size) {
      let part: ArraySlice<UInt8> = rest.prefix(size - unsent.count)
      rest = rest.dropFirst(part.count)
      sentBytes += UInt64(unsent.count + part.count)
      send(unsent.isEmpty ? part : unsent + part, remaining: export.bytes - sentBytes)
      unsent = []
      // More would be copied into the stream's queue.
      if call.connection.unflushedBytes >= EtcdServerLimits.rangePartBytes { call.connection.flush() }
    }
    unsent += rest
  }

  /// As in etcd, a message has no header.
  private func send(_ bytes: ArraySlice<UInt8>, remaining: UInt64) {
    var response = Etcdserverpb_SnapshotResponse()
    response.remainingBytes = remaining
    // etcd reports its storage version, as in its status.
    response.version = EtcdServerSettings.reportedClusterVersion
    guard var head: [UInt8] = try? response.serializedBytes() else { return }
    // The blob comes last, so that it is sent from where it lies.
    head.append(tag: 3 << 3 | 2)
    head.append(varint: UInt64(bytes.count))
    bytes.withUnsafeBytes { responder.send(call, head: head, body: $0) }
  }
}
