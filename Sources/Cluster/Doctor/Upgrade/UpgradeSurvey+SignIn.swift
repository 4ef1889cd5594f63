import APIServer
import EtcdTransport
import KubeAPI
import KubeClient
import Linux
import Machines
import Primitives
import RequestHandlers

extension UpgradeSurvey {
  /// Names the OpenID providers whose group `system:masters` will be refused.
  func signIn() async throws -> [Finding] {
    guard isServer else { return [] }
    let endpoints: [String] = try DataDirectory.storeEndpoints(directory)
    let arguments: [String] = commandLines(of: "apiserver").first ?? []
    guard
      let store = StoreClient.ofMachine(
        directory, endpoints: endpoints, verifiesMembers: true, apiServer: arguments,
        workingDirectory: "/proc/\(supervisor)/cwd",
        timeout: Checkup.Limits.answer)
    else { throw StartFailure("\(directory)/\(DataDirectory.storeEndpointsFile) names no store") }
    defer { store.close() }
    let providers: [String] = try await AccessOptions.providersWithRefusedAdministrators(
      local: Self.flags(in: arguments), in: StoreSettings(store),
      tokenKey: String(decoding: try Disk.read(directory + "/pki/sa.key"), as: UTF8.self))
    guard !providers.isEmpty else { return [] }
    let bindings: Value = try await api.get("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings")
    return [Self.finding(ofProviders: providers, bindings: bindings["items"].elements)]
  }

  /// Nothing records which groups a provider issues. But administrators who have no binding must rely on that group.
  static func finding(ofProviders providers: [String], bindings: [Value]) -> Finding {
    let subjects: [Value] = bindings.filter { $0["roleRef"]["name"].string == "cluster-admin" }
      .flatMap { $0["subjects"].elements }
    let names: [String] = subjects.filter { $0["kind"].string != "ServiceAccount" }.compactMap { $0["name"].string }
    let hasOwnAdministrators: Bool = names.contains { !$0.hasPrefix("system:") && !$0.hasPrefix("kubeadm:") }
    return Finding(
      status: hasOwnAdministrators ? .warning : .failure, reason: "ReservedGroupRefused",
      cause: "ID tokens of \(providers.listed) will be refused if they have the group system:masters, or another name "
        + "that begins with 'system:' or 'kubeadm:'",
      remedy: "move the administrators to another group at the provider, and run 'kubectl create clusterrolebinding "
        + "administrators --clusterrole cluster-admin --group GROUP'")
  }

  /// The values of a command line's flags, which are written as `--name=value` or `--name value`.
  static func flags(in words: [String]) -> [String: [String]] {
    var flags: [String: [String]] = [:]
    for (word, next) in zip(words, Array(words.dropFirst()) + [""]) where word.hasPrefix("--") {
      let halves: [Substring] = word.dropFirst(2).split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
      flags[String(halves[0]), default: []].append(halves.count == 2 ? String(halves[1]) : next)
    }
    return flags
  }
}
