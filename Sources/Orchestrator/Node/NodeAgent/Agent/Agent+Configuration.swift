import Containers
import Images
import KubeAPI

extension Agent.Settings {
  /// `/configz`: how the agent is set up, in the words of kubelet's configuration as far as both have the same settings.
  /// Source: Kubernetes, "Kubelet Configuration (v1beta1)".
  func document(_ runtime: RuntimeSettings) -> Value {
    var configuration: Value = [
      "enableServer": true, "address": Value(address), "port": Value(port), "maxPods": Value(registration.maxPods),
      "clusterDomain": Value(clusterDomain),
      "nodeStatusUpdateFrequency": Value(PodLifecycle.text(statusInterval)),
      "nodeLeaseDurationSeconds": Value(leaseSeconds),
      "imageMinimumGCAge": Value(PodLifecycle.text(imageGarbageCollection.minimumAge)),
      "imageGCHighThresholdPercent": Value(imageGarbageCollection.highThreshold),
      "imageGCLowThresholdPercent": Value(imageGarbageCollection.lowThreshold),
      "containerLogMaxSize": Value(Quantity(Int64(runtime.logRotation.fileBytes), format: .binary).description),
      "containerLogMaxFiles": Value(runtime.logRotation.files),
    ]
    for (key, amounts) in [
      ("evictionHard", eviction.hard), ("evictionSoft", eviction.soft),
      ("evictionMinimumReclaim", eviction.minimumReclaim),
    ] {
      for signal in EvictionSignal.allCases { configuration[key][signal.rawValue] = Value(amounts[signal]?.text) }
    }
    for (signal, period) in eviction.gracePeriods {
      configuration["evictionSoftGracePeriod"][signal.rawValue] = Value(PodLifecycle.text(period))
    }
    configuration["evictionMaxPodGracePeriod"] = Value(eviction.maxPodGraceSeconds)
    configuration["evictionPressureTransitionPeriod"] = Value(PodLifecycle.text(eviction.transitionPeriod))
    let reservation = registration.reservation
    for (key, amounts) in [("systemReserved", reservation.system), ("kubeReserved", reservation.kube)] {
      for (kind, amount) in amounts { configuration[key][kind.rawValue] = Value("\(kind.quantity(amount))") }
    }
    configuration["podPidsLimit"] = Value(reservation.pidsPerPod ?? -1)
    configuration["seccompDefault"] = Value(hasSeccompDefault)
    configuration["cpuCFSQuotaPeriod"] = Value(PodLifecycle.text(.microseconds(runtime.cpuPeriod)))
    configuration["crashLoopBackOff"] = ["maxContainerRestartPeriod": Value(PodLifecycle.text(longestRestartDelay))]
    configuration["imagePullCredentialsVerificationPolicy"] =
      verifiesPullCredentials ? "NeverVerifyPreloadedImages" : "NeverVerify"
    if let clusterDNS { configuration["clusterDNS"] = [Value(clusterDNS)] }
    if let manifestPath {
      configuration["staticPodPath"] = Value(manifestPath)
      configuration["fileCheckFrequency"] = Value(PodLifecycle.text(manifestInterval))
    }
    return ["kubeletconfig": configuration]
  }
}
