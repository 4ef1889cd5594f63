import ArgumentParser
import Foundation
import KubeAPI
import KubeClient
import Machines
import Primitives

/// `martlet token`: what machines join a cluster with.
struct TokenCommand: ParsableCommand {
  static let configuration = CommandConfiguration(
    commandName: "token", abstract: "Create, list and delete the tokens that machines use to join.",
    discussion: """
      Whoever has a token can request a node certificate, until the token expires after --ttl. As with kubeadm, each \
      token is a Secret of the type bootstrap.kubernetes.io/token in the namespace kube-system.

        martlet token create --print-join-command                  # for a worker
        martlet token create --print-join-command --control-plane  # for a control-plane machine; keep it secret
      """,
    subcommands: [Create.self, List.self, Delete.self])

  private static let letters = Array("abcdefghijklmnopqrstuvwxyz0123456789")

  struct Create: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "create", abstract: "Create a token and print it.")

    @OptionGroup var cluster: KubeconfigFlags

    @Option(help: "Lifetime of the token; 0 never expires.")
    var ttl = "24h0m0s"

    @Option(help: "Description of the token's purpose.")
    var description = ""

    @Flag(help: "Print the whole command that a machine joins with.")
    var printJoinCommand = false

    @Flag(help: "Create a token for a new control-plane machine. Run the command on an existing control-plane machine.")
    var controlPlane = false

    func run() async throws {
      guard printJoinCommand || !controlPlane else { throw UsageFailure("--control-plane needs --print-join-command") }
      guard let life = GoDuration.parse(ttl), life >= .zero else {
        throw UsageFailure("--ttl must be a duration such as 24h0m0s, or 0, not '\(ttl)'")
      }
      let (directory, kubeconfig) = try cluster.findAdministrator()
      let (client, configuration) = try TokenCommand.connect(kubeconfig)
      let command =
        printJoinCommand ? try JoinCommand(configuration, directory: directory, isControlPlane: controlPlane) : nil
      let kept: [String] =
        printJoinCommand ? try KubeadmFlags(directory: directory).joinWords(isControlPlane: controlPlane) : []
      var random = SystemRandomNumberGenerator()
      func text(_ count: Int) -> String {
        String((0..<count).map { _ in TokenCommand.letters.randomElement(using: &random) ?? "a" })
      }
      let (id, secret) = (text(6), text(16))
      var data: Value = [
        "token-id": Value(id), "token-secret": Value(secret),
        "usage-bootstrap-authentication": "true", "usage-bootstrap-signing": "true",
        // kubeadm's roles are bound to the second.
        "auth-extra-groups":
          "system:bootstrappers:martlet:default-node-token,system:bootstrappers:kubeadm:default-node-token",
      ]
      if !description.isEmpty { data["description"] = Value(description) }
      if life > .zero {
        let end = Date().timeIntervalSince1970 + life / .seconds(1)
        data["expiration"] = Value(Timestamp(secondsSinceEpoch: Int64(end)))
      }
      var object: Value = [
        "apiVersion": "v1", "kind": "Secret", "type": "bootstrap.kubernetes.io/token",
        "metadata": ["name": Value(BootstrapToken.prefix + id), "namespace": Value(BootstrapToken.namespace)],
        "stringData": data,
      ]
      if let sealed = command?.sealedKeys { object["data"] = [JoinSecret.field: Value(sealed.text)] }
      try await TokenCommand.reporting {
        let made = try await client.create(.secrets, namespace: BootstrapToken.namespace, object)
        if controlPlane { try await JoinSecret.grant(made, tokenID: id, by: client) }
      }
      let line: String = command?.text(token: "\(id).\(secret)") ?? "\(id).\(secret)"
      print(([line] + kept).joined(separator: " "))
    }
  }

  struct List: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "list", abstract: "List the tokens.")

    @OptionGroup var cluster: KubeconfigFlags

    func run() async throws {
      let (client, _) = try TokenCommand.connect(cluster.findAdministrator().kubeconfig)
      let list = try await TokenCommand.reporting {
        try await client.list(
          .secrets, namespace: BootstrapToken.namespace, fieldSelector: "type=bootstrap.kubernetes.io/token")
      }
      let rows = list["items"].elements.map { secret -> [String] in
        func text(_ key: String) -> String {
          secret["data"][key].string.flatMap { Base64.decode($0) }
            .map { String(decoding: $0, as: UTF8.self) } ?? ""
        }
        let expires = text("expiration")
        return [
          "\(text("token-id")).\(text("token-secret"))", expires.isEmpty ? "<never>" : expires,
          text("description").isEmpty ? "<none>" : text("description"),
        ]
      }
      let all = [["TOKEN", "EXPIRES", "DESCRIPTION"]] + rows
      let widths = (0..<2).map { column in all.map { $0[column].count }.max() ?? 0 }
      for row in all {
        let cells = (0..<2).map {
          row[$0] + String(repeating: " ", count: widths[$0] - row[$0].count)
        }
        print((cells + [row[2]]).joined(separator: "   "))
      }
    }
  }

  struct Delete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
      commandName: "delete", abstract: "Delete a token.")

    @OptionGroup var cluster: KubeconfigFlags

    @Argument(help: "The token, or its ID: the six characters before the dot.")
    var token: String

    func run() async throws {
      let id = token.split(separator: ".", omittingEmptySubsequences: false).first.map(String.init) ?? ""
      guard id.count == 6, id.allSatisfy({ TokenCommand.letters.contains($0) }) else {
        throw UsageFailure("'\(token)' is not a token: expected six characters before the dot")
      }
      let (client, _) = try TokenCommand.connect(cluster.findAdministrator().kubeconfig)
      try await TokenCommand.reporting {
        try await client.delete(.secrets, namespace: BootstrapToken.namespace, name: BootstrapToken.prefix + id)
      }
      print("bootstrap token \"\(id)\" deleted")
    }
  }

  static func connect(_ path: String) throws -> (APIClient, Kubeconfig) {
    do {
      let configuration = try Kubeconfig(path: path)
      return (try APIClient(configuration, userAgent: "martlet-token"), configuration)
    } catch {
      throw StartFailure(cause: error)
    }
  }

  @discardableResult
  private static func reporting<Answer>(
    _ body: () async throws -> Answer
  ) async throws -> Answer {
    do { return try await body() } catch { throw StartFailure(cause: error) }
  }
}
