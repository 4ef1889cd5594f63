"""Copies running members while they write, begin segments, take snapshots and fill value files, and starts each copy.

A copy must serve every write that was acknowledged before the copying began. The copies of a cluster's members are started
together, one beside the other originals, and one alone with --force-new-cluster. Last, an older segment is put into a
member's own directory, which is a loss and must not pass for a copy.
"""

import argparse
import contextlib
import os
import random
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from damage_sweep import SweptMember
from testkit.paths import DEFAULT_PROGRAM_HELP, default_program
from testkit.polling import Failure, wait_until
from testkit.processes import kill_process

FLAGS = ["--snapshot-count=1000", f"--memory-budget-bytes={128 << 20}"]
TOOLS = {"cp": 'cp -r "$0" "$1"', "rsync": 'rsync -a "$0/" "$1"', "tar": 'mkdir "$1"; tar --sort=name -C "$0" -c . | tar -C "$1" -x'}


def copy_shuffled(source, target):
    """Reads the files in a random order, with a pause within each."""
    files = [path for path in source.rglob("*") if path.is_file()]
    for path in random.sample(files, len(files)):
        copy = target / path.relative_to(source)
        copy.parent.mkdir(parents=True, exist_ok=True)
        with contextlib.suppress(FileNotFoundError), path.open("rb", buffering=0) as file:
            first = file.read(random.randrange(path.stat().st_size // 4096 + 1) * 4096)
            time.sleep(random.random() / 10)
            copy.write_bytes(first + file.read())


def take_copies(members, rounds):
    """Returns the name of each copy, and the number of keys before it."""
    written, done, copies = [], threading.Event(), {}

    def write():
        while not done.wait(0.002):
            members[0].put(f"k{len(written)}", os.urandom(random.choice((100, 1000, 50_000))))
            written.append(True)

    writer = threading.Thread(target=write)
    writer.start()
    try:
        for number, tool in enumerate([*filter(shutil.which, TOOLS), "shuffled"] * rounds):
            copies[name := f"{tool}-{number}"] = len(written)
            # A follower may apply an entry before its own log has it.
            wait_until("further writes", lambda: len(written) > copies[name] + 50, 30, interval=0.02)
            for member in members:
                if tool in TOOLS:
                    # The tools complain of files that change or vanish.
                    subprocess.run(["sh", "-c", TOOLS[tool], member.data, member.copy(name)], capture_output=True, check=False)
                else:
                    copy_shuffled(member.data, member.copy(name))
    finally:
        done.set()
        writer.join()
    return copies


def serve(members, sources, least, *flags):
    """Starts the first members from these copies. Returns whether the first one had to mend its files."""
    for member, source in zip(members, sources):
        member.put_back(source)
    started = members[:len(sources)]
    for member in reversed(started):
        member.start(*FLAGS, *flags)
        if sources[-1] == "saved" and member is started[1]:
            member.wait_for_keys()
    counts = {member.wait_for_keys() for member in started}
    if len(counts) > 1 or min(counts) < least:
        raise Failure(f"{sources} have {counts} keys, of {least} before the copying")
    members[0].put("after", b"the copy")
    for member in started:
        kill_process(member.process)
    return (members[0].data / "damaged-0").exists()


def refuse_rollback(members):
    victim = members[0]
    for member in members:
        member.start(*FLAGS, "--snapshot-count=1000000")
    victim.wait_for_keys()
    older = {path: path.read_bytes() for path in victim.data.glob("wal/*.wal")}
    for number in range(50):
        victim.put(f"lost-{number}", b"value")
    for member in members:
        kill_process(member.process)
    for path, content in older.items():
        path.write_bytes(content)
    if len(members) > 1:
        # A container runtime may do this at every start.
        subprocess.run(["chmod", "-R", "g+r", victim.data], check=True)
    victim.start(*FLAGS, "--auto-repair=false")
    if victim.process.wait(30) != 1 or "an older copy" not in victim.log.read_text():
        raise Failure(f"a loss is not refused: {victim.log.read_text()}")


def sweep(program, count, rounds):
    with tempfile.TemporaryDirectory(prefix="martlet-copies-") as folder:
        members = [SweptMember(program, Path(folder), f"m{number}") for number in range(count)]
        try:
            for member in members:
                member.cluster = ",".join(f"{other.name}={other.peer}" for other in members)
                member.start(*FLAGS)
            members[0].wait_for_keys()
            copies = take_copies(members, rounds)
            total, uneven = members[0].wait_for_keys(), 0
            for member in members:
                kill_process(member.process)
                member.save("saved")
            for name, before in copies.items():
                uneven += serve(members, [name] * count, before)
                if count > 1:
                    serve(members, [name], before, "--force-new-cluster")
                    serve(members, [name] + ["saved"] * (count - 1), total)
            refuse_rollback(members)
        finally:
            for member in members:
                if member.process:
                    kill_process(member.process)
    print(f"{count} member(s), {total} keys: {len(copies)} copies start, of which {uneven} were uneven", flush=True)
    if not uneven:
        raise Failure("no copy was uneven, so the sweep has shown nothing")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--program", type=Path, default=default_program(), help=DEFAULT_PROGRAM_HELP)
    parser.add_argument("--members", type=int, nargs="+", choices=(1, 3, 5), default=[1, 3], help="the sizes of the clusters")
    parser.add_argument("--rounds", type=int, default=6, help="the copies with each tool, divided by the number of members")
    options = parser.parse_args()
    for size in options.members:
        sweep(options.program, size, max(options.rounds // size, 1))
