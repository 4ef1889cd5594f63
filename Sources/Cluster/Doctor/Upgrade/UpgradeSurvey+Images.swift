import Images
import KubeAPI
import KubeClient

extension UpgradeSurvey {
  /// Names the imported images for which this machine's pods will ask a registry. They still start if it has none.
  func importedImages() async throws -> [Finding] {
    let stores: [ImageStore] = ImageStore.all(in: directory)
    let imported: [Image] = try await blocking { try stores.flatMap { try $0.list() }.filter { !$0.isPulled } }
    let names: Set<ImageName> = Set(imported.flatMap(\.names).compactMap { ImageName($0) }.filter(\.outranksImport))
    guard !names.isEmpty else { return [] }
    var containers: [Value] = []
    for node in nodeNames {
      let pods: Value = try await api.list(.pods, fieldSelector: "spec.nodeName=\(node)", resourceVersion: "0")
      for pod in pods["items"].elements {
        containers += pod["spec"]["initContainers"].elements + pod["spec"]["containers"].elements
      }
    }
    let asked: [ImageName] = containers.filter { $0["imagePullPolicy"].string == "Always" }
      .compactMap { ImageName($0["image"].string ?? "") }
    return names.intersection(asked).map(\.description).sorted().map {
      .warning(
        "ImportYieldsToRegistry", "new containers will run the registry's \($0), if it has one, instead of the import",
        remedy: "push the image, or set imagePullPolicy to IfNotPresent")
    }
  }
}
