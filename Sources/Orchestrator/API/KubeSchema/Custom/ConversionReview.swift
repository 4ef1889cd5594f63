import KubeAPI

/// Who converts the objects of a custom kind between its versions: `spec.conversion.webhook` of its definition.
public struct ConversionWebhook: Sendable {
  /// Where it is, as the definition says it.
  public let client: Value
  /// The version of ConversionReview in which it is asked; nil where it understands none that there is here.
  let reviewVersion: String?
  /// What the store's version of the objects looks like.
  let storage: StructuralSchema

  /// The versions of ConversionReview, which differ in how strictly answers are read.
  package static let reviewVersions = ["v1", "v1beta1"]

  /// Nil for a definition whose versions differ in nothing but their name.
  init?(_ definition: CustomResourceDefinitionView, storage: StructuralSchema?) {
    let conversion = definition.object["spec"]["conversion"]
    guard conversion["strategy"] == "Webhook" else { return nil }
    client = conversion["webhook"]["clientConfig"]
    reviewVersion = conversion["webhook"]["conversionReviewVersions"].strings.first {
      Self.reviewVersions.contains($0)
    }
    self.storage = storage ?? StructuralSchema(.null)
  }
}

/// Objects of a custom kind that are to be in another version: the question to the kind's webhook, and what counts as
/// an answer.
///
/// A webhook may change everything but what makes an object the one that it is. Of its metadata the labels and the
/// annotations count; the others stay as they were, whatever it says. What the version's schema doesn't know is
/// dropped. Source: Kubernetes, "Versions in CustomResourceDefinitions", webhook request and response.
public struct ConversionReview: Sendable {
  /// Why there are no converted objects, in the words that the client reads.
  public struct Failure: Error, Sendable, Equatable {
    public let message: String
  }

  private static let kind = "ConversionReview"

  let uid: String
  /// At least one.
  let objects: [Value]
  let version: GroupVersion
  let reviewVersion: String
  let schema: StructuralSchema

  /// - Parameters:
  ///   - resource: the kind in the version that is wanted; nil for the one in which the store has it.
  /// - Throws: where the webhook understands no question.
  public init(
    _ objects: [Value], to resource: ResourceDefinition?, of stored: StorageForm, uid: String
  ) throws(Failure) {
    guard let webhook = stored.webhook, let reviewVersion = webhook.reviewVersion else {
      throw Failure(message: "no supported conversion review versions")
    }
    self.objects = objects
    self.uid = uid
    self.reviewVersion = reviewVersion
    version = (resource?.kind ?? stored.kind).groupVersion
    schema = resource?.structure ?? webhook.storage
  }

  private var groupVersionKind: GroupVersionKind {
    GroupVersionKind(group: "apiextensions.k8s.io", version: reviewVersion, kind: Self.kind)
  }

  /// What the webhook is sent.
  public var question: Value {
    [
      "kind": Value(Self.kind), "apiVersion": Value(groupVersionKind.apiVersion),
      "request": [
        "uid": Value(uid), "desiredAPIVersion": Value(version.apiVersion),
        "objects": .array(objects),
      ],
    ]
  }

  /// What the client is told where the webhook gave no answer, or one that doesn't count.
  public func failure(_ reason: String) -> Failure { told("failed: \(reason)") }

  private func told(_ what: String) -> Failure {
    let kind = objects.first.flatMap { GroupVersionKind(of: $0) }?.description ?? ""
    return Failure(message: "conversion webhook for \(kind) \(what)")
  }

  // MARK: The answer

  /// Reads the answer.
  ///
  /// - Returns: the objects in the version that was wanted, in their order.
  public func objects(in answer: Value) throws(Failure) -> [Value] {
    let response = answer["response"]
    // Only newer webhooks are held to saying what they answer, and to whom.
    if reviewVersion == "v1" {
      guard GroupVersionKind(of: answer) == groupVersionKind else {
        let (version, kind) = (answer["apiVersion"].string ?? "", answer["kind"].string ?? "")
        throw failure(
          "expected webhook response of \(groupVersionKind), got \(version), Kind=\(kind)")
      }
      let given = response["uid"].string ?? ""
      guard response.isNull || given == uid else {
        throw failure("expected response.uid=\(quoted(uid)), got \(quoted(given))")
      }
    }
    if response.isNull { throw failure("no response provided") }
    let status = response["result"]["status"].string ?? ""
    guard status == "Success" else {
      let message = response["result"]["message"].string ?? ""
      throw failure(
        message.isEmpty ? "response.result.status was '\(status)', not 'Success'" : message)
    }
    let converted = response["convertedObjects"].elements
    guard converted.count == objects.count else {
      throw told("returned \(converted.count) objects, expected \(objects.count)")
    }
    var result: [Value] = []
    result.reserveCapacity(converted.count)
    for (index, (object, original)) in zip(converted, objects).enumerated() {
      do throws(Fault) {
        result.append(try checked(object, from: original))
      } catch {
        throw told("returned " + error.text(at: objects.count > 1 ? index : nil))
      }
    }
    return result
  }

  /// What is wrong with an object that a webhook made.
  private enum Fault: Error {
    case version(String)
    case identity(String)
    case metadata(String)

    /// - Parameter index: the object's place; nil where it is the only one.
    func text(at index: Int?) -> String {
      switch (self, index) {
      case (.version(let why), nil): "invalid object at index 0: \(why)"
      case (.identity(let why), nil): "invalid object: \(why)"
      case (.metadata(let why), nil): "invalid metadata: \(why)"
      case (.version(let why), let index?), (.identity(let why), let index?):
        "invalid converted object at index \(index): \(why)"
      case (.metadata(let why), let index?): "invalid metadata in object at index \(index): \(why)"
      }
    }
  }

  private func checked(_ object: Value, from original: Value) throws(Fault) -> Value {
    let given = object["apiVersion"].string ?? ""
    if given != version.apiVersion {
      throw .version("invalid groupVersion (expected \(version), received \(given))")
    }
    let (kind, wanted) = (object["kind"].string ?? "", original["kind"].string ?? "")
    if kind != wanted { throw .version("invalid kind (expected \(wanted), received \(kind))") }
    for (field, noun) in [("name", "name"), ("namespace", "namespace"), ("uid", "UID")] {
      let old = original["metadata"][field].string ?? ""
      let new = object["metadata"][field].string ?? ""
      if old != new { throw .identity("must have the same \(noun): \(old) != \(new)") }
    }
    // In the order in which the server writes objects itself.
    var result: Value = [
      "kind": object["kind"], "apiVersion": object["apiVersion"],
      "metadata": try metadata(object["metadata"], from: original["metadata"]),
    ]
    for member in object.members where !result.has(member.key) { result[member.key] = member.value }
    return (try? schema.decode(result).value) ?? result
  }

  private func metadata(_ given: Value, from original: Value) throws(Fault) -> Value {
    var metadata = original
    for field in ["labels", "annotations"] {
      let texts = given[field]
      if texts.isNull {
        metadata.remove(field)
        continue
      }
      guard case .object = texts else {
        throw .metadata(
          "invalid metadata.\(field) of type \(Self.typeName(texts)) in converted object")
      }
      for text in texts.members where text.value.string == nil {
        throw .metadata(
          "metadata.\(field)[\(text.key)] must be a string, but is \(Self.typeName(text.value)) in converted object"
        )
      }
      if texts != original[field] {
        let errors =
          field == "labels"
          ? MetadataValidation.validateLabels(texts, FieldPath("metadata.labels"))
          : MetadataValidation.validateAnnotations(texts, FieldPath("metadata.annotation"))
        if !errors.isEmpty { throw .metadata(FieldError.aggregate(errors)) }
      }
      metadata[field] = texts
    }
    return metadata
  }

  /// What a value is, as Kubernetes' server says it.
  private static func typeName(_ value: Value) -> String {
    switch value {
    case .null: "<nil>"
    case .bool: "bool"
    case .integer: "int64"
    case .double: "float64"
    case .string: "string"
    case .array: "[]interface {}"
    case .object: "map[string]interface {}"
    }
  }
}
