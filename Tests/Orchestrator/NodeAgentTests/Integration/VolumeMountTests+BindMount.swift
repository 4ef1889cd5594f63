import CLinux
import Foundation
import KubeAPI
import Linux
import Logging
import TestKit
import Testing

@testable import NodeAgent
@testable import VolumeMounts

extension VolumeMountTests {
  @Test(.needs("root")) func `a bind mount is neither emptied nor counted`() throws {
    try withFolder { folder in
      let (data, target) = (folder + "/data", folder + "/pod/volume")
      for path in [data, target] { try Disk.makeDirectories(path) }
      try Disk.write([1], to: data + "/file")
      try #require(clinux_mount(data, target, nil, CLINUX_MOUNT_BIND, nil) == 0)
      defer { _ = clinux_unmount_lazily(target) }
      for path in [folder + "/pod", target] { #expect(throws: SystemError.self) { try Disk.removeTree(path) } }
      #expect(Disk.exists(data + "/file"))
      #expect(Disk.size(of: folder + "/pod").files == 1)
    }
  }
}
