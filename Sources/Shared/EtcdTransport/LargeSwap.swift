import EtcdWire

/// A swap with more companions than etcd's `--max-txn-ops` allows in one list, such as a Service with many node ports.
///
/// The changes go into nested transactions without conditions, so they stay atomic. The conditions can't be nested,
/// since each nested transaction decides by itself. Instead the client reads the folder of the claimed keys first, and
/// the swap demands that nothing has been written there since.
struct LargeSwap {
  /// A swap with more companions is large. This is also the length of each nested list: etcd counts a list together
  /// with the lists around it, so the default limit of 128 allows three levels, or 32,768 keys.
  static let companions: Int = 32

  /// The swap without the nested changes.
  private(set) var rest: StoreSwap
  /// The claimed keys that must not exist, by folder.
  private(set) var claims: [(prefix: [UInt8], keys: Set<[UInt8]>)] = []
  /// More operations of the success branch, encoded as fields of a `TxnRequest`.
  private(set) var operations: [UInt8] = []

  init(_ swap: StoreSwap) {
    var folders: [[UInt8]: Set<[UInt8]>] = [:]
    for case .claim(let key, _) in swap.companions { folders[Self.folder(of: key), default: []].insert(key) }
    // A few claims keep their own conditions, which other writes to their folder don't disturb.
    claims = folders.filter { $1.count > 2 }.map { ($0, $1) }.sorted { $0.prefix.lexicographicallyPrecedes($1.prefix) }
    var changes: [StoreSwap.Companion] = []
    rest = StoreSwap(key: swap.key, expected: swap.expected, change: swap.change)
    for companion in swap.companions {
      switch companion {
      case .claim(let key, _) where claims.contains { $0.keys.contains(key) }: changes.append(companion)
      case .release: changes.append(companion)
      default: rest.companions.append(companion)
      }
    }
    Self.append(changes[...], to: &operations)
  }

  private static func folder(of key: [UInt8]) -> [UInt8] {
    key.lastIndex(of: UInt8(ascii: "/")).map { Array(key[...$0]) } ?? key
  }

  private static func append(_ changes: ArraySlice<StoreSwap.Companion>, to output: inout [UInt8]) {
    guard changes.count > companions else {
      for change in changes { StoreMessages.appendChange(of: change, to: &output) }
      return
    }
    let step: Int = max(companions, (changes.count + companions - 1) / companions)
    for start in stride(from: changes.startIndex, to: changes.endIndex, by: step) {
      let outer = output.beginMessage(field: 2)
      let inner = output.beginMessage(field: ResponseOp.Field.txn)
      append(changes[start...].prefix(step), to: &output)
      output.endMessage(inner)
      output.endMessage(outer)
    }
  }
}
