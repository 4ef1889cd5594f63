import KubeAPI
import Primitives

extension FieldSelector {
  /// Checks that `resource` can be selected by these fields.
  ///
  /// - Throws: what to answer with 400, as `field label not supported: spec.foo`.
  public func check(for resource: ResourceDefinition) throws(SelectorError) {
    for requirement in requirements where resource.selectableField(requirement.field) == nil {
      throw SelectorError(
        message: resource.selectableFields.isEmpty
          ? "\(quoted(requirement.field)) is not a known field selector: only \"metadata.name\", "
            + "\"metadata.namespace\""
          : "field label not supported: \(requirement.field)")
    }
  }

  /// Whether an object of `resource` has the fields; fields that can't be selected match nothing.
  public func matches(_ object: Value, of resource: ResourceDefinition) -> Bool {
    requirements.allSatisfy { requirement in
      guard let field = resource.selectableField(requirement.field) else { return false }
      return field.value(in: object).hasSameBytes(as: requirement.value) == requirement.isEqual
    }
  }
}

extension ResourceDefinition {
  private static let nameField = SelectableField("metadata.name")
  private static let namespaceField = SelectableField("metadata.namespace")

  public func selectableField(_ name: String) -> SelectableField? {
    switch name {
    case "metadata.name": ResourceDefinition.nameField
    case "metadata.namespace": ResourceDefinition.namespaceField
    default: selectableFields.first { $0.name == name && $0.feature.map(version.has) != false }
    }
  }
}
