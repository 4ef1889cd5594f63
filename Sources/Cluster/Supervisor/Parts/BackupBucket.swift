import HTTP1Client
import HealthEvidence
import HostEnvironment
import KubeAPI
import KubeClient
import Machines
import Primitives

/// Records in the cluster that its backups go to a bucket, so that `martlet status` fails once no machine uploads them.
///
/// The bucket's flags can't be copied as the admission files are: its credentials and its key stay outside the backups.
final class BackupBucket: Part {
  /// How long the start waits, so that the first snapshot has the record.
  private static let headStart: Duration = .seconds(2)
  /// An admission webhook may refuse the write until its pods run.
  private static let retryInterval: Duration = .seconds(10)

  private let shape: ClusterShape
  private let access: APIAccess
  private var task: Task<Void, Never>?

  init(shape: ClusterShape, access: APIAccess) {
    self.shape = shape
    self.access = access
  }

  func start() async throws {
    guard let url: String = shape.backupBucket else { return }
    let api: APIClient = try access.client()
    if await within(Self.headStart, { await BackupBucket.write(url, by: api) }) == true { return }
    task = Task { await BackupBucket.keepWriting(url, by: api) }
  }

  private static func write(_ url: String, by api: APIClient) async -> Bool {
    let name: String = MachineRecord.bucketMapName
    let map: Value = [
      "apiVersion": "v1", "kind": "ConfigMap", "metadata": ["name": Value(name)], "data": ["url": Value(url)],
    ]
    return (try? await api.apply(.configMaps, namespace: "kube-system", name: name, map, manager: "martlet-up")) != nil
  }

  private static func keepWriting(_ url: String, by api: APIClient) async {
    while await !write(url, by: api), (try? await Task.pause(for: retryInterval)) != nil {}
  }

  func waitUntilReady() {}
  /// The API server judges by the machines' records.
  var checks: [MachineCheck] { [] }
  func stop() { task?.cancel() }
}

extension ClusterShape {
  /// Where this machine uploads its snapshots; nil without a bucket, as in a rehearsal.
  var backupBucket: String? {
    let flags: [String] = options.snapshotFlags ?? []
    guard let bucket: String = UpOptions.value(of: "--etcd-s3-bucket", in: flags) else { return nil }
    return "s3://\(bucket)/\(UpOptions.value(of: "--etcd-s3-folder", in: flags) ?? "")"
  }
}
