import KubeAPI

extension ServiceView {
  public var needsAddress: Bool { ServiceStrategy.needsAddress(object["spec"]) }

  public var needsNodePorts: Bool { ServiceStrategy.needsNodePorts(object["spec"]) }

  public var needsHealthPort: Bool { ServiceStrategy.needsHealthPort(object["spec"]) }
}
