import KubeAPI
import KubeKinds
import KubeSchema
import Testing

@testable import RequestHandlers

@Suite("A request for a certificate") struct CertificateRequestTests {
  @Test("says who asks, whatever its body claims")
  func requester() throws {
    let user = UserInfo(name: "jane", uid: "7", groups: ["a"], extra: ["example.com/team": ["x", "y"]])
    func signed(by user: UserInfo) throws -> Value {
      let resource = try #require(
        Scheme.builtIn.resource(
          GroupVersion(group: "certificates.k8s.io", version: "v1"), "certificatesigningrequests"))
      let claim: Value = ["username": "root", "uid": "0", "groups": ["system:masters"], "extra": ["z": ["1"]]]
      var request: Value = ["spec": claim]
      CertificateSignerAdmission.setRequester(of: &request, resource, to: user)
      return request["spec"]
    }
    #expect(
      try signed(by: user) == [
        "username": "jane", "uid": "7", "groups": ["a"], "extra": ["example.com/team": ["x", "y"]],
      ])
    #expect(try signed(by: UserInfo(name: "joe")) == ["username": "joe", "groups": []])
  }
}
