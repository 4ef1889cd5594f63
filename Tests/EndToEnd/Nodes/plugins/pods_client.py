"""Prints what the node's pods API says about the pod whose UID is the argument, until that pod is deleted."""

import sys

import grpc

uid = sys.argv[1].encode()
channel = grpc.insecure_channel("unix:///var/lib/kubelet/pods-api/pods-api.sock")
print("listed", uid in channel.unary_unary("/v1alpha1.Pods/ListPods")(b""))
print("running", b"Running" in channel.unary_unary("/v1alpha1.Pods/GetPod")(bytes([10, len(uid)]) + uid))
for event in channel.unary_stream("/v1alpha1.Pods/WatchPods")(b""):
    kind = ("", "added", "modified", "deleted", "synced")[event[1]]
    if uid in event or kind == "synced":
        print(kind)
    if uid in event and kind == "deleted":
        break
