"""A CustomResourceDefinition that changes at random, and random objects for it."""

import copy

import custom_cases

# Each version has its own name for one number. The conversion webhook renames it, and without the webhook it is pruned.
NUMBERS = {"v1": "size", "v2": "replicas", "v3": "count"}
TEXT, INTEGER = {"type": "string"}, {"type": "integer"}
# The forms that a field of `spec` can take, and the values that objects give it. Some values are invalid in some forms.
FIELDS = {
    "colour": ([TEXT, TEXT | {"default": "red"}, TEXT | {"default": "blue"}, TEXT | {"enum": ["red", "blue"]}, TEXT | {"maxLength": 4}],
               ["red", "blue", "green"]),
    "tags": ([{"type": "array", "items": TEXT}, {"type": "array", "items": TEXT, "default": ["new"]},
              {"type": "array", "items": TEXT, "maxItems": 1}], [["a"], ["a", "b"], ["c"]]),
    "limits": ([{"type": "object", "properties": {"cpu": INTEGER}},
                {"type": "object", "properties": {"cpu": INTEGER, "disk": INTEGER | {"default": 10}}},
                {"type": "object", "default": {}, "properties": {"cpu": INTEGER | {"default": 1}}},
                {"type": "object", "x-kubernetes-preserve-unknown-fields": True}], [{"cpu": 2}, {"cpu": 3, "disk": 5}, {"gpu": 1}]),
    "ports": ([{"type": "array", "items": {"type": "object", "properties": {"port": INTEGER} | more}}
               for more in ({}, {"protocol": TEXT}, {"protocol": TEXT | {"default": "TCP"}})],
              [[{"port": 80}], [{"port": 53, "protocol": "UDP"}, {"port": 443}]]),
}
NUMBER_FORMS = [INTEGER, INTEGER, INTEGER | {"default": 1}, INTEGER | {"maximum": 5},
                INTEGER | {"x-kubernetes-validations": [{"rule": "self != 7"}]}]


class Renamer(custom_cases.Converter):
    def convert(self, value, version):
        old, new = (NUMBERS[name.split("/")[1]] for name in (value["apiVersion"], version))
        if old in value.get("spec", {}):
            value["spec"][new] = value["spec"].pop(old)


def fields_of(version):
    return version["schema"]["openAPIV3Schema"]["properties"]["spec"]["properties"]


class Definition:
    """The spec of a definition. Each method in `CHANGES` changes it, or leaves it if the change doesn't apply."""

    def __init__(self, random, group, webhook):
        self.random, self.webhook = random, webhook
        self.spec = {"group": group, "scope": random.choice(["Namespaced", "Cluster"]), "names": {"kind": "Thing", "plural": "things"},
                     "versions": [], "conversion": {"strategy": "None"}}
        for _ in range(random.randint(1, 2)):
            self.add_version()
        self.spec["versions"][0]["storage"] = True
        if random.random() < 0.5:
            self.switch_conversion()

    @property
    def served(self):
        return [version["name"] for version in self.spec["versions"] if version["served"]]

    @property
    def storage(self):
        return next(version["name"] for version in self.spec["versions"] if version["storage"])

    def version(self, name=None):
        return self.random.choice([version for version in self.spec["versions"] if name in (None, version["name"])])

    def add_version(self):
        if not (free := sorted(set(NUMBERS) - {version["name"] for version in self.spec["versions"]})):
            return
        name = self.random.choice(free)
        fields = {field: self.random.choice(forms) for field, (forms, _) in FIELDS.items() if self.random.random() < 0.75}
        fields[NUMBERS[name]] = self.random.choice(NUMBER_FORMS)
        properties = {"spec": {"type": "object", "properties": fields}, "status": {"type": "object", "properties": {"phase": TEXT}}}
        self.spec["versions"].append(custom_cases.version(name, properties, storage=False, subresources={"status": {}}))

    def remove_version(self):
        version = self.version()
        if not version["storage"] and self.served != [version["name"]]:
            self.spec["versions"].remove(version)

    def switch_storage(self):
        chosen = self.version()
        for version in self.spec["versions"]:
            version["storage"] = version is chosen

    def switch_conversion(self):
        webhook = {"strategy": "Webhook", "webhook": {"clientConfig": self.webhook, "conversionReviewVersions": ["v1"]}}
        self.spec["conversion"] = webhook if self.spec["conversion"]["strategy"] == "None" else {"strategy": "None"}

    def switch_served(self):
        version = self.version()
        if self.served != [version["name"]]:
            version["served"] = not version["served"]

    def switch_deprecation(self):
        version = self.version()
        if not version.pop("deprecated", False):
            version["deprecated"] = True

    def switch_selectable(self):
        version = self.version()
        if not version.pop("selectableFields", None) and "colour" in fields_of(version):
            version["selectableFields"] = [{"jsonPath": ".spec.colour"}]

    def change_field(self):
        version = self.version()
        forms = {field: forms for field, (forms, _) in FIELDS.items()} | {NUMBERS[version["name"]]: NUMBER_FORMS}
        field = self.random.choice(sorted(forms))
        fields_of(version)[field] = self.random.choice(forms[field])

    def remove_field(self):
        """The server refuses this change if the field is selectable."""
        fields_of(self.version()).pop(self.random.choice(sorted(FIELDS)), None)

    CHANGES = (add_version, add_version, remove_version, remove_version, switch_storage, switch_storage, switch_storage,
               switch_conversion, switch_served, switch_deprecation, switch_selectable, change_field, change_field, change_field,
               remove_field, remove_field)

    def change(self):
        """Makes one or more changes, and returns the spec as it was."""
        old = copy.deepcopy(self.spec)
        while self.spec == old or self.random.random() < 0.4 or self.is_refused_by_kubernetes_alone():
            self.random.choice(self.CHANGES)(self)
        return old

    def is_refused_by_kubernetes_alone(self):
        """kube-apiserver refuses versions that have the same selectable fields, but different schemas."""
        versions = self.spec["versions"]
        return all("selectableFields" in version for version in versions) and any(
            version["schema"] != versions[0]["schema"] for version in versions)

    def content(self, name, only_known=False):
        """A random `spec` for an object in a version. Unless `only_known`, it may have fields that the schema lacks."""
        values = {field: values for field, (_, values) in FIELDS.items()} | {NUMBERS[name]: [2, 3, 7, 9]}
        known = fields_of(self.version(name))
        return {field: self.random.choice(choices) for field, choices in values.items()
                if self.random.random() < 0.5 and (field in known or not only_known)}
