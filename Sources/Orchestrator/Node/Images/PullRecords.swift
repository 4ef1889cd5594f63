import Glibc
import KubeAPI
import Linux

/// Decides whether a pod may use a stored image without asking its registry. Source: Kubernetes, KEP-2535.
///
/// A repository gets a file *before* the first pull with a pod's secret, so no crash leaves a private image open to all.
/// From then on each of its images needs a *grant*: the keys that some pod had when the registry gave it the image. Any
/// pod with all those keys would have got the image too. A grant without keys admits everybody; the images that were
/// there before the file have one.
///
/// If a grant is missing or unreadable, the registry is asked. All methods block.
public struct PullRecords: Sendable {
  enum Limits {
    /// The maximum grants for one repository. The oldest are dropped first.
    static let grants: Int = 1_000
    /// How long to keep a repository's file if none of its pulls has succeeded, in seconds. No pull takes that long.
    static let unusedSeconds: Int = 7 * 86_400
  }

  /// What a pod's pull secrets hold for one repository.
  public struct Keys: Sendable {
    fileprivate let repository: String?
    /// Hashes, which match a copy of the secret in another namespace.
    fileprivate var credentials: Set<String> = []
    /// Uids, which match the secret after its password was rotated.
    fileprivate var secrets: Set<String> = []

    public init(for reference: String, secrets given: [Value]) {
      repository = ImageName(reference)?.repository
      for secret in given {
        for one in RegistryCredential.all(in: RegistryCredential.read(secret), for: repository ?? "") {
          // The grants of earlier releases name a place without its final slash.
          let place: String = one.place.hasSuffix("/") ? String(one.place.dropLast()) : one.place
          let hash: String = Digest(of: Value([place, one.user, one.password, one.identityToken ?? ""]).json).hex
          credentials.insert(hash)
          secrets.insert(secret["metadata"]["uid"].string ?? hash)
        }
      }
    }
  }

  private let directory: String

  public init(of store: ImageStore) { directory = store.root + "/pulls" }

  public func allows(_ keys: Keys, toUse image: Image) -> Bool {
    // An operator has imported it into Martlet's store.
    if !image.isPulled, !image.layers.isEmpty { return true }
    let (id, held): (Value, Set<String>) = (Value(image.id.hex), keys.credentials.union(keys.secrets))
    var files: [String] = image.repositories.map(path)
    if let repository: String = keys.repository, image.repositories.contains(repository) {
      files = [path(repository)]
    } else {
      // The pod names the image by its id, and the image may have lost its name.
      guard let all: [String] = try? allFiles() else { return false }
      files += all.filter { file in (try? Disk.readJSON(file))?.elements.contains { $0["image"] == id } ?? true }
    }
    return files.filter(Disk.mayExist).allSatisfy { file in
      grants(in: file).contains { $0["image"] == id && held.isSuperset(of: $0["keys"].strings) }
    }
  }

  /// Whether a pull with these keys must wait for ``protect(_:sparing:now:)``.
  public func needsProtection(_ keys: Keys) -> Bool {
    !keys.credentials.isEmpty && keys.repository.map { grants(in: path($0)).isEmpty } == true
  }

  /// - Parameter stored: all images of the node. Those of the repository stay usable without keys.
  public func protect(_ keys: Keys, sparing stored: [Image], now: Timestamp) throws {
    guard let repository: String = keys.repository else { return }
    try Disk.makeDirectories(directory, mode: 0o700, isDurable: true)
    try change(repository) { grants in
      removeUnusedFiles(stored, now: now)
      guard !Disk.mayExist(path(repository)) else { return }
      grants = stored.filter { $0.repositories.contains(repository) }.map { Self.grant($0, []) }
    }
  }

  /// Notes that the registry has given an image to a pod with these keys.
  public func notePull(of image: Image, with keys: Keys) throws {
    guard let repository: String = keys.repository, Disk.mayExist(path(repository)) else { return }
    let new: [Value] = [Self.grant(image, keys.credentials), Self.grant(image, keys.secrets)]
    if new.allSatisfy(grants(in: path(repository)).contains) { return }
    try change(repository) { grants in
      for grant in new where !grants.contains(grant) { grants.append(grant) }
    }
  }

  private static func grant(_ image: Image, _ keys: Set<String>) -> Value {
    ["image": Value(image.id.hex), "keys": Value(keys.sorted())]
  }

  private func allFiles() throws -> [String] {
    // A name with a dot is a write in progress.
    try Disk.list(directory).filter { !$0.contains(".") }.map { "\(directory)/\($0)" }
  }
  private func path(_ repository: String) -> String { "\(directory)/\(Digest(of: Array(repository.utf8)).hex)" }
  private func grants(in file: String) -> [Value] { (try? Disk.readJSON(file))?.elements ?? [] }

  private func change(_ repository: String, _ edit: (inout [Value]) -> Void) throws {
    // Several nodes may share the store.
    let lock: Descriptor = try Descriptor(opening: directory, O_RDONLY | O_DIRECTORY)
    try lock.lockExclusively(directory)
    var all: [Value] = grants(in: path(repository))
    edit(&all)
    try Disk.write(Value.array(all.suffix(Limits.grants)), to: path(repository))
    _ = lock.number
  }

  private func removeUnusedFiles(_ stored: [Image], now: Timestamp) {
    for file in Set((try? allFiles()) ?? []).subtracting(stored.flatMap(\.repositories).map(path)) {
      var info: stat = stat()
      guard stat(file, &info) == 0, info.st_size <= "[]".utf8.count else { continue }
      if Int(now.secondsSinceEpoch) - info.st_mtim.tv_sec > Limits.unusedSeconds { unlink(file) }
    }
  }
}

extension Image {
  fileprivate var repositories: [String] { names.compactMap { ImageName($0)?.repository } }
}
