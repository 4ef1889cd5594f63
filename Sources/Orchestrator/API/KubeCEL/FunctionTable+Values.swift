import CEL

extension FunctionTable {
  /// Kubernetes' libraries, except for the authorizer's, which needs an API server.
  public static let valueFunctions: [Function] = [
    standardFunctions, quantities, addresses, addressRanges, urls, formats, semanticVersions,
  ].flatMap { $0 }
}
