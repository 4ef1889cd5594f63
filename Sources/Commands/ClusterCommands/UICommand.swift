import ArgumentParser
import KubeClient
import Primitives
import Supervisor

/// `martlet ui`: a link that signs a browser in.
struct UICommand: AsyncParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "ui", abstract: "Print a link that opens the cluster's web UI in a browser.",
    discussion: """
      The link works once, within 10 minutes. Whoever opens it has the rights of the kubeconfig's user for 8 hours, or \
      until that user's token or certificate expires. \(KubeconfigFlags.fallbackHelp)

        martlet ui
        martlet ui --kubeconfig viewer.kubeconfig
      """)

  @OptionGroup var cluster: KubeconfigFlags

  func run() async throws {
    let found: Kubeconfig = try cluster.find()
    do { print(try await SignInLink.link(found)) } catch { throw StartFailure(cause: error) }
  }
}
