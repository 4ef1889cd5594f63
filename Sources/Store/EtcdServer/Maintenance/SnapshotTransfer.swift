import Crypto
import EtcdProto
import Foundation
import HTTP2
import NIOCore
import NIOPosix
import Primitives
import Replica
import SwiftProtobuf

// Maintenance.Snapshot: the state as the database that etcd would have, with a SHA-256 behind it. The file is
// written on the snapshot thread and read by a thread of NIO's pool, a piece at a time, at the client's pace.

/// A snapshot on its way to a client.
final class SnapshotTransfer {
  let connection: GRPCServerConnection
  let stream: StreamID
  let export: SnapshotExport
  var nextPiece = 0
  /// What was read and fills no message yet.
  var unsent: [UInt8] = []
  /// Bytes of the file that were sent.
  var sentBytes: UInt64 = 0
  var checksum = SHA256()

  init(_ connection: GRPCServerConnection, _ stream: StreamID, _ export: SnapshotExport) {
    self.connection = connection
    self.stream = stream
    self.export = export
  }

  /// Bytes of the file that are still to come.
  var remaining: UInt64 { export.bytes - sentBytes }
}

extension ServerLoop {
  func snapshot(_ connection: GRPCServerConnection, _ stream: StreamID) {
    front.exportSnapshot(token: reserve(.snapshot, connection, stream, .snapshot), sink: sink)
  }

  /// The file is there.
  func exported(_ token: UInt64, _ export: SnapshotExport) {
    guard let call = take(token), let connection = call.connection else { return }
    continueTransfer(SnapshotTransfer(connection, call.stream, export))
  }

  private func continueTransfer(_ transfer: SnapshotTransfer) {
    guard transfer.connection.isOpen(transfer.stream) else { return }
    let bound = NIOLoopBound((self, transfer), eventLoop: eventLoop)
    guard
      transfer.connection.queuedBytes(on: transfer.stream) < EtcdServerLimits.snapshotQueueBytes
    else {
      eventLoop.scheduleTask(in: .milliseconds(5)) {
        bound.value.0.continueTransfer(bound.value.1)
      }
      return
    }
    let (export, index) = (transfer.export, transfer.nextPiece)
    if index == export.pieceCount { return finish(transfer) }
    let piece = NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) {
      try export.readPiece(index)
    }
    piece.whenComplete { result in
      let (loop, transfer) = bound.value
      switch result {
      case .success(let bytes):
        transfer.nextPiece += 1
        loop.send(bytes, of: transfer)
        loop.continueTransfer(transfer)
      case .failure(let error): loop.transferFailed(transfer, "\(error)")
      }
    }
  }

  private func send(_ piece: [UInt8], of transfer: SnapshotTransfer) {
    transfer.checksum.update(data: piece)
    var rest = (transfer.unsent.isEmpty ? piece : transfer.unsent + piece)[...]
    let isLast = transfer.nextPiece == transfer.export.pieceCount
    defer { transfer.unsent = Array(rest) }
    // All messages but the last are full, however large the pieces are.
    while rest.count >= EtcdServerLimits.snapshotMessageBytes || isLast && !rest.isEmpty {
      let message = rest.prefix(EtcdServerLimits.snapshotMessageBytes)
      rest = rest.dropFirst(message.count)
      transfer.sentBytes += UInt64(message.count)
      send(message, remaining: transfer.remaining, transfer)
    }
  }

  /// As in etcd, a message has no header.
  private func send(_ bytes: ArraySlice<UInt8>, remaining: UInt64, _ transfer: SnapshotTransfer) {
    var response = Etcdserverpb_SnapshotResponse()
    response.remainingBytes = remaining
    response.blob = Data(bytes)
    // The oldest etcd that can restore the file.
    response.version = "3.5.0"
    guard let encoded: [UInt8] = try? response.serializedBytes() else { return }
    encoded.withUnsafeBytes { _ = transfer.connection.send(transfer.stream, $0) }
    metrics.sentBytes &+= UInt64(encoded.count)
    metrics.streamedOut[EtcdMethod.snapshot.rawValue] &+= 1
    noteUnflushed(transfer.connection)
  }

  private func finish(_ transfer: SnapshotTransfer) {
    send(Array(transfer.checksum.finalize())[...], remaining: 0, transfer)
    finish(transfer.connection, transfer.stream, .snapshot, .ok)
  }

  private func transferFailed(_ transfer: SnapshotTransfer, _ reason: String) {
    fail(
      transfer.connection, transfer.stream, .snapshot,
      GRPCStatus(.internal, "the snapshot could not be read: \(reason)"))
  }
}
