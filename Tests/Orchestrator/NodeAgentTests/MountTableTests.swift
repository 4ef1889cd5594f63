import Testing

@testable import Linux

@Suite("What is mounted") struct MountTableTests {
  @Test func `below a directory, inner mounts first`() {
    let table = """
      22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
      30 22 0:40 / /data/pods/u1 rw shared:2 - tmpfs none rw
      31 22 0:41 / /data/pods/u1/volumes/a rw shared:3 - tmpfs none rw
      32 31 0:42 / /data/pods/u1/volumes/a/an\\040inner\\134one rw shared:4 - tmpfs none rw
      33 22 0:43 / /data/pods/u10/volumes/a rw shared:5 - tmpfs none rw
      """
    #expect(
      MountTable.places(below: "/data/pods/u1", in: table)
        == ["/data/pods/u1/volumes/a/an inner\\one", "/data/pods/u1/volumes/a"])
    #expect(MountTable.places(below: "/data/logs", in: table).isEmpty)
  }

  @Test func `other mounts of a disk, or of a directory`() {
    let table = """
      22 1 8:1 / / rw - ext4 /dev/sda1 rw
      30 22 8:16 / /disk rw - ext4 /dev/sdb rw
      31 22 8:16 /part /mnt/backup rw - ext4 /dev/sdb rw
      32 22 8:1 /array/a /a rw - ext4 /dev/sda1 rw
      33 22 8:1 /array/a /mnt/a rw - ext4 /dev/sda1 rw
      34 22 8:1 /array/b /b rw - ext4 /dev/sda1 rw
      """
    let found = ["/disk", "/a", "/b", "/none"].map { MountTable.aliases(of: $0, in: table) }
    #expect(found == [["/mnt/backup"], ["/mnt/a"], [], []])
  }
}
