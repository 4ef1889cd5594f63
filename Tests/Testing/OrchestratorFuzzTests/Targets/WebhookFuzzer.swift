import KubeAPI
import KubeKinds
import KubeSchema
import Primitives

@testable import RequestHandlers

/// The responses of admission and conversion webhooks.
///
/// Only `allowed: true` admits a request, and a refusal has an HTTP error's status code. A validating webhook changes
/// nothing, and what a mutating one returns can go through the steps of a create. A conversion keeps all metadata but
/// labels and annotations.
enum WebhookFuzzer: Fuzzer {
  private static let pod: Value = (try? Value(json: ObjectFuzzer.pod)) ?? nil

  static func run(_ bytes: [UInt8]) -> Bool {
    guard var review = try? Value(json: bytes) else { return false }
    // A patch may be given as JSON, because mutations of base64 would never yield another patch.
    if review["response"]["patch"].array != nil {
      review["response"]["patch"] = Value(Base64.encode(review["response"]["patch"].json))
    }
    let admissions: [Bool] = [ReviewVersion.v1, .v1beta1].flatMap { version in
      [true, false].map { admit(review, in: version, mayChange: $0) }
    }
    return convert(review) || admissions[0]
  }

  private static func admit(_ review: Value, in version: ReviewVersion, mayChange: Bool) -> Bool {
    guard let answer = try? AdmissionAnswer(review, to: "1", from: "a.example.com", mayChange: mayChange, in: version)
    else { return false }
    invariant((answer.refusal == nil) == (review["response"]["allowed"] == true), "admitted without consent")
    invariant(answer.patch == [] || mayChange && answer.refusal == nil, "a patch counts that must not")
    if let refusal = answer.refusal { invariant((400...999).contains(refusal.code), "no HTTP status code") }

    guard let kind = GroupVersionKind(of: pod), let resource = Scheme.builtIn.resource(for: kind) else {
      invariantFailure("pods are unknown")
    }
    var request: AdmissionRequest = AdmissionRequest(
      operation: .create, resource: resource, namespace: "a", name: "", object: pod, user: UserInfo(value: [:]))
    if (try? request.apply(answer.patch, by: "a.example.com", in: resource)) == true {
      _ = ObjectFuzzer.create(request.object)
    }
    return true
  }

  private static let site: Value = [
    "apiVersion": "example.com/v2", "kind": "Site", "metadata": ["name": "a", "uid": "2", "finalizers": ["a/b"]],
  ]

  private static let versions: [ResourceDefinition] = {
    let spec: Value = ["type": "object", "properties": ["port": ["type": "integer", "default": 80]]]
    let schema: Value = ["openAPIV3Schema": ["type": "object", "properties": ["spec": spec]]]
    return CustomResource.resources(of: [
      "spec": [
        "group": "example.com", "scope": "Cluster", "names": ["kind": "Site", "plural": "sites"],
        "versions": [
          ["name": "v1", "served": true, "schema": schema],
          ["name": "v2", "served": true, "storage": true, "schema": schema],
        ],
        "conversion": ["strategy": "Webhook", "webhook": ["conversionReviewVersions": ["v1"]]],
      ]
    ])
  }()

  private static func convert(_ review: Value) -> Bool {
    guard let wanted = versions.first(where: { $0.kind.version == "v1" }),
      let question = try? ConversionReview([site], to: wanted, of: wanted.storage, uid: "1")
    else { invariantFailure("the webhook can't be asked") }
    guard let objects = try? question.objects(in: review) else { return false }
    invariant(objects.map { GroupVersionKind(of: $0) } == [wanted.kind], "other objects than were asked for")
    var metadata: Value = objects[0]["metadata"]
    for field in ["labels", "annotations"] { metadata.remove(field) }
    invariant(metadata == site["metadata"], "a conversion changes metadata")
    return true
  }

  private static func review(_ kind: String, of group: String, _ response: String) -> String {
    #"{"apiVersion":"\#(group).k8s.io/v1","kind":"\#(kind)Review","response":{"uid":"1",\#(response)}}"#
  }

  static let seeds: [[UInt8]] = [
    review(
      "Admission", of: "admission",
      """
      "allowed":true,"warnings":["a"],"auditAnnotations":{"a":"b"},"patchType":"JSONPatch","patch":[\
      {"op":"add","path":"/spec/containers/-","value":{"name":"c","image":"c","ports":[{"containerPort":81}]}},\
      {"op":"replace","path":"/spec/terminationGracePeriodSeconds","value":5}]
      """),
    review(
      "Admission", of: "admission",
      """
      "allowed":false,"status":{"code":422,"reason":"Invalid","message":"no",\
      "details":{"retryAfterSeconds":1,"causes":[{"field":"spec","message":"bad"}]}}
      """),
    review(
      "Conversion", of: "apiextensions",
      """
      "result":{"status":"Success"},"convertedObjects":[{"apiVersion":"example.com/v1","kind":"Site",\
      "metadata":{"name":"a","uid":"2","labels":{"a":"b"},"finalizers":[]},"spec":{"port":1,"other":2}}]
      """),
  ].bytes
}
