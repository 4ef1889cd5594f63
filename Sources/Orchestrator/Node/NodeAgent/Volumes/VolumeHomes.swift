import KubeAPI
import Linux

/// Lets local volumes follow a data directory that was copied or moved. A PersistentVolume keeps the path that it was
/// made with, so the folder of the volumes records where it has been. Every method blocks.
struct VolumeHomes {
  private static let mostHomes: Int = 32

  /// Holds a directory for each volume.
  let directory: String

  private var file: String { directory + "/.homes" }

  private func homes() throws(SystemError) -> [String] {
    (try Disk.ifPresent(Disk.read(file)) ?? []).split(separator: 0).map { String(decoding: $0, as: UTF8.self) }
  }

  /// Records the folder's present path, if the folder exists.
  func note() throws(SystemError) {
    guard Disk.exists(directory), case let known = try homes(), !known.contains(directory) else { return }
    let all: [String] = known.suffix(Self.mostHomes - 1) + [directory]
    try Disk.write(Array(all.joined(separator: "\0").utf8), to: file)
  }

  /// Where a `local` PersistentVolume's files are.
  func path(of volume: VolumeView) throws(SystemError) -> String? {
    guard let path = volume.object["spec"]["local"]["path"].string else { return nil }
    let own: String = "\(directory)/\(volume.name)"
    guard path != own, volume.annotations[LocalVolumes.provisionedKey].string == StorageClassView.localProvisioner
    else { return path }
    return try homes().contains { "\($0)/\(volume.name)" == path } ? own : path
  }
}
