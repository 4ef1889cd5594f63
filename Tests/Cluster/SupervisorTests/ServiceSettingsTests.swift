import Testing

@testable import Supervisor

@Suite struct ServiceSettingsTests {
  @Test func `the service keeps the profile for S3, and no secret key`() {
    let shell: [String: String] = ["AWS_PROFILE": "backup", "AWS_SECRET_ACCESS_KEY": "made-up", "HOME": "/root"]
    let settings = ServiceSettings(commandLine: ["up"], workingDirectory: "/", environment: shell)
    #expect(settings.environment == ["AWS_PROFILE": "backup"])
  }
}
