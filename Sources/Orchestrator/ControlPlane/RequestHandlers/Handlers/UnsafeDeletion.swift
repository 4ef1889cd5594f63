import EtcdTransport
import HTTPServer
import KubeAPI
import KubeSchema
import Primitives

/// A DELETE with `ignoreStoreReadErrorWithClusterBreakingPotential`: it removes a record that can't be decrypted or
/// parsed. Finalizers, webhooks and policies need the object, so none of them has a say. A verb of its own guards the
/// request instead.
struct UnsafeDeletion: Sendable {
  private static let verb: String = "unsafe-delete-ignore-read-errors"

  let reader: ObjectReader
  let authorizer: any Authorizer

  /// - Returns: the Status to respond with.
  func delete(_ call: ResourceCall, isDryRun: Bool) async throws(StatusError) -> Value {
    RequestAudit.current?.annotate("apiserver.k8s.io/unsafe-delete-ignore-read-error", "")
    var info: RequestInfo = call.info
    info.verb = Self.verb
    if let refusal: String = await authorizer.finalRefusal(of: info, by: call.user) {
      let why: String = "not permitted to do \(quoted(Self.verb)), reason: \(refusal)"
      throw .forbidden(call.resource.groupResource, name: info.name, why: why)
    }
    var budget: RetryBudget = RetryBudget()
    while true {
      let revision: Revision = try await revisionOfUnreadableRecord(call)
      if isDryRun { break }
      if try await remove(call.key, at: revision) { break }
      try await budget.spend()
    }
    var status: Value = .successStatus(name: info.name, group: "", kind: call.resource.kind.kind, uid: "")
    status["code"] = 200
    return status
  }

  /// - Throws: 404 without a record, and 409 for a readable one.
  private func revisionOfUnreadableRecord(_ call: ResourceCall) async throws(StatusError) -> Revision {
    let found: StoreRecord? = try await storing { () throws(StoreError) in try await reader.store.get(call.key).record }
    guard let record: StoreRecord = found else { throw call.notFound }
    guard (try? reader.object(record, of: call.resource)) != nil else { return record.modRevision }
    throw .conflict(
      call.resource.groupResource, name: call.info.name,
      why: "StorageError: invalid object, Code: 4, Key: \(call.key), ResourceVersion: 0, AdditionalErrorMsg: "
        + "unsafe deletion is not allowed because the object is decodable from storage")
  }

  /// - Returns: false where another write came first.
  private func remove(_ key: String, at revision: Revision) async throws(StatusError) -> Bool {
    let swap: StoreSwap = StoreSwap(key: Array(key.utf8), expected: revision, change: .delete)
    let outcome: StoreSwapOutcome
    do throws(StoreError) {
      outcome = try await WriteFence.swap(swap, behind: WriteFence.leadership, in: reader.cache)
    } catch {
      throw error.code == .unknownOutcome ? .unknownOutcome(error) : StatusError(error)
    }
    guard case .done(let deletion) = outcome else { return false }
    // The client's next list would fail while the cache still has the record.
    _ = await reader.cache.wait(for: deletion, atMost: WatchCache.Limits.revisionWait)
    return true
  }
}
