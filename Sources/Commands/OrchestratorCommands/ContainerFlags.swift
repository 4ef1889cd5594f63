import ArgumentParser
import Primitives

/// How a node treats all containers. The names follow kubelet's configuration.
struct ContainerFlags: ParsableArguments {
  enum VerificationPolicy: String, ExpressibleByArgument, CaseIterable {
    case never = "NeverVerify"
    case unlessPreloaded = "NeverVerifyPreloadedImages"
  }

  @Option(help: "The longest delay before a crashed container restarts, from 1s to 5m.")
  var maxContainerRestartPeriod: String = "5m"

  @Option(help: "The period in which the kernel enforces CPU limits, from 1ms to 1s.")
  var cpuCfsQuotaPeriod: String = "100ms"

  @Option(help: "Whether a pod needs credentials for a cached image that was pulled with another pod's pull secret.")
  var imagePullCredentialsVerificationPolicy: VerificationPolicy = .unlessPreloaded

  @Option(help: "Give the seccomp profile RuntimeDefault to containers that name no profile: true or false.")
  var seccompDefault: Bool = false

  func periods() throws -> (restart: Duration, cpu: Duration) {
    guard let restart: Duration = GoDuration.parse(maxContainerRestartPeriod), restart >= .seconds(1),
      restart <= .seconds(300)
    else {
      throw UsageFailure("--max-container-restart-period must be from 1s to 5m, not '\(maxContainerRestartPeriod)'")
    }
    guard let cpu: Duration = GoDuration.parse(cpuCfsQuotaPeriod), cpu >= .milliseconds(1), cpu <= .seconds(1) else {
      throw UsageFailure("--cpu-cfs-quota-period must be from 1ms to 1s, not '\(cpuCfsQuotaPeriod)'")
    }
    return (restart, cpu)
  }
}
