import Foundation
import KubeAPI
import KubeClient
import Primitives

/// A link that signs a browser in to the web UI.
public enum SignInLink {
  /// The secret is in the fragment, which browsers send to nobody.
  public static func link(_ kubeconfig: Kubeconfig) async throws -> String {
    let answer = try await APIClient(kubeconfig, userAgent: "martlet-ui").post("/ui/links")
    guard let server = kubeconfig.servers.first, let secret = answer["secret"].string else {
      throw StartFailure("the server returned no link")
    }
    return "\(server)/ui/#link=\(secret)"
  }

  /// The message of `martlet up` about the web UI. Only a terminal gets a sign-in link: files and pipes end in logs,
  /// whose readers are no administrators.
  static func invitation(kubeconfig path: String) async -> String {
    guard isatty(STDOUT_FILENO) == 1, let link = try? await link(Kubeconfig(path: path)) else {
      return "To see the cluster in a browser: martlet ui --kubeconfig \(path)"
    }
    return "See it in a browser (the link works once, within 10 minutes; 'martlet ui' prints another):\n\n  \(link)\n"
  }
}
