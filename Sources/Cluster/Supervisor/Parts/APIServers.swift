import Glibc
import KubeClient
import Linux
import Primitives

/// The machine's API servers.
struct APIServers: Part {
  let shape: ClusterShape
  let processes: ProcessTable
  let access: APIAccess

  func start() async throws {
    for index in shape.apiPorts.indices {
      if index > 0 {
        // The first one creates the certificates, which the others share.
        try await wait(for: index - 1)
        let directory = shape.apiServerDirectory(index)
        mkdir(directory, 0o700)
        guard symlink("../pki", directory + "/pki") == 0 || errno == EEXIST else {
          throw StartFailure("cannot create \(directory)/pki: \(errorText(errno))")
        }
      }
      try processes.launch(shape.numbered("apiserver", index), shape.apiServerArguments(index))
    }
  }

  func waitUntilReady() async throws {
    try await wait(for: shape.apiPorts.count - 1)
    await APIServerSurvey(api: try access.client(), shape: shape).note()
  }

  func stop() { processes.stop("apiserver") }

  private func wait(for index: Int) async throws {
    let port = shape.apiPorts[index]
    try await processes.wait("API server", "https://\(shape.address):\(port)") {
      // Read each time: the file may be from an earlier run with another CA.
      await (try? access.make(shape.kubeconfig(index), ports: [port]).text("/readyz"))?.status == 200
    }
  }
}
