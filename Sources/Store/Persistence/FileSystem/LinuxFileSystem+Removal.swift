import LargeFiles

extension LinuxFileSystem {
  public func removeGradually(_ paths: [String]) {
    let removal: GradualRemoval = GradualRemoval()
    for path in paths {
      forget(path)
      removal.remove(path)
    }
  }
}
