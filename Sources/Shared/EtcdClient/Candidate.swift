import EtcdWire

// Locks and elections use the same recipe as etcd's own client library, so that programs in any language can share
// them. Each candidate creates a key under the name, with a lease. The oldest key holds the lock, or leads. Every other
// candidate waits for its predecessor's key to be deleted, so that one deletion wakes one waiter.

/// A contender for a lock or an election, represented by a key under the lock's or election's name.
struct Candidate: Sendable {
  let etcd: Etcd
  let prefix: String
  let key: String
  let lease: Etcd.Lease
  /// The key's create revision. The candidate with the lowest one wins.
  let revision: Int64

  /// Creates the candidate's key, unless it already exists.
  init(_ etcd: Etcd, name: String, value: [UInt8], lease: Etcd.Lease) async throws(EtcdClientError) {
    let prefix = name + "/"
    let key = prefix + String(UInt64(bitPattern: lease.id), radix: 16)
    let result = try await etcd.transaction(
      if: [.doesNotExist(key)], then: [.put(key, value, lease: lease)], else: [.get(key)])
    self.etcd = etcd
    self.prefix = prefix
    self.key = key
    self.lease = lease
    revision = result.succeeded ? result.revision : result.results.first?.keyValue?.createRevision ?? result.revision
  }

  /// A comparison that succeeds as long as the candidate's key exists.
  var ownership: Etcd.Comparison { .createRevision(of: key, .equal, revision) }

  /// The key of the candidate just ahead of this one, and the revision of the read; nil if this candidate is first.
  ///
  /// - Throws: `.leaseExpired` if this candidate's key is gone.
  func predecessor() async throws(EtcdClientError) -> (key: [UInt8], revision: Int64)? {
    let older = Etcd.GetOptions(
      limit: 1, order: .descending(.createRevision), keysOnly: true, createRevisions: 0...(revision - 1))
    let result = try await etcd.transaction(if: [ownership], then: [.get(.prefix(prefix), options: older)])
    guard result.succeeded else { throw EtcdClientError(.leaseExpired, "the key \(key) was deleted") }
    return result.results.first?.keyValue.map { ($0.key, result.revision) }
  }

  func waitUntilFirst() async throws(EtcdClientError) {
    while let predecessor = try await predecessor() {
      do throws(EtcdClientError) {
        var events = try await etcd.watch(.key(predecessor.key), from: predecessor.revision + 1, kinds: [.delete])
          .makeAsyncIterator()
        _ = try await events.next()
      } catch {
        // If the revision was compacted meanwhile, the next iteration looks up the predecessor again.
        if error.code != .compacted { throw error }
      }
    }
  }
}
