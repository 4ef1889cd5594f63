import CLinux
import Foundation
import KubeAPI
import TestKit
import Testing

@testable import Images
@testable import KubeClient
@testable import Linux

@Suite("Image names") struct ImageNameTests {
  @Test(arguments: [
    ("busybox", "docker.io/library/busybox:latest"),
    ("busybox:1.36", "docker.io/library/busybox:1.36"),
    ("me/app", "docker.io/me/app:latest"),
    ("localhost/app", "localhost/app:latest"),
    ("registry:5000/a/b-c__d:V1", "registry:5000/a/b-c__d:V1"),
    ("quay.io/x/y", "quay.io/x/y:latest"),
    ("[fd00::1]:5000/app:1", "[fd00::1]:5000/app:1"),
    ("[::1]/app", "[::1]/app:latest"),
    ("Depot/app", "Depot/app:latest"),
    ("old_depot.lan/app", "old_depot.lan/app:latest"),
    ("index.docker.io/library/x", "docker.io/library/x:latest"),
  ])
  func normalised(text: String, expected: String) {
    #expect(ImageName(text)?.description == expected)
  }

  @Test func `a digest needs no tag`() {
    let digest = "sha256:" + String(repeating: "a", count: 64)
    #expect(ImageName("busybox@" + digest)?.description == "docker.io/library/busybox@" + digest)
    #expect(ImageName("busybox:1@" + digest)?.tag == "1")
  }

  @Test(arguments: [
    "", "Busybox", "a//b", "a/", "/a", "a:", "a:-x", "-a", "a-", "a..b", "a___b", "a b",
    "a@sha256:12", "team/App", "[]:1/a", "[::g]/a", "[::1/a", "[::1]:/a", "fd00::1/a",
    "old_depot.lan:5000/a",
    "a@md5:00", "host:port/a", String(repeating: "a/", count: 600) + "a",
  ])
  func malformed(text: String) { #expect(ImageName(text) == nil) }
}
