import CProcessor
import EtcdWire
import Primitives

/// Brings what the next commands of a batch will touch into the processor's cache, while the trees are larger than it.
///
/// A put to a random key of a large store touches nodes and records that no cache holds, one after the other: each place
/// is known only when the one before has been read. But a batch's keys are known from the start. So the paths of some
/// commands at a time are walked side by side, level by level: memory answers many requests at once.
///
/// Nothing depends on it: what it finds may change before the command comes to it, and bytes that are no command end it.
struct Lookahead {
  /// How many commands it is ahead at most: as many as leave what they need in a small cache.
  static let distance = 16
  /// A record's header and, mostly, its key and numbers.
  private static let recordBytes = 128

  private var reader: CommandBatchReader
  private var left = 0
  private let isNeeded: Bool

  /// - Parameter leastElements: trees of fewer stay in caches by themselves.
  init(_ reader: CommandBatchReader, _ root: Root, leastElements: Int) {
    self.reader = reader
    isNeeded = reader.header.count > 1 && root.live.count >= leastElements
  }

  /// To be called before each command.
  @inline(__always) mutating func next(_ root: Root) {
    guard isNeeded else { return }
    if left == 0 { fetch(root) }
    left &-= 1
  }

  private mutating func fetch(_ root: Root) {
    left = Lookahead.distance
    var keys = InlineArray<16, UnsafeRawBufferPointer>(repeating: .none)
    var count = 0
    for _ in 0..<Lookahead.distance {
      guard let command = try? reader.next() else { break }
      guard let key = Lookahead.key(of: command) else { continue }
      keys[count] = key
      count &+= 1
    }
    guard count > 1 else { return }
    Self.fetch(root.live, keys, count)
  }

  /// Asks for the paths of some keys, level by level, and for the records where they end. Of a node a search needs the
  /// heads, and then the entry that it finds.
  static func fetch(_ tree: Tree, _ keys: borrowing InlineArray<16, UnsafeRawBufferPointer>, _ count: Int) {
    guard let root = tree.root else { return }
    var nodes = InlineArray<16, Node>(repeating: root)
    var places = InlineArray<16, Int>(repeating: 0)
    var height = root.height
    while height > 0 {
      height &-= 1
      for index in 0..<count {
        let node = nodes[index]
        places[index] = Tree.childIndex(node, TreeKey(keys[index]), tree.order)
        martlet_prefetch(node.children + places[index], 1)
      }
      for index in 0..<count {
        let child = nodes[index].children[places[index]]
        martlet_prefetch(child.address, Node.searchedSize)
        nodes[index] = child
      }
    }
    for index in 0..<count {
      let leaf = nodes[index]
      // Whether the key shares the leaf's prefix is not looked at, nor is any record.
      let head = Node.head(of: keys[index], at: leaf.prefixLength)
      let first = Tree.lowerBound(leaf.heads, 0, leaf.count, head)
      let isFound = first < leaf.count && leaf.heads[first] == head
      places[index] = isFound ? first : Node.capacity
      // A new key moves the entries behind it.
      martlet_prefetch(leaf.slots + first, isFound ? 1 : (Node.capacity &- first) &* 8)
    }
    for index in 0..<count where places[index] < Node.capacity {
      martlet_prefetch(nodes[index].slots[places[index]] - Record.Links.size, Lookahead.recordBytes)
    }
  }

  /// The first key that a command names, if it is where clients write it.
  private static func key(of command: Command) -> UnsafeRawBufferPointer? {
    var fields = FieldReader(command.body)
    // The key of a put and of a deletion is the first field; so is a transaction's first comparison.
    guard (try? fields.next()) == true, fields.tag == 0x0A, let first = try? fields.bytes() else { return nil }
    switch command.kind {
    case .put, .deleteRange: return first
    case .txn:
      fields = FieldReader(first)
      while (try? fields.next()) == true {
        if fields.tag == 0x1A { return try? fields.bytes() }
        guard (try? fields.skip()) != nil else { return nil }
      }
      return nil
    default: return nil
    }
  }
}
