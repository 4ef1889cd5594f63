import Foundation
import TestKit
import Testing

@testable import ObjectStorage

@Suite struct CredentialTests {
  func read(_ text: String, profile: String = "") -> String {
    let folder = TestFolder()
    defer { withExtendedLifetime(folder) {} }
    do {
      try Data(text.utf8).write(to: URL(filePath: folder.path + "/file"))
      let found = try S3Credentials(
        file: folder.path + "/file", environment: ["AWS_PROFILE": profile, "AWS_SESSION_TOKEN": "other"])
      return "\(found.accessKey) \(found.secretKey) \(found.sessionToken ?? "-")"
    } catch { return "\(error)".replacing(folder.path + "/", with: "") }
  }

  @Test(arguments: [
    "[other]\naws_access_key_id=x\n[default]\n; access_key=old\naws_access_key_id = ID\naws_secret_access_key = a/b#=",
    "\u{FEFF}export AWS_ACCESS_KEY_ID=ID # ours\r\nexport AWS_SECRET_ACCESS_KEY='a/b#='\r\nAWS_SESSION_TOKEN=\r\n",
    "etcd-s3: true\netcd-s3-access-key: ID\netcd-s3-secret-key: \"a/b#=\"\n",
    "[remote]\ntype = s3\naccess_key_id = ID\nsecret_access_key = a/b#=\n",
    "Access key ID,Secret access key\r\nID,a/b#=\r\n",
    "Keys\nUser;\"Access key ID\";Secret access key\n;\"ID\";a/b#=\n;;\n",
    #"{"accessKey":"ID","secretKey":"a\/b#=","api":"s3v4"}"#,
  ])
  func filesOfOtherToolsAreRead(text: String) { #expect(read(text) == "ID a/b#= -") }

  @Test func aSessionHasItsToken() {
    #expect(read(#"{"Credentials":{"AccessKeyId":"a","SecretAccessKey":"b","SessionToken":"c"}}"#) == "a b c")
  }

  @Test func nothingIsGuessed() {
    let two = "[a]\naccess_key=1\nsecret_key=2\n[profile b]\naccess_key=3\nsecret_key=4\n"
    #expect(read(two, profile: "b") == "3 4 -")
    #expect(read(two).contains("choose one with AWS_PROFILE"))
    #expect(read("access_key=1\naccess_key=2") == "file has two values for AWS_ACCESS_KEY_ID; keep one")
    #expect(read(#"{"accessKey":"a""#) == "file is not valid JSON")
    #expect(read("access_key=1") == "file lacks AWS_SECRET_ACCESS_KEY=VALUE")
    #expect(read(#"{"accessKey":"a\r\nb: c","secretKey":"d"}"#).contains("has a space"))
    #expect("\(Result { try S3Credentials(file: nil, environment: [:]) })".contains("no credentials"))
  }
}
