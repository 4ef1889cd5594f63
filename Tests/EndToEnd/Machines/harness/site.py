"""A network with machines on it."""

import itertools

from .machine import Machine, Network, add_address, ip
from .outside import scratch

_site_numbers = itertools.count(1)
_machine_numbers = itertools.count(1)


class Site:
    """Machines behind one bridge. The script reaches them all; those of two sites don't reach each other."""

    def __init__(self, families: tuple[int, ...] = (4,), prefix: str | None = None) -> None:
        """`families` is (4,), (6,) or (4, 6). `prefix` has the first three numbers of the IPv4 addresses."""
        scratch()
        number = next(_site_numbers)
        self.network = Network(f"site{number}", prefix or f"192.168.{number}", families)
        self.machines: list[Machine] = []
        self._hosts = itertools.count(11)
        bridge = self.network.bridge
        ip(
            # Without an address of its own, a bridge takes that of a port, and changes it when the port goes.
            f"link add {bridge} address 02:00:00:01:00:{number:02x} type bridge",
            *(add_address(address, bridge) for address in self.network.addresses(1)),
            f"link set {bridge} up",
        )

    def new_address(self) -> str:
        return self.network.addresses(next(self._hosts))[0]

    def add(self, name: str, default_route: bool = True, address: str | None = None) -> Machine:
        """A fresh machine that is on. `name` is its host name; several may have the same."""
        machine = Machine(name, next(_machine_numbers), self.network, address or self.new_address(), default_route)
        self.machines.append(machine)
        machine.power_on()
        return machine

    def close(self) -> None:
        for machine in self.machines:
            machine.lose_power()
        ip(f"link delete {self.network.bridge}")

    def __enter__(self) -> "Site":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
