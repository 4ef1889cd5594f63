import Archive
import ArgumentParser
import Diagnostics
import KubeYAML
import PastObjects
import Primitives
import StoreMember

/// `martlet undelete`: manifests for what was deleted.
struct UndeleteCommand: AsyncParsableCommand {
  static let configuration: CommandConfiguration = CommandConfiguration(
    commandName: "undelete", abstract: "Print the manifests that put deleted objects back, for 'kubectl apply'.",
    discussion: """
      Run it on a control-plane machine of the running cluster, as the owner of the data directory. It changes \
      nothing. Each object is as it was before its last deletion, unless a flag names a moment. A namespace or a \
      CustomResourceDefinition comes with its objects. What exists now, and what controllers make again, is left out. \
      Standard error says which volumes' data is gone.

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
    let plan: UndeletePlan = try await flags.withPast { past, scratch in
      let atMoment: Undeletion? = try await flags.read(at: moment, past: past, scratch: scratch) {
        try Undeletion(query, in: $0)
      }
      if let atMoment { return try await atMoment.plan(beside: live, past: past) }
      let (source, catalog): (ArchiveSource, ArchiveCatalog) = try await flags.archive(for: .latest)
      return try await Undeletion(query, deletedIn: catalog, of: source, past: past).plan(beside: live, past: past)
    }
    for note in plan.notes { printError(LogLines.escaped(note)) }
    guard !plan.manifests.isEmpty else {
      throw StartFailure("found nothing to put back for \(flags.words.joined(separator: " "))")
    }
    print(plan.manifests.map(YAML.text).joined(separator: "---\n"), terminator: "")
  }
}
