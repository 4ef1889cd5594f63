"""Damages each file of a stopped member in every way, and checks that no acknowledged write is lost silently.

Each block in turn gets a flipped bit, zeros and a read error, and each file is truncated, emptied, deleted and rolled back.
The outcome must be a start with all data, a repair, or a refusal that names the file or its folder. With three members, the
third has missed the last writes, and the only other copy of them returns last.

Of a small store, every written block is damaged. A second sweep, of a store with two segments, takes every Nth block, and those
at the end of each file's data.
"""

import argparse
import base64
import os
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program
from testkit.polling import Failure, wait_until
from testkit.processes import free_port, kill_process, start_process, stop_processes
from testkit.store import call_gateway, member_flags

BLOCK = 4096
FAST = ["--heartbeat-interval=20", "--election-timeout=200", "--snapshot-count=60"]


def encoded(data):
    return base64.b64encode(data).decode()


class SweptMember:
    """A member whose data directory can be saved and put back."""

    def __init__(self, program, folder, name):
        self.program, self.name, self.data, self.log = program, name, folder / name, folder / f"{name}.log"
        self.client, self.peer = f"127.0.0.1:{free_port()}", f"http://127.0.0.1:{free_port()}"
        self.cluster, self.process = "", None

    def start(self, **environment):
        flags = member_flags(self.name, self.data, f"http://{self.client}", self.peer, self.cluster)
        self.process = start_process([self.program, "store", *flags, *FAST], self.log, env=os.environ | environment)

    def put(self, key, value):
        call_gateway(self.client, "kv/put", {"key": encoded(key.encode()), "value": encoded(value)}, 10)

    def keys(self, seconds=0.3):
        """The number of keys by a linearizable read; None if the member doesn't serve."""
        try:
            return int(call_gateway(self.client, "kv/range", {"key": "aw==", "range_end": "bA==", "count_only": True}, seconds).get("count", 0))
        except OSError:
            return None

    def wait_for_keys(self):
        return wait_until(lambda: f"{self.name} serves: {self.log.read_text()}", lambda: (count := self.keys()) is not None and [count], 30, interval=0.02)[0]

    def copy(self, suffix):
        return self.data.with_name(f"{self.name}.{suffix}")

    def save(self, suffix):
        shutil.copytree(self.data, self.copy(suffix))

    def put_back(self):
        shutil.rmtree(self.data)
        shutil.copytree(self.copy("saved"), self.data)


def fill(members, large_values):
    """Leaves the members stopped and saved, with two snapshots. Five large values need a second segment. Returns the number of keys."""
    for member in members:
        member.cluster = ",".join(f"{other.name}={other.peer}" for other in members)
        member.start()
    victim = members[0]
    victim.wait_for_keys()
    for number in range(large_values):
        victim.put(f"k-large-{number}", os.urandom(1 << 20))
    for number in range(140):
        victim.put(f"k-early-{number}", b"value")
    stop_processes(*(member.process for member in members), seconds=20)
    victim.save("older")
    for member in members[:2]:
        member.start()
    victim.wait_for_keys()
    for number in range(50):
        victim.put(f"k-late-{number}", os.urandom(100))
    stop_processes(*(member.process for member in members[:2]), seconds=20)
    for member in members:
        member.save("saved")
    return 190 + large_values


def harms(victim, stride, is_small) -> Iterator[tuple[Path, str, int]]:
    """Yields the file, the harm and the offset of each case."""
    saved = victim.copy("saved")
    for file in sorted(path for path in saved.rglob("*") if path.is_file() and path.stat().st_size > 0):
        content, name = file.read_bytes(), file.relative_to(saved)
        used, last = max(len(content.rstrip(b"\0")) - 1, 0), (len(content) - 1) // BLOCK
        tail = range(max(used // BLOCK - 2, 0), min(used // BLOCK + 1, last) + 1)
        written = range(used // BLOCK + 1 if is_small else 0)
        for block in sorted({*range(0, last + 1, stride), *tail, *written}):
            # The last bytes in use are a trailer or a checksum, so the bit lies a little before them.
            offset = max(block * BLOCK, used - 24) if block == used // BLOCK else block * BLOCK + 40
            yield from ((name, harm, min(offset, len(content) - 1)) for harm in ("bit", "zeros", "read error"))
        yield from ((name, "truncation", size) for size in (0, used // 2))
        yield name, "deletion", 0
        if (victim.copy("older") / name).exists():
            yield name, "rollback", 0


def inflict(victim, name, harm, offset, library):
    """Returns the environment that the member needs for this harm."""
    path, block = victim.data / name, offset // BLOCK * BLOCK
    content = bytearray(path.read_bytes())
    match harm:
        case "read error":
            # The link keeps the inode's number from being reused.
            link = victim.copy("link")
            link.unlink(missing_ok=True)
            link.hardlink_to(path)
            return {"LD_PRELOAD": str(library), "BAD_SECTOR": f"{block} {path.stat().st_ino}"}
        case "deletion":
            path.unlink()
            return {}
        case "bit":
            content[offset] ^= 4
        case "zeros":
            content[block:block + BLOCK] = bytes(len(content[block:block + BLOCK]))
        case "truncation":
            del content[offset:]
        case "rollback":
            content[:] = (victim.copy("older") / name).read_bytes()
    path.write_bytes(content)
    return {}


def may_refuse(victim, name, harm, offset):
    """A lone member needs no single file but its segments, and no block of those that it hasn't written."""
    block = (victim.copy("saved") / name).read_bytes()[offset // BLOCK * BLOCK:][:BLOCK]
    return name.suffix == ".wal" and (any(block) or harm not in ("bit", "zeros", "read error"))


def judge(members, environment, name, written, is_refusal_allowed):
    """Starts the damaged member, and returns the outcome."""
    victim, others = members[0], members[1:]
    victim.start(**environment)
    for behind in others[1:]:
        behind.start()

    def first_sign():
        if victim.process.poll() is not None:
            return "refusal"
        if "asking its peers" in victim.log.read_text():
            return "repair"
        return victim.keys() is not None and "start"

    outcome = wait_until(lambda: f"a sign of {victim.name}: {victim.log.read_text()}", first_sign, 30, interval=0.02)
    if outcome == "refusal":
        if not is_refusal_allowed or victim.process.returncode != 1 or str((victim.data / name).parent) not in victim.log.read_text():
            raise Failure(f"a refusal without a cause, or without need: {victim.log.read_text()}")
        return outcome
    for holder in others[:1]:
        holder.start()
    for member in members:
        if (count := member.wait_for_keys()) != written:
            raise Failure(f"{member.name} has {count} of {written} keys")
    return outcome


def sweep(program, count, stride, is_small):
    """Returns whether all cases pass."""
    outcomes = Counter()
    with tempfile.TemporaryDirectory(prefix="martlet-sweep-") as folder:
        library = Path(folder, "bad_sector.so")
        clang = Path(shutil.which("swift")).resolve().with_name("clang")
        subprocess.run([clang, "-shared", "-fPIC", "-o", library, Path(__file__).with_name("bad_sector.c")], check=True)
        members = [SweptMember(program, Path(folder), f"m{number}") for number in range(count)]

        def kill_all():
            for member in members:
                if member.process:
                    kill_process(member.process)

        try:
            written = fill(members, 0 if is_small else 5)
            for name, harm, offset in harms(members[0], stride, is_small):
                for member in members:
                    member.put_back()
                environment = inflict(members[0], name, harm, offset, library)
                try:
                    outcomes[judge(members, environment, name, written, count == 1 and may_refuse(members[0], name, harm, offset))] += 1
                except Failure as failure:
                    outcomes["failure"] += 1
                    print(f"FAILED: {harm} in {name} at {offset}: {failure}", flush=True)
                kill_all()
        finally:
            kill_all()
    print(f"{count} member(s), {'small' if is_small else 'large'}: " + ", ".join(f"{outcome} {times}" for outcome, times in sorted(outcomes.items())))
    return bool(outcomes) and "failure" not in outcomes


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, default=default_program(), help=DEFAULT_PROGRAM_HELP)
    parser.add_argument("--members", type=int, nargs="+", choices=(1, 3), default=[1, 3], help="the sizes of the clusters")
    parser.add_argument("--stride", type=int, default=128, help="damage every Nth block of large values and unwritten space; 1 for all")
    options = parser.parse_args()
    results = [sweep(options.program, size, options.stride, is_small) for is_small in (True, False) for size in options.members]
    sys.exit(0 if all(results) else 1)
