import Diagnostics
import EtcdMessages
import EtcdProto
import Foundation
import SwiftProtobuf

/// The keys that a check writes: there are none before, and they go afterwards.
public struct CheckedPrefix {
  private let key: Data
  private let end: Data
  private var revision: Int64 = 0

  /// - Throws: `CtlFailure` where there are keys already: they are somebody's.
  public init(_ prefix: String, _ client: MessageClient) async throws {
    (key, end) = try keyRange([prefix], isPrefix: true, isFromKey: false)
    let request = Etcdserverpb_RangeRequest.with { [key, end] in
      $0.key = key
      $0.rangeEnd = end
      $0.limit = 1
    }
    let found: Etcdserverpb_RangeResponse = try await calling {
      try await client.call("KV/Range", request, isSafe: true)
    }
    guard found.kvs.isEmpty else {
      throw CtlFailure(
        .invalidInput,
        "prefix \(GoText.quoted(prefix.argumentBytes)) has keys. Delete with etcdctl del --prefix \(prefix) first")
    }
  }

  public mutating func remove(_ client: MessageClient) async throws {
    let request = Etcdserverpb_DeleteRangeRequest.with { [key, end] in
      $0.key = key
      $0.rangeEnd = end
    }
    let deleted: Etcdserverpb_DeleteRangeResponse = try await calling {
      try await client.call("KV/DeleteRange", request, timeout: .seconds(60))
    }
    revision = deleted.header.revision
  }

  /// Compacts through the removal.
  func compact(_ client: MessageClient) async throws {
    CtlOutput.line("Compacting with revision \(revision)")
    let request = Etcdserverpb_CompactionRequest.with { [revision] in
      $0.revision = revision
      $0.physical = true
    }
    let _: Etcdserverpb_CompactionResponse = try await calling {
      try await client.call("KV/Compact", request, timeout: .seconds(60))
    }
    CtlOutput.line("Compacted with revision \(revision)")
  }

  static func defragment(_ options: CtlOptions) async throws {
    for endpoint in try options.endpointNames {
      CtlOutput.line("Defragmenting \(GoText.quoted(endpoint))")
      let member = try await options.client(endpoints: [endpoint])
      defer { member.close() }
      let _: Etcdserverpb_DefragmentResponse = try await calling {
        try await member.call("Maintenance/Defragment", Etcdserverpb_DefragmentRequest())
      }
      CtlOutput.line("Defragmented \(GoText.quoted(endpoint))")
    }
  }
}
