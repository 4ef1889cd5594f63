import ArgumentParser
import KubeAPI
import KubeClient

/// `martlet remove`: takes another machine out of the cluster.
struct RemoveCommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "remove", abstract: "Remove another machine from the cluster: its store member and its Node.",
    discussion: """
      Run this on a control-plane machine to remove a dead machine. The dead machine's pods start elsewhere, except \
      those that need its local volumes. Removing a running control-plane machine stops it.
      """)

  @Argument(help: "The name of the machine's node.")
  var name: String

  @OptionGroup var administrator: AdministratorFlags

  func run() async throws {
    let (directory, path) = try administrator.find()
    let state = try MachineState(directory: directory)
    let (api, _) = try TokenCommand.connect(path)
    var member: StoreMembership.Member?
    var addresses: [String]?
    do {
      addresses = try await api.get(.nodes, name: name)["status"]["addresses"].elements.compactMap {
        $0["address"].string
      }
    } catch let error as StatusError where error.code == 404 {
      // A control-plane machine may have no node.
    } catch { throw StartFailure("cannot read node \(name): \(error)") }
    let membership = try StoreMembership(endpoints: DataDirectory.storeEndpoints(directory))
    if state.storeURL != nil {
      let roster = try await membership.roster()
      member = roster.member(named: name, addresses: addresses ?? [name])
      if member?.id == roster.own?.id, member?.name != name { member = nil }
      guard name != state.firstNode?.name, member == nil || member?.id != roster.own?.id else {
        throw StartFailure("\(name) is this machine: run 'martlet leave' here, or this command on another machine")
      }
    }
    guard member != nil || addresses != nil else { throw StartFailure("the cluster has no machine named \(name)") }
    if let member {
      try await membership.remove(member.id)
      say("removed the store member of \(name)")
    }
    if addresses != nil { try await Self.deleteNode(name, by: api) }
  }

  static func deleteNode(_ name: String, by api: APIClient) async throws {
    // The store may be choosing a new leader.
    for attemptsLeft in (0..<10).reversed() {
      do {
        try await api.delete(.nodes, name: name)
        break
      } catch let error as StatusError where error.code == 404 {
        break
      } catch {
        guard attemptsLeft > 0 else { throw StartFailure("cannot delete node \(name): \(error)") }
        try await Task.sleep(for: .milliseconds(500))
      }
    }
    say("deleted node \(name)")
  }
}
