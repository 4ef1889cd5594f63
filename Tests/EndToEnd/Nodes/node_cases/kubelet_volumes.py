"""What kubelet's own volume types show to a container, and what they refuse."""

from api import manifest
from harness import wait_until
from node_case import NodeCase, container, quick


def reading(script, volume, *, path="/v", user=None, **mount):
    security = {"securityContext": {"runAsUser": user}} if user else {}
    return container(script, volumeMounts=[{"name": volume, "mountPath": path, **mount}], **security)


def pod_field(path, name):
    return {"path": path, "fieldRef": {"fieldPath": name}}


VOLUMES = {
    "map": {"configMap": {"name": "map"}},
    "items": {"configMap": {"name": "map", "defaultMode": 0o400, "optional": True, "items": [
        {"key": "a", "path": "x/y/a"}, {"key": "a", "path": "b", "mode": 0o751}, {"key": "no", "path": "no"}]}},
    "absent": {"secret": {"secretName": "no", "optional": True}},
    "secret": {"secret": {"secretName": "secret", "defaultMode": 0o400}},
    "fields": {"downwardAPI": {"items": [pod_field("labels", "metadata.labels"), pod_field("notes", "metadata.annotations")]}},
    "projected": {"projected": {"sources": [
        {"configMap": {"name": "map"}}, {"secret": {"name": "secret"}}, {"serviceAccountToken": {"path": "token"}}]}},
    "empty": {"emptyDir": {}},
    "memory": {"emptyDir": {"medium": "Memory"}},
}
MODES = "stat -Lc %a"
WITHOUT_GROUP = {
    "names are links through ..data": (reading("readlink /v/a; ls /v; readlink /v/..data | cut -c 1-2", "map"), "..data/a a binary .."),
    "binaryData is decoded": (reading("od -An -tx1 /v/binary", "map"), "00 ff"),
    "the default modes": (reading(f"{MODES} /v /v/..data /v/a", "map"), "777 755 644", "755 755 644"),
    "items choose keys, paths and modes": (reading(f"ls /v; {MODES} /v/x/y /v/x/y/a /v/b", "items"), "b x 755 400 751"),
    "content is read-only whatever the mount says": (reading("touch /v/new 2>/dev/null || echo refused", "map", readOnly=False), "refused"),
    "a subPath of content is read-only too": (reading("(echo >/v) 2>/dev/null || cat /v", "map", subPath="a"), "1"),
    "a missing optional object gives an empty folder": (reading("ls /v | wc -l", "absent"), "0"),
    "a Secret lies in memory": (reading(f"stat -fc %T /v; {MODES} /v /v/a", "secret"), "tmpfs 1777 400", "tmpfs 1755 400"),
    "labels are sorted and quoted": (reading("cat /v/labels", "fields"), 'a="1" b=""'),
    "annotations are quoted as in Go": (reading("grep ^note /v/notes", "fields"), r'note="é\"\\\n\x1b\a\x7f\u00a0</>"'),
    "the later of two projected sources wins": (reading(f"cat /v/a; echo; {MODES} /v/token", "projected"), "2 644"),
    "an emptyDir is writable by anyone": (reading(f"{MODES} /v; touch /v/file", "empty", user=1000), "777"),
    "an emptyDir in memory": (reading(f"stat -fc %T /v; {MODES} /v", "memory"), "tmpfs 1777"),
    "a new subPath gets the volume's mode": (reading(f"{MODES} /v", "empty", subPath="new/folder"), "777"),
    "a relative mountPath begins at the root": (reading("cat /here/a", "map", path="here"), "1"),
    "a mount replaces the hosts file": (reading("cat /etc/hosts", "map", path="/etc/hosts", subPath="a"), "1"),
    "memory allows setuid programs and devices": (reading("awk '$2 == \"/v\" { print ($4 ~ /nosuid|nodev/) }' /proc/mounts", "memory"), "0"),
    "a program in an emptyDir can be run": (reading("cp /bin/busybox /v/echo; /v/echo ran", "memory"), "ran"),
}
OWNERS = "stat -Lc %a:%g"
WITH_GROUP = {
    "content becomes readable by the group": (reading(f"{OWNERS} /v /v/x/y /v/x/y/a /v/b", "items"), "2777:7 2755:7 440:7 751:7", "755:0 755:0 440:7 751:7"),
    "so does a Secret": (reading(f"{OWNERS} /v /v/a; cat /v/a", "secret", user=1000), "3777:7 440:7 2", "1755:0 440:7 2"),
    "a token is for the group alone": (reading(f"{OWNERS} /v/token", "projected"), "640:7"),
    "new files inherit the group": (reading(f"touch /v/file; {OWNERS} /v /v/file", "empty", user=1000), "2777:7 644:7"),
    "also in memory": (reading(f"touch /v/file; {OWNERS} /v /v/file", "memory", user=1000), "3777:7 644:7"),
    "and in a new subPath": (reading(f"{OWNERS} /v", "empty", subPath="new/folder"), "2777:7"),
}


class KubeletVolumes(NodeCase):
    def setUp(self):
        super().setUp()
        self.api.apply(manifest("ConfigMap", "map", self.namespace, data={"a": "1"}, binaryData={"binary": "AP8="}),
                       manifest("Secret", "secret", self.namespace, stringData={"a": "2"}))

    def check_volumes(self, rules, **spec):
        metadata = {"labels": {"b": "", "a": "1"}, "annotations": {"note": 'é"\\\n\x1b\a\x7f\xa0</>'}}
        self.check_outputs(rules, metadata, volumes=[{"name": name, **source} for name, source in VOLUMES.items()], **spec)

    @quick("embedded")
    def test_files_and_modes(self):
        self.check_volumes(WITHOUT_GROUP)

    def test_files_and_modes_with_a_group(self):
        self.check_volumes(WITH_GROUP, securityContext={"fsGroup": 7})

    def test_a_volume_that_cannot_be_had_names_the_cause(self):
        folder = f"/run/{self.namespace}"
        self.node().sh(f"mkdir {folder}; touch {folder}/file")
        refusals = {
            'configmap "no" not found': {"configMap": {"name": "no"}},
            'secret "no" not found': {"projected": {"sources": [{"secret": {"name": "no"}}]}},
            "references non-existent config key: no": {"configMap": {"name": "map", "items": [{"key": "no", "path": "a"}]}},
            "references non-existent secret key: no": {"secret": {"secretName": "secret", "items": [{"key": "no", "path": "a"}]}},
            f"{folder}/no is not a directory": {"hostPath": {"path": f"{folder}/no", "type": "Directory"}},
            f"{folder}/file is not a directory": {"hostPath": {"path": f"{folder}/file", "type": "DirectoryOrCreate"}},
            f"{folder} is not a file": {"hostPath": {"path": folder, "type": "FileOrCreate"}},
            f"{folder}/file is not a socket file": {"hostPath": {"path": f"{folder}/file", "type": "Socket"}},
            "/dev/null is not a block device": {"hostPath": {"path": "/dev/null", "type": "BlockDevice"}},
            f"{folder}/parent/file": {"hostPath": {"path": f"{folder}/parent/file", "type": "FileOrCreate"}},
        }
        for number, source in enumerate(refusals.values()):
            self.create_pod(f"p{number}", self.node(), reading("true", "data"), volumes=[{"name": "data", **source}])
        for number, words in enumerate(refusals):
            with self.subTest(words):
                self.wait_for_event(f"p{number}", "FailedMount", 'failed for volume "data"', words)

    def test_host_paths_are_created_and_keep_their_group(self):
        folder = f"/run/{self.namespace}"
        self.node().sh(f"mkdir {folder} {folder}/real; ln -s real {folder}/link")
        kinds = {"a/b": "DirectoryOrCreate", "file": "FileOrCreate", "untyped": "", "link": "Directory"}
        volumes = [{"name": f"v{number}", "hostPath": {"path": f"{folder}/{path}", "type": kind}} for number, (path, kind) in enumerate(kinds.items())]
        mounts = [{"name": volume["name"], "mountPath": "/" + volume["name"]} for volume in volumes]
        printed = self.run_pod("app", self.node(), container("stat -c %A:%g /v?", volumeMounts=mounts), volumes=volumes, securityContext={"fsGroup": 7})
        self.assertEqual(printed.split(), ["drwxr-xr-x:0", "-rw-r--r--:0", "drwxr-xr-x:0", "drwxr-xr-x:0"])

    def test_a_sub_path_does_not_follow_a_link_out_of_its_volume(self):
        linker = reading("ln -s /etc /v/out", "data") | {"name": "link"}
        self.create_pod("app", self.node(), reading("true", "data", subPath="out"), initContainers=[linker], volumes=[{"name": "data", "emptyDir": {}}])
        self.wait_for_pod("app", lambda pod: pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] == "CreateContainerConfigError")

    def test_a_sub_path_that_cannot_be_had_is_a_configuration_error(self):
        folder = f"/run/{self.namespace}"
        self.node().sh(f"mkdir {folder}; mount -t tmpfs -o ro tmpfs {folder}")
        self.addCleanup(self.node().sh, f"umount -l {folder}")
        linker = reading("ln -s .. /v/part", "data") | {"name": "link"}
        specs = {"memory": {"initContainers": [linker], "volumes": [{"name": "data", **VOLUMES["memory"]}]},
                 "read-only": {"volumes": [{"name": "data", "hostPath": {"path": folder}}]}}
        for name, spec in specs.items():
            self.create_pod(name, self.node(), reading("true", "data", subPath="part"), **spec)
        for name in specs:
            self.wait_for_pod(name, lambda pod: pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] == "CreateContainerConfigError")

    def test_updates_reach_folders_but_neither_sub_paths_nor_variables(self):
        mounts = [{"name": name, "mountPath": "/" + name} for name in ("map", "absent", "secret", "fields")]
        mounts.append({"name": "map", "mountPath": "/file", "subPath": "a"})
        self.create_pod("app", self.node(), container(volumeMounts=mounts, envFrom=[{"configMapRef": {"name": "map"}}]),
                        volumes=[{"name": name, **VOLUMES[name]} for name in ("map", "absent", "secret", "fields")])
        self.wait_for_pod("app")
        self.api.remove("Secret", "secret", self.namespace)
        self.api.apply(manifest("Secret", "no", self.namespace, stringData={"late": "here"}))
        self.api.patch("ConfigMap", "map", {"data": {"a": "changed"}, "binaryData": None}, self.namespace)
        self.api.patch("Pod", "app", {"metadata": {"labels": {"new": "label"}}}, self.namespace)
        script = "ls /map; for file in /map/a /absent/late /fields/labels /secret/a /file; do cat $file; echo; done; echo $a"
        expected = ["a", "changed", "here", 'new="label"', "2", "1", "1"]
        wait_until("the folders are updated", lambda: self.exec("app", script, check=False).split() == expected, 180)
        self.api.remove("Secret", "no", self.namespace)
        self.api.patch("Pod", "app", {"metadata": {"labels": {"new": "again"}}}, self.namespace)
        wait_until("the optional Secret's files are gone", lambda: not self.exec("app", "ls /absent"), 180)

    def test_an_empty_dir_in_memory_is_as_large_as_the_nodes_allocatable_memory(self):
        sized = reading("df -k /v | awk 'END { print $2 }'", "memory")
        size = self.run_pod("app", self.node(), sized, volumes=[{"name": "memory", **VOLUMES["memory"]}])
        # The kernel rounds the size up to whole pages.
        self.assertAlmostEqual(int(size), int(self.node().get()["status"]["allocatable"]["memory"].removesuffix("Ki")), delta=64)

    def test_an_empty_dir_outlives_its_container_and_is_as_large_as_the_pods_memory(self):
        script = "[ -e /v/file ] || { touch /v/file; exit 1; }; df -k /v | awk 'END { print $2 }'"
        sized = reading(script, "memory") | {"resources": {"limits": {"memory": "48Mi"}}}
        self.create_pod("app", self.node(), sized, restartPolicy="OnFailure", volumes=[{"name": "memory", **VOLUMES["memory"]}])
        pod = self.wait_for_pod("app", lambda pod: pod["status"]["phase"] == "Succeeded")
        self.assertEqual((pod["status"]["containerStatuses"][0]["restartCount"], self.log("app")), (1, f"{48 << 10}\n"))
