import Testing

@testable import SnapshotStorage

@Suite struct RetentionTests {
  func expired(keeping count: Int, among times: [Int64], new: Int64, damaged: [Int64] = []) -> [Int64] {
    let retention = SnapshotRetention(machine: "a", count: count)
    let foreign = ["etcd-snapshot-a-b-1.tar", "etcd-snapshot-b-1.tar", "on-demand-a-1.tar", "etcd-snapshot-a-01.tar"]
    let names = retention.expired(among: times.map(retention.name) + foreign, new: retention.name(at: new)) {
      !damaged.map(retention.name).contains($0)
    }
    #expect(Set(names).isDisjoint(with: foreign))
    return times.filter { names.contains(retention.name(at: $0)) }
  }

  @Test func theOldestExpire() { #expect(expired(keeping: 2, among: [8, 9, 10, 11], new: 11) == [8, 9]) }
  @Test func zeroKeepsAll() { #expect(expired(keeping: 0, among: [1, 2, 3], new: 3).isEmpty) }
  @Test func theNewOneStaysWhenTheClockWentBack() { #expect(expired(keeping: 1, among: [1, 5], new: 1) == [5]) }

  @Test func aDamagedOneDisplacesNoSoundOne() {
    #expect(expired(keeping: 2, among: [1, 2, 3, 4], new: 4, damaged: [3]) == [1])
  }
}
