import CommonKinds
import KubeSchema

extension ResourceDefinition {
  // MARK: networking.k8s.io/v1

  private static let networkingGroup = "networking.k8s.io"

  /// Ingresses and policies are stored for the controllers that act on them; without one they have no effect, as in
  /// Kubernetes.
  static let networking: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind(networkingGroup, "IngressClass"), plural: "ingressclasses", isNamespaced: false,
      schema: schema("networking.v1.IngressClass"), printer: .ingressClass,
      strategy: IngressClassStrategy()),
    ResourceDefinition(
      kind: kind(networkingGroup, "Ingress"), plural: "ingresses", shortNames: ["ing"],
      isNamespaced: true, storagePrefix: "ingress",
      subresources: [status(kind(networkingGroup, "Ingress"))],
      schema: schema("networking.v1.Ingress"), printer: .ingress, strategy: IngressStrategy()),
    ResourceDefinition(
      kind: kind(networkingGroup, "IPAddress"), plural: "ipaddresses", shortNames: ["ip"], isNamespaced: false,
      schema: schema("networking.v1.IPAddress"), printer: .ipAddress, strategy: IPAddressStrategy()),
    ResourceDefinition(
      kind: kind(networkingGroup, "NetworkPolicy"), plural: "networkpolicies",
      shortNames: ["netpol"], isNamespaced: true, schema: schema("networking.v1.NetworkPolicy"),
      printer: .networkPolicy, strategy: NetworkPolicyStrategy()),
    ResourceDefinition(
      kind: kind(networkingGroup, "ServiceCIDR"), plural: "servicecidrs", isNamespaced: false,
      subresources: [status(kind(networkingGroup, "ServiceCIDR"))],
      schema: schema("networking.v1.ServiceCIDR"), printer: .serviceCIDR, strategy: ServiceCIDRStrategy()),
  ]

  // MARK: rbac.authorization.k8s.io/v1

  static let access: [ResourceDefinition] = [
    role("ClusterRoleBinding", "clusterrolebindings", .roleBinding, RoleBindingStrategy()),
    role("ClusterRole", "clusterroles", .standard, RoleStrategy()),
    role("RoleBinding", "rolebindings", .roleBinding, RoleBindingStrategy(), isNamespaced: true),
    role("Role", "roles", .standard, RoleStrategy(), isNamespaced: true),
  ]

  private static func role(
    _ name: String, _ plural: String, _ printer: TablePrinter, _ strategy: any ResourceStrategy,
    isNamespaced: Bool = false
  ) -> ResourceDefinition {
    ResourceDefinition(
      kind: kind(RoleBindingStrategy.group, name), plural: plural, isNamespaced: isNamespaced,
      schema: schema("rbac.v1.\(name)"), printer: printer, strategy: strategy)
  }

  // MARK: storage.k8s.io/v1

  static let storageClasses: [ResourceDefinition] = [
    ResourceDefinition(
      kind: kind("storage.k8s.io", "StorageClass"), plural: "storageclasses", shortNames: ["sc"],
      isNamespaced: false, schema: schema("storage.v1.StorageClass"), printer: .storageClass,
      strategy: CommonStrategy.storageClass)
  ]
  // MARK: admissionregistration.k8s.io/v1

  /// The group of what says who is asked before objects are written.
  public static let webhookGroup = "admissionregistration.k8s.io"

  static let webhooks = [
    webhookConfiguration("MutatingWebhookConfiguration", "mutatingwebhookconfigurations"),
    ResourceDefinition(
      kind: kind(webhookGroup, "ValidatingAdmissionPolicy"), plural: "validatingadmissionpolicies",
      categories: ["api-extensions"], isNamespaced: false,
      subresources: [status(kind(webhookGroup, "ValidatingAdmissionPolicy"))],
      schema: schema("admissionregistration.v1.ValidatingAdmissionPolicy"),
      printer: .admissionPolicy, strategy: ValidatingAdmissionPolicyStrategy()),
    ResourceDefinition(
      kind: kind(webhookGroup, "ValidatingAdmissionPolicyBinding"),
      plural: "validatingadmissionpolicybindings", categories: ["api-extensions"],
      isNamespaced: false,
      schema: schema("admissionregistration.v1.ValidatingAdmissionPolicyBinding"),
      printer: .admissionPolicyBinding, strategy: ValidatingAdmissionPolicyBindingStrategy()),
    webhookConfiguration("ValidatingWebhookConfiguration", "validatingwebhookconfigurations"),
  ]

  private static func webhookConfiguration(_ name: String, _ plural: String) -> ResourceDefinition {
    ResourceDefinition(
      kind: kind(webhookGroup, name), plural: plural, categories: ["api-extensions"], isNamespaced: false,
      schema: schema("admissionregistration.v1.\(name)"), printer: .webhookConfiguration,
      strategy: WebhookConfigurationStrategy())
  }
}
