import CEL
import Testing

@testable import KubeAPI
@testable import KubeSchema

/// The functions that Kubernetes adds to expressions and that know its types. Source: Kubernetes, "Common Expression
/// Language in Kubernetes".
@Suite("Functions of expressions") struct FunctionTests {
  private static func evaluate(_ expression: String) throws -> Datum {
    let environment = Environment(functions: .kubernetes, variables: [("object", .dynamic)])
    var meter = Meter()
    let object: Value = [
      "metadata": ["name": "web", "labels": ["app": "web"]], "spec": ["size": 3],
    ]
    return try environment.compile(expression).evaluate(["object": Datum(object)], &meter)
  }

  private static func lines(_ text: String) -> [String] {
    text.split(separator: "\n").map(String.init)
  }

  @Test(
    "tell what is true",
    arguments: lines(
      """
      quantity('200M').compareTo(quantity('0.2G')) == 0
      quantity('50k').isGreaterThan(quantity('45k'))
      quantity('50Mi').isLessThan(quantity('100M'))
      quantity('50k').add(quantity('20')) == quantity('50020')
      quantity('50k').sub(20000) == quantity('30k')
      quantity('50k').add(20).sub(quantity('100k')).sub(-50000).asInteger() == 20
      quantity('-1.5').sign() == -1 && quantity('0').sign() == 0
      quantity('50k').isInteger() && !quantity('50.5').isInteger()
      quantity('1.5').asApproximateFloat() == 1.5
      isQuantity('1.3Gi') && !isQuantity('1.3gb') && !isQuantity('200K')
      isIP('127.0.0.1') && isIP('::1') && !isIP('127.0.0.256')
      ip('192.168.0.1').family() == 4 && ip('::1').family() == 6
      ip('127.0.0.1').isLoopback() && ip('fe80::1').isLinkLocalUnicast()
      ip('0.0.0.0').isUnspecified() && ip('224.0.0.1').isLinkLocalMulticast()
      ip('8.8.8.8').isGlobalUnicast()
      ip.isCanonical('2001:db8::abcd') && !ip.isCanonical('2001:DB8::ABCD')
      string(ip('2001:DB8::ABCD')) == '2001:db8::abcd'
      isCIDR('192.168.0.0/16') && !isCIDR('192.168.0.0/33')
      cidr('192.168.0.0/24').containsIP('192.168.0.1')
      !cidr('192.168.0.0/24').containsIP(ip('192.168.1.1'))
      cidr('192.168.0.0/16').containsCIDR('192.168.10.0/24')
      !cidr('192.168.0.0/16').containsCIDR(cidr('192.0.0.0/8'))
      cidr('192.168.1.5/24').masked() == cidr('192.168.1.0/24')
      cidr('192.168.0.0/24').prefixLength() == 24 && cidr('::1/128').ip() == ip('::1')
      isURL('https://example.com:80/path') && !isURL('example.com') && !isURL('../path')
      url('https://example.com:80/').getHost() == 'example.com:80'
      url('https://[::1]:80/').getHostname() == '::1' && url('https://example.com/').getPort() == ''
      url('https://example.com/a b?k=a&k=b&z=').getEscapedPath() == '/a%20b'
      url('https://example.com/?k=a&k=b&z=').getQuery() == {'k': ['a', 'b'], 'z': ['']}
      url('/path').getScheme() == '' && url('mailto:a@b').getScheme() == 'mailto'
      sign(quantity('-2')) == -1
      semver('1.2.3').major() == 1 && semver('1.2.3').minor() == 2 && semver('1.2.3').patch() == 3
      semver('1.10.0').isGreaterThan(semver('1.9.0')) && semver('1.0.0-rc.1').isLessThan(semver('1.0.0'))
      semver('1.0.0-a.2').compareTo(semver('1.0.0-a.10')) == -1 && semver('1.0.0-9').isLessThan(semver('1.0.0-a'))
      semver('1.0.0+a') == semver('1.0.0+b') && semver('v01.2', true) == semver('1.2.0')
      isSemver('1.0.0') && !isSemver('v1.0') && isSemver('v1.0', true) && !isSemver('1.0.0-01')
      !format.dns1123Label().validate('my-name').hasValue()
      format.dns1123Label().validate('My_name').hasValue()
      format.named('qualifiedName').hasValue() && !format.named('other').hasValue()
      !format.named('date').value().validate('2024-02-29').hasValue()
      format.named('date').value().validate('2023-02-29').hasValue()
      object.metadata.labels.app == object.metadata.name && object.spec.size == 3.0
      !has(object.metadata.annotations) && object.metadata.?annotations.orValue({}) == {}
      """))
  func truths(expression: String) throws {
    #expect(try Self.evaluate(expression).bool == true)
  }

  @Test(
    "say what they can't do",
    arguments: [
      ("quantity('ten')", "quantities must match the regular expression"),
      ("quantity('50.5').asInteger()", "cannot convert value to integer"),
      ("ip('1.2.3')", "IP Address \"1.2.3\" parse error during conversion from string"),
      ("cidr('1.2.3.4')", "network address parse error during conversion from string"),
      ("semver('1.2')", "No Major.Minor.Patch elements found"),
      ("semver('1.02.3')", "Minor number must not contain leading zeroes \"02\""),
      ("url(':a')", "URL parse error during conversion from string"),
    ])
  func errors(expression: String, text: String) throws {
    let error = #expect(throws: EvaluationError.self) { try Self.evaluate(expression) }
    #expect(error?.message.contains(text) == true, "\(error?.message ?? "")")
  }
}
