"""Damages each file of a stopped member in every way, and checks that no acknowledged write is lost silently.

Each block in turn gets a flipped bit, zeros and a read error, and each file is truncated, emptied, deleted and rolled back.
The member must start with all data and without a peer's help, unless the harm hits an entry behind its newest snapshot. A lone member
must then refuse and name the file or its folder, and its advice must keep every write before the harm. One of three members must be
repaired, although the third has missed the last writes, and the only other copy of them returns last.

Of a small store, every written block is damaged. A second sweep, of a store with two segments, takes every Nth block, and those
at the end of each file's data.
"""

import argparse
import base64
import os
import re
import shutil
import struct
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

    def start(self, *extra, **environment):
        flags = member_flags(self.name, self.data, f"http://{self.client}", self.peer, self.cluster)
        self.process = start_process([self.program, "store", *flags, *FAST, *extra], self.log, env=os.environ | environment)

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

    def put_back(self, suffix="saved"):
        shutil.rmtree(self.data)
        shutil.copytree(self.copy(suffix), self.data)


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


def varint(data, place):
    """Returns the number, and the place behind it."""
    end = next(at for at in range(place, len(data)) if data[at] < 128) + 1
    return sum((byte & 127) << 7 * step for step, byte in enumerate(data[place:end])), end


def batches(folder) -> Iterator[tuple[Path, slice, int, bool]]:
    """Yields each batch's file, its bytes, its last index (0 without entries), and whether it records the vote. See WAL.md."""
    for path in sorted(folder.glob("wal/*.wal")):
        data, offset = path.read_bytes(), 128
        while data[offset + 14:offset + 15] == b"\xb5" and data[offset + 4:offset + 8] != b"END\n":
            length, flags = struct.unpack_from("<I3xB", data, offset + 8)
            if flags & ~6:
                raise Failure(f"the batch at {offset} of {path} is compressed or has a base")
            place = offset + 16
            if flags & 2:
                place = varint(data, varint(data, place)[1] + (8 if flags & 4 else 0))[1]
            count, place = varint(data, place)
            yield path.relative_to(folder), slice(offset, offset + length), count and varint(data, place)[0] + count - 1, bool(flags & 2)
            offset += (length + 7) // 8 * 8


def cost(victim, name, harm, offset, is_alone):
    """The number of keys from the first harmed batch that the member needs; None if it needs none of the harmed bytes."""
    saved, path = victim.copy("saved"), victim.data / name
    snapshot = max(int(file.name[:16], 16) for file in saved.glob("snap/*.snapshot"))
    sound = {file.relative_to(saved): file.read_bytes() for file in saved.glob("wal/*.wal")}
    left = bytearray(path.read_bytes() if path.exists() else b"")
    if harm == "read error":
        left[offset // BLOCK * BLOCK:offset // BLOCK * BLOCK + BLOCK] = bytes(BLOCK)
    log = list(batches(saved))
    last_vote = max(number for number, batch in enumerate(log) if batch[3])
    last_covered = max(number for number, batch in enumerate(log) if 0 < batch[2] <= snapshot)
    for number, (file, part, index, _) in enumerate(log):
        # A member with peers can't know that a lost batch held no vote, or replaced no entries.
        is_needed = index > snapshot if is_alone else number >= min(last_vote, last_covered + 1)
        if is_needed and file == name and left[part] != sound[name][part]:
            return sum(len(re.findall(rb"k-(?:early|late|large)-", sound[later[0]][later[1]])) for later in log[number:])
    return None


def follow_advice(victim, environment):
    advice = victim.log.read_text().splitlines()[-1]
    if mark := re.search(r"delete (\S+) and start", advice):
        Path(mark[1]).unlink()
    elif not (command := re.search(r"run `(.*?)`", advice)):
        raise Failure(f"no way to go on: {advice}")
    elif subprocess.run(["sh", "-c", command[1]], env=os.environ | environment, stdout=subprocess.DEVNULL, check=False).returncode:
        raise Failure(f"the advised command fails: {advice}")
    victim.start(**environment)


def judge(members, environment, name, written, lost):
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
    if outcome != "start" and lost is None:
        raise Failure(f"a {outcome}, although the member has all its data: {victim.log.read_text()}")
    if outcome == "refusal":
        if others or victim.process.returncode != 1 or str((victim.data / name).parent) not in victim.log.read_text():
            raise Failure(f"a refusal without a cause, or without need: {victim.log.read_text()}")
        follow_advice(victim, environment)
        written -= lost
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
                    outcomes[judge(members, environment, name, written, cost(members[0], name, harm, offset, count == 1))] += 1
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
    parser.add_argument("--stores", nargs="+", choices=("small", "large"), default=["small", "large"], help="the stores to sweep")
    options = parser.parse_args()
    results = [sweep(options.program, size, options.stride, store == "small") for store in options.stores for size in options.members]
    sys.exit(0 if all(results) else 1)
