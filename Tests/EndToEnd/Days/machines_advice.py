"""The advice that the operator recognizes in the output of `martlet up`, and how each piece is followed."""

import dataclasses
import re
import shlex
from collections.abc import Callable
from typing import TYPE_CHECKING

from frame import Violation
from machines_host import DayHost, Role, Standing

if TYPE_CHECKING:
    from machines_operator import Operator


@dataclasses.dataclass(frozen=True)
class Advice:
    name: str
    # The first group is the printed command.
    pattern: str
    # The arguments are the machine that printed the advice, the command's words, and the whole message.
    follow: Callable[["Operator", DayHost, list[str], str], None]
    # Whether a `martlet up` that still waits may give it too.
    while_waiting: bool = False


def rejoin(day: "Operator", host: DayHost, command: list[str], message: str) -> None:
    if host is day.spare:
        # The operator wants no fourth server, least of all under a name that another has.
        return day.dismiss_spare()
    others = [server for server in day.servers if server is not host and server.standing is Standing.MEMBER]
    address = max(others, key=lambda server: (server.is_ready, server.is_on), default=host).address
    day.rejoin(host, [word.replace("ADDRESS", address) for word in command])


def settle_copy(day: "Operator", host: DayHost, command: list[str], message: str) -> None:
    """The message has one way for an original, and one for a copy. The operator knows which the machine is."""
    if host.standing is Standing.MEMBER and day.spare and day.spare.standing is Standing.COPY and day.spare.is_running:
        day.dismiss_spare()
        if mark := re.search(r"delete (/\S+)\. ", message):
            host.machine.run(["rm", mark[1]])
        else:
            day.must(host, *printed(r"(martlet reinstate[^'\n]*)", message)[1:])
        return day.start(host)
    if "--purge" in command and host.standing is not Standing.COPY:
        raise Violation("advice keeps data", f"{host} is no copy, and is advised to erase its volumes: {message}")
    if host.standing is Standing.COPY and day.chance(0.5):
        day.count("mistake: leave on a copy")
        host.type("leave")
    leave(day, host, command, message)


def leave(day: "Operator", host: DayHost, command: list[str], message: str) -> None:
    day.leave(host, command)
    if host is day.spare:
        day.dismiss_spare()
    else:
        day.join(host)


def remove(day: "Operator", host: DayHost, command: list[str], message: str) -> None:
    day.remove(host, host.name if command[2].isupper() else command[2])
    day.join(host)


def delete_node(day: "Operator", host: DayHost, command: list[str], message: str) -> None:
    day.delete("Node", command[3])
    day.join(host)


def move_files(day: "Operator", host: DayHost, command: list[str], message: str) -> None:
    day.down(host)
    day.move_files_and_join(host)


def join(day: "Operator", host: DayHost, command: list[str], message: str) -> None:
    day.join(host)


def give_up_founding(day: "Operator", host: DayHost, command: list[str], message: str) -> None:
    if host.standing is not Standing.SEPARATE or host.role is not Role.SERVER or host is day.spare:
        raise Violation("advice is known", f"{host} founds no cluster, yet says: {message}")
    day.replace_empty_cluster(host)


# Of several commands in one message, the operator takes the first.
TABLE = [
    Advice("rejoin", r"(martlet rejoin(?!' there)[^'\n]*)", rejoin, while_waiting=True),
    Advice("leave locally", r"(martlet leave --local[^'\n]*)", settle_copy),
    Advice("purge", r"'(martlet down --purge[^']*)'", settle_copy),
    Advice("leave", r"'(martlet leave(?! --local)[^']*)'", leave),
    Advice("remove", r"'(martlet remove [^']+)'", remove),
    Advice("delete the node", r"'(kubectl delete node [^']+)'", delete_node),
    Advice("new join command", r"'(martlet token create[^']*)'", join),
    Advice("move the files", r"(move store, pki and machine.json out)", move_files, while_waiting=True),
    # These refusals name no command, but the manual explains them.
    Advice("the join command is outdated", r"(cannot join the cluster: \S+ doesn)'t answer", join),
    Advice("the virtual IP is taken", r"(another host has the virtual IP)", give_up_founding),
]


def printed(pattern: str, message: str) -> list[str]:
    """Returns the words of a command that the message must have."""
    if not (match := re.search(pattern, message)):
        raise Violation("advice is known", f"no command like {pattern} is in: {message}")
    return shlex.split(match[1])


def follow(day: "Operator", host: DayHost, message: str, is_waiting: bool) -> bool:
    """Follows the message's first piece of advice. Returns false if it has none."""
    matches = [
        (match.start(), advice) for advice in TABLE
        if (advice.while_waiting or not is_waiting) and (match := re.search(advice.pattern, message))
    ]
    if not matches:
        return False
    _, advice = min(matches, key=lambda match: match[0])
    day.note(f"  {host} advises '{advice.name}': {message.strip()[-400:]}")
    day.count(f"advice: {advice.name}")
    advice.follow(day, host, printed(advice.pattern, message), message)
    return True
