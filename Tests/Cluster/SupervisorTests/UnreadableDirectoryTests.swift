import ClusterPlan
import Linux
import Machines
import Primitives
import TestKit
import Testing

struct UnreadableDirectoryTests {
  private let folder = TestFolder()

  @Test(arguments: ["store", "kubeconfig", "machine.json"]) func anUnreadableMachineIsNeverNew(name: String) throws {
    #expect(try MachineState(directory: folder.path).isNewCluster(directory: folder.path))
    try folder.makeUnreadable(name)
    #expect((try? MachineState(directory: folder.path))?.isNewCluster(directory: folder.path) != true)
  }

  @Test func nothingIsPurgedWithoutTheListOfTheUsersFiles() throws {
    try Disk.makeDirectories(folder.path + "/images")
    try folder.makeUnreadable(".martlet-foreign")
    #expect(throws: StartFailure.self) { try OwnFiles(in: folder.path).purge() }
    #expect(Disk.exists(folder.path + "/images"))
  }
}
