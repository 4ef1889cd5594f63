"""Steps with somebody else's firewall, which comes while Martlet runs."""

import re

from .bench import DATA, Bench, eventually, expect
from .paths import LAN, ask, check_paths, get
from .starts import reboot


def _down_takes_rules_back(bench: Bench) -> None:
    def own_rules() -> list[str]:
        return re.findall(r".*(?:martlet|0x0*20000).*", bench.vm.run("nft list ruleset; iptables -S; ip6tables -S"))

    expect("Martlet has rules", bool(own_rules()), True)
    bench.vm.run(f"martlet down --data-dir {DATA}")
    expect("rules left by martlet down", own_rules(), [])


def docker(bench: Bench) -> str:
    # Docker drops forwarded packets only if it was Docker that enabled forwarding.
    bench.vm.run("sysctl net.ipv4.ip_forward=0; systemctl start docker")
    note = check_paths(bench)
    bench.vm.run("systemctl restart docker")
    check_paths(bench)
    _down_takes_rules_back(bench)
    bench.start()
    check_paths(bench, 600)
    expect("Docker's policy", bench.vm.run("iptables -S FORWARD").splitlines()[0], "-P FORWARD DROP")
    bench.vm.run("systemctl stop docker.socket docker containerd; iptables -P FORWARD ACCEPT")
    return note


def _firewall(bench: Bench, program: str, enable: str, reload: str, disable: str) -> str:
    def reached_from() -> list[str]:
        """Of a server on the machine that is none of Martlet's business."""
        command = get(f"{bench.vm.ADDRESS}:9999/hostname")
        return [place for place in (LAN, "client", "far") if ask(bench, place, [command]) == [bench.vm.NAME]]

    bench.vm.run("systemd-run busybox httpd -f -p 9999 -h /etc")
    eventually("the machine's own server answers", lambda: len(reached_from()) == 3)
    bench.vm.run(enable)
    printed = bench.start()
    commands = re.findall(rf"^ *({program} .*)", printed, re.MULTILINE)
    expect(f"{program} commands are printed in\n{printed}\n", bool(commands), True)
    bench.vm.run("; ".join(commands))
    check_paths(bench)
    bench.vm.run(reload)
    check_paths(bench)
    expect("a port that nobody opened is reached from", reached_from(), [])
    note = reboot(bench)
    _down_takes_rules_back(bench)
    bench.vm.run(disable)
    bench.start()
    check_paths(bench, 600)
    return note


def ufw(bench: Bench) -> str:
    return _firewall(bench, "ufw", "ufw allow 22/tcp; ufw --force enable", "ufw reload", "ufw disable")


def firewalld(bench: Bench) -> str:
    enable, disable = (f"systemctl {verb} --now firewalld" for verb in ("enable", "disable"))
    return _firewall(bench, "firewall-cmd", f"{enable}; firewall-cmd --list-all", "firewall-cmd --reload", disable)
