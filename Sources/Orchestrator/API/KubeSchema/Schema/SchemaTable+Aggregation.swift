// swift-format-ignore-file

extension SchemaCatalog {
  /// The types of apiregistration.k8s.io; their schema comes with kube-aggregator, not with the built-in API.
  static let aggregationTable: StaticString = #"""
:apiregistration.v1.APIService;Gapiregistration.k8s.io/v1/APIService
apiVersion=s
kind=s
metadata=@meta.v1.ObjectMeta;N1
spec=@apiregistration.v1.APIServiceSpec;N2
status=@apiregistration.v1.APIServiceStatus;N3
:apiregistration.v1.APIServiceCondition
lastTransitionTime=t;N3
message=s;Z;N5
reason=s;Z;N4
status=s!;N2
type=s!;N1
:apiregistration.v1.APIServiceList;Gapiregistration.k8s.io/v1/APIServiceList
apiVersion=s
items=[@apiregistration.v1.APIService!;N2
kind=s
metadata=@meta.v1.ListMeta;N1
:apiregistration.v1.APIServiceSpec
caBundle=y;Z;N5
group=s;Z;N2
groupPriorityMinimum=i!;N7
insecureSkipTLSVerify=b;Z;N4
service=@apiregistration.v1.ServiceReference;N1
version=s;Z;N3
versionPriority=i!;N8
:apiregistration.v1.APIServiceStatus
conditions=[@apiregistration.v1.APIServiceCondition;Lmap;Ktype;Mtype;Pmerge;N1
:apiregistration.v1.ServiceReference
name=s;Z;N2
namespace=s;Z;N1
port=i;N3
"""#
}
