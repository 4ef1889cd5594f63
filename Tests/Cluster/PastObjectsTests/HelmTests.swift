import KubeAPI
import Testing

@testable import PastObjects

/// Writes the records of the release `wiki/app` as Helm does, one change a second.
private struct Helm {
  var deletions = Deletions()
  var present: [String: Value] = [:]
  var second: Int64 = 0
  let kind: String

  /// Installs the release, and upgrades it twice.
  init(kind: String = "Secret") {
    self.kind = kind
    install()
    for revision in 2...3 {
      set(revision, "pending-upgrade")
      set(revision - 1, "superseded")
      set(revision, "deployed")
    }
  }

  mutating func write(_ key: String, _ object: Value?) {
    second += 1
    present[key] = object
    deletions.add(
      ClusterPast.Change(key: key, object: object, revision: second, time: second * 1_000_000, isExact: true))
  }

  mutating func set(_ revision: Int, _ status: String?) {
    let name = "sh.helm.release.v1.app.v\(revision)"
    let key = "/registry/\(kind.lowercased())s/wiki/" + name
    guard let status else { return write(key, .none) }
    let fresh: Value = [
      "apiVersion": "v1", "kind": Value(kind),
      "metadata": [
        "name": Value(name), "namespace": "wiki", "uid": Value("uid-\(second)"),
        "creationTimestamp": Value(Timestamp(secondsSinceEpoch: second)),
      ],
    ]
    var record = present[key] ?? fresh
    record["metadata"]["labels"] = [
      "owner": "helm", "name": "app", "status": Value(status), "version": Value("\(revision)"),
    ]
    write(key, record)
  }

  mutating func install(_ revision: Int = 1) {
    for status in ["pending-install", "deployed"] { set(revision, status) }
  }

  mutating func uninstall(newest: Int = 3, keepsHistory: Bool = false) {
    set(newest, "uninstalling")
    if keepsHistory { return set(newest, "uninstalled") }
    for revision in 1...newest { set(revision, nil) }
  }

  /// The records in the manifests, and the notes.
  func undelete(_ objects: [PastObject]? = nil) throws -> (records: [String], notes: String) {
    let plan = try Undeletion(objects ?? deletions.last.values.map(\.past))
      .plan(beside: present, claims: ClaimReturns(), flags: "")
    return (plan.manifests.compactMap(HelmRecord.init).map { "\($0.revision) \($0.status)" }, plan.notes.joined())
  }

  var snapshot: [PastObject] { present.map { PastObject(key: $0.key, object: $0.value) } }
}

@Suite struct HelmTests {
  @Test(arguments: ["Secret", "ConfigMap"], [false, true])
  func aReleaseComesBackAsItWasBeforeItsUninstall(kind: String, keepsHistory: Bool) throws {
    var helm = Helm(kind: kind)
    helm.uninstall(keepsHistory: keepsHistory)
    let (records, notes) = try helm.undelete()
    #expect(records == (keepsHistory ? [] : ["1 superseded", "2 superseded"]) + ["3 deployed"])
    #expect(notes.contains("The Helm release wiki/app comes back as deployed, at its revision 3."))
  }

  @Test(arguments: [false, true]) func aReleaseThatWasInstalledAgainIsLeftAlone(keepsHistory: Bool) throws {
    var helm = Helm()
    let earlier = helm.snapshot
    helm.uninstall(keepsHistory: keepsHistory)
    helm.install(keepsHistory ? 4 : 1)
    #expect(try helm.undelete().records.isEmpty)
    #expect(try helm.undelete(earlier).records.isEmpty)
  }

  @Test func theRecordsOfTwoInstallationsAreNotMixed() throws {
    var helm = Helm()
    helm.uninstall()
    helm.install()
    helm.uninstall(newest: 1)
    #expect(try helm.undelete().records == ["1 deployed"])
  }

  @Test func aRecordThatWasDeletedByHandComesBack() throws {
    var helm = Helm()
    helm.set(3, nil)
    #expect(try helm.undelete().records == ["3 deployed"])
  }

  @Test(arguments: ["uninstalling", "pending-upgrade"])
  func aMomentInTheMidstOfAnOperationComesWithTheWayOut(status: String) throws {
    var helm = Helm()
    helm.set(3, status)
    let moment = helm.snapshot
    helm.present = [:]
    #expect(try helm.undelete(moment).notes.contains("'helm rollback app 3 -n wiki'"))
  }

  @Test func objectsThatComeBackWithoutTheirReleaseNameItsRecords() throws {
    var helm = Helm()
    let annotations: Value = ["meta.helm.sh/release-name": "app", "meta.helm.sh/release-namespace": "wiki"]
    let service = PastObject(
      key: "k", object: ["apiVersion": "v1", "kind": "Service", "metadata": ["annotations": annotations]])
    #expect(try helm.undelete([service]).notes.isEmpty)
    helm.uninstall()
    #expect(try helm.undelete([service]).notes.contains("undelete secrets,configmaps -l owner=helm,name=app -n wiki'"))
  }

  @Test(arguments: [(5, 4), (100, 0)] as [(Int64, Int)])
  func aLongUninstallGoesWithItsNamespaceWholeOrNotAtAll(pause: Int64, count: Int) throws {
    var helm = Helm()
    func delete(_ key: String, _ object: Value) {
      for version in [object, .none] as [Value?] { helm.write(key, version) }
    }
    helm.set(3, "uninstalling")
    delete("/registry/configmaps/wiki/a", [:])
    helm.second += 300
    for revision in 1...3 { helm.set(revision, nil) }
    helm.second += pause
    delete("/registry/namespaces/wiki", ["apiVersion": "v1", "kind": "Namespace", "metadata": ["name": "wiki"]])
    #expect(helm.deletions.preceding(try #require(helm.deletions.last["/registry/namespaces/wiki"])).count == count)
  }
}
