import APIServer
import ArgumentParser
import DeclaredFlags
import Foundation
import HTTP1Client

/// An API server's own ``AccessFlags``, and those that `martlet up` has it publish.
struct APIServerAccessFlags: ParsableArguments {
  @OptionGroup var local: AccessFlags

  @Flag(help: "Also use the authentication, authorization and audit flags given to 'martlet up' on any machine.")
  var followClusterAccess: Bool = false

  /// `FLAG=VALUE`.
  @Option(help: .hidden) var clusterAccess: [String] = []

  func apply(to configuration: inout KubeAPIServer.Configuration) {
    var shared: AccessOptions.Flags = [:]
    for pair in clusterAccess {
      let name = pair.prefix { $0 != "=" }
      shared[String(name), default: []].append(String(pair.dropFirst(name.count + 1)))
    }
    configuration.access.local = local.given
    configuration.access.shared = followClusterAccess || !shared.isEmpty ? shared : nil
    configuration.access.proxy = { url in
      try ProxySettings { ProcessInfo.processInfo.environment[$0] }.proxy(for: url)
    }
  }
}
