import ClusterSettings
import EtcdTransport
import Foundation
import HostEnvironment
import Linux
import Logging
import Primitives
import RequestHandlers
import Synchronization
import TextFiles

/// Keeps a server's ``AccessSettings`` up to date.
///
///     shared flags, their files ─▶ AccessRecord in the store ─▶ every server's watch ─┬▶ AccessReader ─▶ `Parts`
///     local flags, their files ───────────────────────────────────────────────────────┘
///
/// A server publishes its shared flags when it starts and when one of their files changes, never because the record
/// has changed: two servers with different flags don't fight. Settings that can't be used leave the former ones in
/// force. Until a server has read the record it authorizes only administrators, since a webhook might deny the others.
final class AccessKeeper: Sendable {
  enum Limits {
    /// How often files are read. A change counts when two readings agree: an editor may be halfway through.
    static let interval: Duration = .milliseconds(500)
  }

  /// The server components that receive the settings.
  struct Parts: Sendable {
    let authenticator: Authenticator
    let roles: RoleAuthorizer
    let tokens: ServiceAccountTokens
    let auditLog: AuditLog
    let sessions: WebSessions
  }

  private struct State {
    var context: AccessReader.Context
    var local: [String: AccessFlag]
    /// The shared flags as last published, or as read at startup.
    var shared: [String: AccessFlag]
    var record: AccessRecord = AccessRecord()
    var parts: Parts?
    /// The last error that was logged.
    var failure: String?
  }

  /// Fixed at the start, as in kube-apiserver.
  let authorizesNodes: Bool
  private let options: AccessOptions
  /// Nil for a server that doesn't follow the record.
  private let setting: AccessSetting?
  private let store: any ObjectStore
  private let logger: Logger
  private let state: Mutex<State>

  /// Reads and checks the files.
  init(_ configuration: KubeAPIServer.Configuration, pki: ClusterPKI?, store: any ObjectStore, logger: Logger) throws {
    var options = configuration.access
    if let audit = configuration.audit { options.local["audit-policy-file"] = [audit.policyFile] }
    (self.options, self.store, self.logger) = (options, store, logger)
    let context = AccessReader.Context(proxy: options.proxy, logger: logger)
    let local = AccessReader(options.local, context: context)
    authorizesNodes = try local.read().authorizesNodes ?? configuration.authorizesNodes
    setting = try options.shared.map { _ in
      guard let pki else { throw ConfigurationError("--follow-cluster-access needs --data-dir") }
      return try AccessSetting(tokenKey: try pki.ensureTokenKey())
    }
    let shared = try AccessReader(options.shared ?? [:], context: context).readShared()
    state = Mutex(State(context: context, local: local.flags, shared: shared))
  }

  /// Puts the local flags into force.
  func configure(_ parts: Parts) throws {
    try change { $0.parts = parts }
    if setting != nil { parts.roles.links.replace(by: []) }
  }

  /// Publishes the shared flags and puts the cluster's into force. It tries until it succeeds or is cancelled.
  func load() async {
    guard let setting else { return }
    while !Task.isCancelled {
      do { return try take(try await publish(state.withLock { $0.shared }, setting)) } catch {
        report(error, "cannot load the cluster's access settings; the server is not ready: {error}")
      }
      try? await Task.pause(for: Limits.interval)
    }
  }

  /// Applies changes to the files and to the store's record until cancelled.
  func follow() async {
    async let files: Void = followFiles()
    if let setting { await followRecord(setting) }
    await files
  }

  // MARK: Putting into force

  private func settings(of state: State) throws -> AccessSettings {
    let flags = state.record.flags.merging(state.local) { $1 }
    var settings = try AccessReader(copies: flags, context: state.context).read()
    guard settings.authorizesNodes ?? authorizesNodes == authorizesNodes else {
      throw ConfigurationError("adding or removing the Node authorizer needs a restart")
    }
    func key(in pem: String?) throws -> TokenKey? { try pem.map { try TokenKey.all(in: $0, name: "the RSA key")[0] } }
    let rsaKeys: (current: String?, former: String?)? = setting?.trustedRSAKeys(of: state.record)
    settings.tokens.sharedKey = try key(in: rsaKeys?.current)
    settings.tokens.formerSharedKey = try key(in: rsaKeys?.former)
    // Running pods have tokens from before the cluster got an issuer.
    if state.local["service-account-issuer"] == nil, !settings.tokens.issuers.contains(ServiceAccountTokens.usualIssuer)
    {
      settings.tokens.issuers.append(ServiceAccountTokens.usualIssuer)
    }
    return settings
  }

  /// Changes nothing where the result can't be used.
  private func change(_ edit: @Sendable (inout State) -> Void) throws {
    try state.withLock { state in
      var next = state
      edit(&next)
      let settings = try settings(of: next)
      (next.context.providers, next.failure) = (settings.authenticator?.issuers.map(\.provider) ?? [], nil)
      state = next
      guard let parts = next.parts else { return }
      for provider in next.context.providers { provider.keepFresh() }
      // Apply auditing and restrictions before the authenticators that let users in.
      parts.auditLog.use(settings.auditPolicy, webhook: settings.auditWebhook)
      parts.authenticator.anonymousPaths.replace(by: settings.anonymousPaths)
      parts.roles.links.replace(by: settings.authorizers)
      parts.tokens.use(settings.tokens)
      parts.authenticator.external.replace(by: settings.authenticator)
      parts.sessions.provider.replace(by: settings.signIn)
    }
  }

  private func report(
    _ error: any Error, _ message: Logger.Message = "cannot use the new access settings; keeping the previous: {error}"
  ) {
    let text = "\(error)"
    guard !Task.isCancelled, state.withLock({ exchange(&$0.failure, with: text) }) != text else { return }
    logger.log(level: error is StoreError ? .warning : .error, message, metadata: ["error": "\(text)"])
  }

  // MARK: The store

  /// - Returns: the record as it is afterwards.
  private func publish(_ flags: [String: AccessFlag], _ setting: AccessSetting) async throws -> AccessRecord {
    let discards: Bool = AccessRecord.unset(by: flags).contains("all")
    return try await setting.update(in: StoreSettings(store), absent: AccessRecord(), discardsDamage: discards) { old in
      var next = state.withLock { $0 }
      next.record = setting.renewing(old ?? AccessRecord())
      try next.record.take(flags)
      // Flag groups that are each valid may contradict each other, so validate the merged record.
      if next.record != old { _ = try settings(of: next) }
      return next.record
    }
  }

  private func take(_ record: AccessRecord) throws {
    let before = state.withLock { $0.record }
    try change { $0.record = record }
    guard record != before else { return }
    let words = record.flags.flatMap { name, flag in flag.values.map { "--\(name)=\($0)" } }.sorted()
    let list = words.isEmpty ? "none" : words.joined(separator: " ")
    logger.notice("the cluster's access settings are now: {flags}", metadata: ["flags": "\(list)"])
  }

  private func followRecord(_ setting: AccessSetting) async {
    func note(_ stored: StoreRecord?) {
      do {
        let record = try stored.map { try setting.decode($0.value) } ?? AccessRecord()
        if record != state.withLock({ $0.record }) { try take(record) }
      } catch {
        report(error)
      }
    }
    while !Task.isCancelled {
      // Store errors are ignored here, because the watch cache already reports them.
      if let (stored, revision) = try? await store.get(setting.key) {
        note(stored)
        try? await store.watch(.key(Array(setting.key.utf8)), from: revision.next) { update in
          if case .changes(let changes) = update, let last = changes.last {
            note(last.kind == .put ? last.record : nil)
          }
        }
      }
      try? await Task.pause(for: Limits.interval)
    }
  }

  // MARK: Files

  private func followFiles() async {
    var previous: [String: String] = [:]
    let watch: FileWatch = FileWatch(interval: Limits.interval)
    while true {
      let paths: [String] = state.withLock { [$0.local, $0.shared] }.flatMap(\.values).flatMap(\.files).map(\.key)
      // A change counts when two readings that are a whole interval apart agree.
      do {
        if previous.isEmpty { try await watch.wait(for: paths) } else { try await Task.pause(for: Limits.interval) }
      } catch { return }
      let known = state.withLock { $0 }
      let copies = [known.local, known.shared].flatMap(\.values).flatMap(\.files)
      if copies.isEmpty { return }
      var changed: [String: String] = [:]
      for (path, copy) in copies where Self.canBeReadAgain(path) {
        let text = (try? TextFile.read(path, limit: ConfigurationField.Limits.fileBytes)) ?? ""
        if text != copy { changed[path] = text }
      }
      defer { previous = changed }
      guard !changed.isEmpty, changed == previous,
        !changed.keys.contains(where: { TextFile.isOpenForWriting($0) == true })
      else { continue }
      do {
        try await reload(after: known)
        logger.notice("reloaded {files}", metadata: ["files": "\(changed.keys.sorted().joined(separator: ", "))"])
      } catch {
        report(error)
      }
    }
  }

  /// False for a pipe or a deleted file, whose earlier copy stays in force.
  private static func canBeReadAgain(_ path: String) -> Bool {
    (try? URL(filePath: path).resolvingSymlinksInPath().resourceValues(forKeys: [.isRegularFileKey]))?.isRegularFile
      == true
  }

  private func reload(after known: State) async throws {
    let reader = AccessReader(options.local, context: known.context)
    _ = try reader.read()
    if case let local = reader.flags, local != known.local { try change { $0.local = local } }
    guard let setting else { return }
    let shared = try AccessReader(options.shared ?? [:], context: known.context).readShared()
    // Another machine may have replaced the other groups since.
    let groups = shared.keys.filter { shared[$0] != known.shared[$0] }.map(AccessGroup.init(flag:))
    _ = try await publish(shared.filter { groups.contains(AccessGroup(flag: $0.key)) }, setting)
    state.withLock { ($0.shared, $0.failure) = (shared, nil) }
  }
}
