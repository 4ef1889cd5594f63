import Primitives

// Checksums of spilled nodes
// ==========================
//
// A spilled node (`SpillArea.swift`) follows eight bytes that hold its CRC-32C. Nodes in memory are aligned to 16 bytes, so
// a node's address says whether it has a checksum. That address comes from a parent that was checked itself, so no damage
// can turn the check off, and a node in memory costs one test of a bit.
//
// Readers check each node that they enter. Only the tombstone and event trees spill, and those never change a node that a
// view shows. The writer renews the checksums at the end of each change of a tree: see `Arena.endChange`.

extension Node {
  static let checksumSize: Int = 8

  @inline(__always) var isSpilled: Bool { Int(bitPattern: address) & Node.checksumSize != 0 }

  /// The node, unless the disk has changed it. Damage ends the process before it reaches a client or a snapshot.
  @inline(__always) var checked: Node {
    if isSpilled { check() }
    return self
  }

  /// The checked child at an entry.
  @inline(__always) func child(at index: Int) -> Node { children[index].checked }

  /// For a spilled node only.
  var hasItsChecksum: Bool { (address - Node.checksumSize).load(as: UInt64.self) == checksum }

  /// For a spilled node only.
  func renewChecksum() { (address - Node.checksumSize).storeBytes(of: checksum, as: UInt64.self) }

  private var checksum: UInt64 {
    UInt64(CRC32C.checksum(UnsafeRawBufferPointer(start: address, count: isLeaf ? Node.leafSize : Node.innerSize)))
  }

  @inline(never) private func check() {
    if !hasItsChecksum {
      fatalError("the index of deleted keys was damaged in a scratch file; check the disk, and start again")
    }
  }
}
