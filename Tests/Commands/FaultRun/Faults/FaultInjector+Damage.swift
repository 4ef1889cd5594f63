import TestKit

extension FaultInjector {
  /// Damages one member's files while the others are sound. Started with its usual flags, it must serve again by itself.
  ///
  /// - Parameter inSnapshots: in all of its snapshots instead of its log, if it has any.
  func damageFiles(of member: Int, inSnapshots: Bool) throws {
    try awaitService(of: Array(cluster.members.indices), seconds: 60)
    let id: UInt64 = try memberID(of: member)
    let files: MemberFiles = MemberFiles(directory: cluster.members[member].data)
    try killAndDamage(member, files, inSnapshots: inSnapshots)
    try files.forgetRepairs()
    pause(0.05, 2)
    try cluster.start(member)
    try awaitService(of: [member], seconds: 90)

    func expect(_ complaint: String, unless holds: () throws -> Bool) throws {
      let isMet: Bool = try waitUntil(seconds: 30, every: 0.1) {
        try cluster.verifyAlive()
        return try holds()
      }
      guard isMet else { throw FaultRunFailure("the damaged m\(member) \(complaint)", log: cluster.log(of: member)) }
    }
    // The member can't lead until its repair ends, so another fault before that could cost the cluster its quorum.
    try expect("doesn't finish its repair") { !files.isRepairing }
    try expect("doesn't report martlet_repairing 0") { admin.metric("martlet_repairing", of: member) == 0 }
    try expect("has another member ID") { try memberID(of: member) == id }
    try expect("hasn't recorded exactly one repair") { files.repairCount == 1 }
    try expect("doesn't report martlet_repairs_total 1") { admin.metric("martlet_repairs_total", of: member) == 1 }
    try expect("hasn't kept its damaged files") { try !files.keptFolders().isEmpty }
    say("m\(member) is repaired")
  }

  private func killAndDamage(_ member: Int, _ files: MemberFiles, inSnapshots: Bool) throws {
    for _ in 0..<10 {
      cluster.kill(member)
      if inSnapshots, let places: String = try files.damageSnapshots(&own) {
        say("m\(member): damaged \(places)")
        return
      }
      if let place: String = try files.damageLog(&own) {
        say("m\(member): damaged \(place)")
        return
      }
      try cluster.start(member)
      try awaitService(of: [member], seconds: 60)
      pause(1, 2)
    }
    throw FaultRunFailure("the log of m\(member) stays too short to be damaged", log: cluster.log(of: member))
  }

  private func memberID(of member: Int) throws -> UInt64 {
    try admin.insist(seconds: 30) { () throws -> UInt64 in
      guard let id: UInt64 = admin.status(of: member)?.memberID else {
        throw FaultRunFailure("m\(member) returns no status")
      }
      return id
    }
  }
}
