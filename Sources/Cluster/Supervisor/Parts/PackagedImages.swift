import Foundation
import Images
import KubeAPI
import Linux

/// The OCI image layouts that the package brings, so that the first pods need no registry.
enum PackagedImages {
  /// `share/martlet/images` next to the program's `bin` directory, as in an unpacked archive; otherwise the Debian
  /// package's folder.
  static let folder: String = {
    let bin: String? = Executable.ownPath.map { URL(filePath: $0).deletingLastPathComponent().path }
    return bin.flatMap { Disk.realPath($0 + "/../share/martlet/images") } ?? "/usr/share/martlet/images"
  }()

  /// The layouts whose images a store lacks. An image of the same name stays: the user has pulled or imported it.
  static func missing(in store: ImageStore) -> [String] {
    let names = (try? FileManager.default.contentsOfDirectory(atPath: folder)) ?? []
    return names.sorted().map { "\(folder)/\($0)" }.filter { layout in
      guard let text = NodeFiles.text(layout + "/index.json") else { return false }
      let manifests = (try? Value(json: text))?["manifests"].elements ?? []
      return !manifests.contains { manifest in
        let notes = manifest["annotations"]
        let name = notes["io.containerd.image.name"].string ?? notes["org.opencontainers.image.ref.name"].string
        return name.flatMap { try? store.find($0) } != nil
      }
    }
  }
}
