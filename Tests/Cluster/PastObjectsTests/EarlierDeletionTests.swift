import KubeAPI
import Testing

@testable import PastObjects

struct EarlierDeletionTests {
  @Test func theMomentThatTookAVolumeIsNamedAfterManyLaterDeletions() throws {
    var deletions = Deletions()
    var revision: Int64 = 0
    func write(_ key: String, _ object: Value?) {
      revision += 1
      deletions.add(ClusterPast.Change(key: key, object: object, revision: revision, time: nil, isExact: true))
    }
    let (key, claim) = ("/registry/namespaces/shop", "/registry/persistentvolumeclaims/shop/data")
    let namespace: Value = ["apiVersion": "v1", "kind": "Namespace", "metadata": ["name": "shop"]]
    var terminating = namespace
    terminating["metadata"]["deletionTimestamp"] = "2027-01-01T00:00:00Z"
    write(key, namespace)
    write(claim, VolumeStory.claim("shop-1"))
    write(key, terminating)
    write(claim, .none)
    write(key, .none)
    #expect(EarlierDeletions(before: try #require(deletions.last[key]), among: deletions) == nil)

    for _ in 1...5 {
      write(key, namespace)
      write(key, .none)
    }
    let last = try #require(deletions.last[key])
    let earlier = try #require(EarlierDeletions(before: last, among: deletions))
    let notes = earlier.notes(flags: " --s3") { _ in true }
    #expect(notes.count == 4)
    #expect(notes[0].hasSuffix("'martlet undelete namespace shop --revision 12 --s3'."))
    #expect(notes[3].contains("WITH THE VOLUMES OF data."))
    #expect(notes[3].hasSuffix("'martlet undelete namespace shop --revision 2 --s3'."))
    #expect(earlier.notes(flags: "") { _ in false }.count == 3)
  }
}
