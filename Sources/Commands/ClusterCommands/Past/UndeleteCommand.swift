import Archive
import ArgumentParser
import Diagnostics
import KubeYAML
import PastObjects
import Primitives

/// `martlet undelete`: manifests for what was deleted.
struct UndeleteCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "undelete", abstract: "Print the manifests that put deleted objects back, for 'kubectl apply'.",
    discussion: """
      Run it on a control-plane machine of the running cluster, as the owner of the data directory. It changes \
      nothing. Each object is as it was before its last deletion, unless a flag names a moment. A namespace or a \
      CustomResourceDefinition comes with its objects. What exists now, and what controllers make again, is left out. \
      Claims get their volumes back from the nodes' trash; standard error says whose data is gone.

        martlet undelete namespace shop | kubectl apply -f -
        martlet undelete configmap/settings -n shop
      """)

  @OptionGroup var flags: PastFlags
  @OptionGroup var selection: SelectionFlags
  @OptionGroup var moment: MomentFlags

  func run() async throws {
    let query: ObjectQuery = try selection.query(flags)
    let live: LiveStore = try LiveStore(dataDirectory: flags.place.dataDirectory)
    defer { live.close() }
    _ = try await live.revision()
    let target: ArchiveTarget? = try moment.target()
    let plan: UndeletePlan = try await flags.withPast { past in
      let atMoment: Undeletion? = try await flags.read(at: target, orFrom: moment.from, past: past) {
        try Undeletion(query, in: $0)
      }
      if let atMoment { return try await atMoment.plan(beside: live, past: past) }
      return try await Undeletion(query, deletedIn: flags.wholeArchive(past), past: past).plan(beside: live, past: past)
    }
    for note in plan.notes { printError(LogLines.escaped(note)) }
    guard !plan.manifests.isEmpty else {
      throw StartFailure("found nothing to put back for \(flags.words.joined(separator: " "))")
    }
    print(plan.manifests.map(YAML.text).joined(separator: "---\n"), terminator: "")
  }
}
