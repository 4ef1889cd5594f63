"""The steps of stock_machines.py. A step fails by raising an exception. Any subset of them works, in this order."""

from . import confinement, containerd, firewalls, huge_pages, neighbours, nfs, resources, starts
from .bench import Bench
from .lan import serve_lan
from .paths import check_paths
from .virtual_machine import VirtualMachine

# Steps with the whole cluster in the virtual machine.
STEPS_ALONE = {"up": starts.up, "doctor": starts.doctor, "clock": starts.clock}
STEPS = {
    "paths": check_paths, "limits": resources.limits, "scores": resources.scores, "reservations": resources.reservations,
    "weight": neighbours.weight, "needrestart": neighbours.needrestart,
    "terminals": resources.terminals, "nfs": nfs.volumes, "config": starts.config,
    "reboot": starts.reboot, "power-cut": starts.power_cut,
    "apparmor": confinement.apparmor, "userns": confinement.user_namespaces,
    "hugepages": huge_pages.limits,
    "docker": firewalls.docker, "ufw": firewalls.ufw, "firewalld": firewalls.firewalld,
    "containerd": containerd.systemd_driver,
} | STEPS_ALONE

__all__ = ["STEPS", "STEPS_ALONE", "Bench", "VirtualMachine", "serve_lan"]
