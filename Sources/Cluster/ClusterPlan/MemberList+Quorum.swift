extension MemberList {
  /// Whether the running members would lack a majority if a voter vanished without being removed.
  ///
  /// - Parameter lists: the answers of the other machines' members. Without any, no cluster runs that could need it.
  public static func isNeededForQuorum(_ id: UInt64, lists: [MemberList]) -> Bool {
    let running: Set<UInt64> = Set(lists.compactMap { $0.own?.id })
    // A member that lags may still list one that was removed, so all must agree.
    return !lists.isEmpty
      && lists.allSatisfy { list in
        let voters: [UInt64] = list.members.filter { !$0.isLearner }.map(\.id)
        return voters.contains(id) && voters.count(where: running.contains) <= voters.count / 2
      }
  }
}
