import Images
import KubeAPI

/// A container's mount of a volume of type `image`. The directories that its own image declares are ``ImageVolumes``.
struct ImageMount: Sendable {
  /// Its place among the container's mounts.
  let index: Int
  let imageID: String
  /// The names of the layers' directories, lowest first.
  let layers: [String]
  let subPath: String

  /// Nil for another type of volume.
  init?(_ mount: ContainerConfiguration.Mount, index: Int) {
    guard let image: Image = mount.image else { return nil }
    (self.index, imageID, layers, subPath) = (index, image.id.description, image.layers.map(\.hex), mount.part)
  }

  init(_ value: Value) {
    (index, imageID) = (value["index"].int ?? 0, value["imageID"].string ?? "")
    (layers, subPath) = (value["layers"].strings, value["subPath"].string ?? "")
  }

  var json: Value {
    ["index": Value(index), "imageID": Value(imageID), "layers": Value(layers), "subPath": Value(subPath)]
  }

  /// Where the shim stacks the layers. ``PodUsers`` knows by this path that their owners are mapped already.
  func directory(in container: String) -> String { "\(SandboxFiles.imageVolumes(container))/image-\(index)" }

  func part(in container: String) -> VolumePart {
    let own: String = directory(in: container)
    return VolumePart(volume: own + "/rootfs", path: subPath, place: own + "/part")
  }
}

extension ContainerConfiguration {
  /// Its own image, and those of its volumes.
  var images: [Image] { [image] + mounts.compactMap(\.image) }
}
