// swift-format-ignore-file

extension SchemaCatalog {
  /// The protobuf messages of the schemas in CustomResourceDefinitions. The rest of the program treats these schemas as
  /// arbitrary JSON.
  ///
  /// A type whose name begins with `Choice` is a union, and its JSON is the value of one of its fields: an object, a
  /// list or a flag.
  static let definitionSchemas = SchemaCatalog(tables: [#"""
:Schema
id=s;Z;N1
$schema=s;Z;N2
$ref=s;N3
description=s;Z;N4
type=s;Z;N5
format=s;Z;N6
title=s;Z;N7
default=*;N8
maximum=d;N9
exclusiveMaximum=b;Z;N10
minimum=d;N11
exclusiveMinimum=b;Z;N12
maxLength=l;N13
minLength=l;N14
pattern=s;Z;N15
maxItems=l;N16
minItems=l;N17
uniqueItems=b;Z;N18
multipleOf=d;N19
enum=[*;N20
maxProperties=l;N21
minProperties=l;N22
required=[s;N23
items=@ChoiceOfSchemas;N24
allOf=[@Schema;N25
oneOf=[@Schema;N26
anyOf=[@Schema;N27
not=@Schema;N28
properties={@Schema;N29
additionalProperties=@ChoiceOfFlag;N30
patternProperties={@Schema;N31
dependencies={@ChoiceOfNames;N32
additionalItems=@ChoiceOfFlag;N33
definitions={@Schema;N34
externalDocs=@Documentation;N35
example=*;N36
nullable=b;Z;N37
x-kubernetes-preserve-unknown-fields=b;N38
x-kubernetes-embedded-resource=b;Z;N39
x-kubernetes-int-or-string=b;Z;N40
x-kubernetes-list-map-keys=[s;N41
x-kubernetes-list-type=s;N42
x-kubernetes-map-type=s;N43
x-kubernetes-validations=[@Rule;N44
:ChoiceOfSchemas
object=@Schema;N1
list=[@Schema;N2
:ChoiceOfFlag
flag=b;N1
object=@Schema;N2
:ChoiceOfNames
object=@Schema;N1
list=[s;N2
:Documentation
description=s;Z;N1
url=s;Z;N2
:Rule
rule=s;N1
message=s;Z;N2
messageExpression=s;Z;N3
reason=s;N4
fieldPath=s;Z;N5
optionalOldSelf=b;N6
"""#])
}

extension TypeSchema {
  var isChoice: Bool { name.utf8.starts(with: "Choice".utf8) }
}

// Two fields are messages in protobuf, though their types in the table say otherwise.
extension FieldSchema {
  /// It is the first type of `SchemaCatalog.definitionSchemas`.
  var holdsSchema: Bool { name == "openAPIV3Schema" }
  /// The `window` field of metrics.k8s.io is encoded as nanoseconds in a message of its own.
  var holdsDuration: Bool { name == "window" }
}
