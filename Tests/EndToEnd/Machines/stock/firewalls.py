"""Steps with another program's firewall. Docker starts while Martlet runs, the others before it. Each ends with its firewall off."""

import re

from .bench import BOX, DATA, Bench, expect
from .paths import LAN, ask, check_paths, get


def _down_takes_rules_back(bench: Bench) -> None:
    def own_rules() -> list[str]:
        return re.findall(r".*(?:martlet|0x0*20000).*", bench.vm.run("nft list ruleset; iptables -S; ip6tables -S"))

    expect("Martlet has rules", bool(own_rules()), True)
    bench.vm.run(f"martlet down --data-dir {DATA}")
    expect("rules left by martlet down", own_rules(), [])


def docker(bench: Bench) -> str:
    # Docker sets this policy only if it was Docker that enabled forwarding, and a running agent keeps that enabled.
    bench.vm.run("systemctl start docker; iptables -P FORWARD DROP")
    note = check_paths(bench)
    _down_takes_rules_back(bench)
    expect("Docker's policy", bench.vm.run("iptables -S FORWARD").splitlines()[0], "-P FORWARD DROP")
    bench.vm.run("systemctl stop docker.socket docker containerd; iptables -P FORWARD ACCEPT")
    return note


def _firewall(bench: Bench, program: str, enable: str, reload: str, disable: str) -> str:
    """`enable` opens SSH and the Ingress' port for clients. All other ports are opened by the commands that Martlet prints."""
    def reached_from() -> list[str]:
        """Returns the places that can reach a server on the machine that doesn't belong to Martlet."""
        command = get(f"{bench.vm.ADDRESS}:9999/hostname")
        return [place for place in (BOX, LAN, "client", "far") if ask(bench, place, [command]) == [bench.vm.NAME]]

    bench.vm.run("systemd-run --unit=bystander busybox httpd -f -p 9999 -h /etc")
    bench.vm.run(enable)
    printed = bench.start()
    commands = re.findall(rf"^ +((?:{program}|sed) .*)", printed, re.MULTILINE)
    expect(f"{program} commands are printed in\n{printed}\n", bool(commands), True)
    bench.vm.run("; ".join(commands))
    check_paths(bench, 600)
    bench.vm.run(reload)
    note = check_paths(bench)
    expect("a port that nobody opened is reached from", reached_from(), [BOX])
    _down_takes_rules_back(bench)
    bench.vm.run(f"{disable}; systemctl stop bystander")
    return note


def ufw(bench: Bench) -> str:
    return _firewall(bench, "ufw", "ufw allow 22,80/tcp; ufw --force enable", "ufw reload", "ufw disable")


def firewalld(bench: Bench) -> str:
    enable = "systemctl enable --now firewalld; firewall-cmd --permanent --add-service=http"
    return _firewall(bench, "firewall-cmd", enable, "firewall-cmd --reload", "systemctl disable --now firewalld")
