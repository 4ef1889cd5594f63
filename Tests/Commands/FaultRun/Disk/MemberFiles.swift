import Foundation
import Primitives

/// A member's data directory, read by `Docs/Internals/Formats` alone, and damaged while the member is down.
struct MemberFiles {
  private static let damageBytes: Int = 512
  private static let segmentHeaderBytes: Int = 128
  private static let batchHeaderBytes: Int = 16

  let directory: String

  // MARK: Damage

  /// Damages the newest segment before its last whole batch, which the member may not have acknowledged.
  ///
  /// - Returns: the place, or nil if the segment has too few batches yet.
  func damageLog(_ random: inout RandomSource) throws -> String? {
    guard let path: String = try segments().max(by: { $0.generation < $1.generation })?.path else { return nil }
    // The kill may have torn the last one.
    let batches: [Int] = Self.batchOffsets(in: try Data(contentsOf: URL(filePath: path))).dropLast()
    let room: Int = (batches.last ?? 0) - Self.segmentHeaderBytes - Self.damageBytes
    guard room > 0 else { return nil }
    let offset: Int = random.oneIn(4) ? 0 : Self.segmentHeaderBytes + Int(random.below(UInt64(room)))
    return try overwrite(path, at: offset, &random)
  }

  /// - Returns: the places, or nil if there is no snapshot yet.
  func damageSnapshots(_ random: inout RandomSource) throws -> String? {
    var places: [String] = []
    for path in try paths(in: "snap", suffix: ".snapshot") {
      let room: Int = max(try Data(contentsOf: URL(filePath: path)).count - Self.damageBytes, 0)
      places.append(try overwrite(path, at: Int(random.below(UInt64(room + 1))), &random))
    }
    return places.isEmpty ? nil : places.joined(separator: ", ")
  }

  private func overwrite(_ path: String, at offset: Int, _ random: inout RandomSource) throws -> String {
    let file: FileHandle = try FileHandle(forUpdating: URL(filePath: path))
    defer { try? file.close() }
    let count: Int = min(Self.damageBytes, Int(try file.seekToEnd()) - offset)
    let isZeroed: Bool = random.oneIn(3)
    try file.seek(toOffset: UInt64(offset))
    try file.write(contentsOf: (0..<count).map { _ -> UInt8 in isZeroed ? 0 : UInt8(random.below(256)) })
    try file.synchronize()
    return "\(path.dropFirst(directory.count + 1)) at \(offset)" + (isZeroed ? " (zeros)" : "")
  }

  // MARK: Repairs

  var isRepairing: Bool { FileManager.default.fileExists(atPath: "\(directory)/repairing") }

  var repairCount: Int {
    (try? String(contentsOfFile: "\(directory)/repairs", encoding: .utf8))?.split(separator: "\n").count ?? 0
  }

  /// The folders in which repairs have kept the damaged files.
  func keptFolders() throws -> [String] { try [".", "wal", "snap"].flatMap { try paths(in: $0, prefix: "damaged-") } }

  /// Removes the traces of earlier repairs. Otherwise the member would give up on its disk, or fill it.
  func forgetRepairs() throws {
    for path in try keptFolders() + paths(in: ".", prefix: "repairs") {
      try FileManager.default.removeItem(atPath: path)
    }
  }

  // MARK: Reading

  private func segments() throws -> [(path: String, generation: UInt64)] {
    try paths(in: "wal", suffix: ".wal").compactMap { path in
      let file: FileHandle = try FileHandle(forReadingFrom: URL(filePath: path))
      defer { try? file.close() }
      let header: Data = try file.read(upToCount: Self.segmentHeaderBytes) ?? Data()
      guard header.count == Self.segmentHeaderBytes, header.starts(with: "MRTLWAL\n".utf8) else { return nil }
      return (path, header.integer(at: 32, bytes: 8))
    }
  }

  /// Follows the chain of checksums, which stale bytes of a recycled segment don't continue.
  private static func batchOffsets(in segment: Data) -> [Int] {
    var offsets: [Int] = []
    var offset: Int = segmentHeaderBytes
    var checksum: UInt64 = segment.integer(at: 92, bytes: 4)
    while offset + batchHeaderBytes <= segment.count, segment.integer(at: offset + 4, bytes: 4) == checksum {
      let length: Int = Int(segment.integer(at: offset + 8, bytes: 4))
      guard length >= batchHeaderBytes else { break }
      offsets.append(offset)
      checksum = segment.integer(at: offset, bytes: 4)
      offset += (length + 7) / 8 * 8
    }
    return offsets
  }

  private func paths(in folder: String, prefix: String = "", suffix: String = "") throws -> [String] {
    try FileManager.default.contentsOfDirectory(atPath: "\(directory)/\(folder)")
      .filter { $0.hasPrefix(prefix) && $0.hasSuffix(suffix) }.sorted().map { "\(directory)/\(folder)/\($0)" }
  }
}

extension Data {
  /// Little-endian.
  fileprivate func integer(at offset: Int, bytes: Int) -> UInt64 {
    self[offset..<offset + bytes].reversed().reduce(0) { $0 << 8 | UInt64($1) }
  }
}
