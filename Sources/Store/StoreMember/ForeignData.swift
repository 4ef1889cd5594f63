import Linux
import Primitives

/// Keeps a member that was started in etcd's place from serving an empty store beside etcd's data.
enum ForeignData {
  private static let advice: String =
    "'martlet util import' can create from a snapshot of that etcd (in the image: 'etcdutl import'). Nothing was "
    + "changed; see 'Migrate from etcd' in the manual"

  /// - Parameter workingDirectory: where etcd's default data directory would be.
  /// - Throws: `StartFailure` if the member must not start.
  static func refuse(for configuration: StoreConfiguration, workingDirectory: String = ".") throws {
    let directory: String = configuration.dataDirectory
    let hasOwnData: Bool = !Disk.names(in: "\(directory)/snap").isEmpty
    // An etcd with --wal-dir has no log here, and a retired one has left a file named `member`.
    if Disk.exists("\(directory)/member/wal") || !hasOwnData && Disk.exists("\(directory)/member") {
      throw StartFailure(
        "the data directory \(directory) holds etcd's data (\"member\"), which has a different format: give this "
          + "member a --data-dir of its own, which \(advice)")
    }
    // A member that joins a cluster or follows an etcd gets its data from there.
    guard !hasOwnData, !configuration.isDataDirectoryGiven, !configuration.joinsExisting,
      configuration.moveSource == nil
    else { return }
    let name: String = "\(configuration.name).etcd"
    // A folder that can't be read probably belongs to etcd's user.
    guard (try? Disk.list("\(workingDirectory)/\(name)"))?.isEmpty != true else { return }
    if Disk.exists("\(workingDirectory)/\(name)/snap") {
      throw StartFailure(
        "\(name) holds a member's data, but the default data directory is \(directory): pass --data-dir \(name) to use "
          + "that data, or --data-dir \(directory) to start an empty store")
    }
    throw StartFailure(
      "\(name) holds etcd's data, and this member would serve an empty store beside it. If you want that, pass "
        + "--data-dir \(directory). To keep the data, the member needs a directory that \(advice)")
  }
}
