import Primitives
import Replica

// Members of several releases, as in a cluster that is upgraded member by member while all else goes wrong, too. What
// tells releases apart is the feature levels that they know (`FeatureLevel`).
//
// One seed in four has them; in the rest all members are of this release. In half of those seeds the upgrade is held:
// members also go back, and the level must stay until the administrator finalizes.

extension SimulatedWorld {
  /// Draws the founders' releases: all this one, or any up to it.
  mutating func drawReleases() {
    let areMixed = mixesReleases && !releases.oneIn(2)
    for position in members.indices {
      members[position].newestLevel = areMixed ? drawLevel(from: .first) : options.release
    }
  }

  var holdsUpgrades: Bool { mixesReleases && report.seed % 8 < 4 }

  /// A member that starts again may be of a later release, or of any that knows the level of a held upgrade.
  mutating func upgrade(_ position: Int) {
    guard mixesReleases, members[position].life > 0, releases.oneIn(3) else { return }
    members[position].newestLevel = drawLevel(from: (isFinalized ? nil : heldLevel) ?? members[position].newestLevel)
  }

  mutating func checkHold(_ status: ReplicaStatus) throws {
    guard holdsUpgrades, !isFinalized, status.featureLevel > .first else { return }
    if let heldLevel, status.featureLevel != heldLevel {
      throw Violation("the level rises from \(heldLevel) to \(status.featureLevel) while the upgrade is held", now)
    }
    heldLevel = status.featureLevel
  }

  /// An operator finalizes at any member, once all run their final releases and have announced those.
  mutating func finalizeUpgrade() {
    guard holdsUpgrades, present.allSatisfy({ members[$0].running != nil }) else { return }
    isFinalized = true
    let level: FeatureLevel = commonLevel
    members[present[Int(releases.below(UInt64(present.count)))]].running?.waiting.append {
      if $0.pendingLevel == level { $0.finalizeUpgrade() }
    }
  }

  private mutating func drawLevel(from least: FeatureLevel) -> FeatureLevel {
    let above = releases.below(UInt64(FeatureLevel.newest.rawValue - least.rawValue) + 1)
    return FeatureLevel(least.rawValue + UInt16(above))
  }

  /// The level that the cluster must come to by itself: the highest that all members know.
  var commonLevel: FeatureLevel { present.map { members[$0].newestLevel }.min() ?? .first }
}
