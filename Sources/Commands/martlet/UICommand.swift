import ArgumentParser
import Foundation
import KubeAPI
import KubeClient

/// `martlet ui`: a link that signs a browser in.
struct UICommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "ui", abstract: "Print a link that opens the cluster's live page in a browser.",
    discussion: """
      The link works once, within 10 minutes. Whoever opens it has the rights of the kubeconfig's user for 8 hours, or \
      until that user's token or certificate expires.

        martlet ui
        martlet ui --kubeconfig viewer.kubeconfig
      """)

  @Option(help: "Kubeconfig file (default: $KUBECONFIG, or the data directory's).")
  var kubeconfig: String?

  @Option(help: ArgumentHelp(DataDirectory.help))
  var dataDir: String?

  func run() async throws {
    let path = try DataDirectory.administrator(dataDir: dataDir, kubeconfig: kubeconfig).kubeconfig
    do { print(try await Self.link(kubeconfig: path)) } catch { throw StartFailure("\(error)") }
  }

  /// The secret is in the fragment, which browsers send to nobody.
  static func link(kubeconfig path: String) async throws -> String {
    let kubeconfig = try Kubeconfig(path: path)
    let answer = try await APIClient(kubeconfig, userAgent: "martlet-ui").post("/ui/links")
    guard let server = kubeconfig.servers.first, let secret = answer["secret"].string else {
      throw StartFailure("the server returned no link")
    }
    return "\(server)/ui/#link=\(secret)"
  }

  /// What `martlet up` says of the page. Under systemd its output is a log, where no secret belongs.
  static func invitation(kubeconfig path: String) async -> String {
    let isJournal = isatty(STDOUT_FILENO) == 0 && ProcessInfo.processInfo.environment["JOURNAL_STREAM"] != nil
    guard !isJournal, let link = try? await link(kubeconfig: path) else {
      return "To see the cluster in a browser: martlet ui --kubeconfig \(path)"
    }
    return "See it in a browser (the link works once, within 10 minutes; 'martlet ui' prints another):\n\n  \(link)\n"
  }
}
