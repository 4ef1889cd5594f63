import Testing

@testable import Supervisor

@Suite struct ServiceSettingsTests {
  @Test func `the service keeps the profile for S3, and no secret key`() {
    let shell: [String: String] = ["AWS_PROFILE": "backup", "AWS_SECRET_ACCESS_KEY": "made-up", "HOME": "/root"]
    let settings = ServiceSettings(commandLine: ["up"], workingDirectory: "/", environment: shell)
    #expect(settings.environment == ["AWS_PROFILE": "backup"])
  }

  @Test func `another init system gets the service's data directory`() {
    #expect(
      ServiceSettings.flagsReplacingService(in: ["up", "--service"]) == "--keep-pods --data-dir /var/lib/martlet")
    #expect(ServiceSettings.flagsReplacingService(in: ["up", "--data-dir", "/srv", "--service"]) == "--keep-pods")
    #expect(ServiceSettings.flagsReplacingService(in: ["up", "--data-dir=/srv", "--service"]) == "--keep-pods")
  }
}
