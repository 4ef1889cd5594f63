import Testing

@testable import RequestHandlers

@Suite struct TokenFileTests {
  @Test(arguments: ["token,user,uid\n", "Token,User Name,ID,Groups\n", ""])
  func aHeaderIsNoToken(header: String) throws {
    #expect(
      try Authenticator.readTokenFile(header + "s3cret,token,1", path: "f").mapValues(\.name) == ["s3cret": "token"])
  }

  @Test(arguments: ["token1,user1,uid1", "token,user,1"])
  func aLineThatResemblesAHeaderIsAToken(line: String) throws {
    #expect(try Authenticator.readTokenFile(line, path: "f").count == 1)
  }

  @Test(arguments: ["user,token,uid", "uid,user,token", "token,uid,user"])
  func columnsInAnotherOrderAreRefused(header: String) {
    let error = #expect(throws: (any Error).self) { try Authenticator.readTokenFile(header + "\na,b,c", path: "f") }
    #expect(String(describing: error).contains("in the order"))
  }
}
