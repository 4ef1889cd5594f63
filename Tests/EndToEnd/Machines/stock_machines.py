"""Installs the package on stock Debian machines under QEMU's software emulation, and tests it there. Needs root.

Prints a row for each step, and exits with 1 if one fails. Docs/Internals/Testing/StockMachines.md explains the steps.
"""

import argparse
import hashlib
import signal
import subprocess
import sys
import time
import traceback
from pathlib import Path

import harness
from company_day import existing_file
from images import REPOSITORY
from stock import STEPS, STEPS_ALONE, Bench, VirtualMachine, serve_lan

SUITES = {"12": "bookworm", "13": "trixie"}


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="Scripts/find-bugs/stock-machines", description=__doc__)
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"default: {' '.join(STEPS)}")
    parser.add_argument("--deb", type=existing_file, metavar="FILE", help="default: the one of Scripts/package")
    parser.add_argument("--debian", choices=SUITES, action="append", help="default: both")
    parser.add_argument("--pod-network", choices=["auto", "routes", "vxlan"], default="auto")
    parser.add_argument(
        "--folder", type=Path, default=REPOSITORY / ".cache/stock-machines", help="for disks, logs and results"
    )
    parser.add_argument("--resume", action="store_true", help="skip the steps that this package has passed")
    parser.add_argument("--hold", action="store_true", help="after a failure, keep the machines until Ctrl-C")
    arguments = parser.parse_args()
    if unknown := set(arguments.steps) - set(STEPS):
        parser.error(f"there is no step {', '.join(unknown)}; choose from {', '.join(STEPS)}")
    arguments.deb = arguments.deb or max(REPOSITORY.glob(".build/package/martlet_*.deb"), default=None)
    if not arguments.deb:
        parser.error("there is no package to test: run Scripts/package, or give --deb")
    return arguments


def run(arguments: argparse.Namespace, site: harness.Site, folder: Path) -> bool:
    package = hashlib.sha256(arguments.deb.read_bytes()).hexdigest()[:12]
    passed = folder / "passed" / f"{package}-{arguments.pod_network}"
    passed.mkdir(parents=True, exist_ok=True)
    chosen = [name for name in STEPS if name in (arguments.steps or STEPS)]
    bench = Bench(site, VirtualMachine(folder), arguments.deb, arguments.pod_network)
    for name in chosen:
        label = f"{folder.name:9} {name:13}"
        if arguments.resume and (passed / name).exists():
            print(f"{label} passed earlier")
            continue
        (passed / name).unlink(missing_ok=True)
        began = time.monotonic()
        try:
            bench.prepare(alone=name in STEPS_ALONE)
            note = STEPS[name](bench)
        except Exception as error:
            failure = error if isinstance(error, AssertionError) else traceback.format_exc()
            print(f"{label} FAILED {time.monotonic() - began:4.0f} s  {failure}")
            print(f"Logs: {bench.save_logs(name)}")
            if arguments.hold:
                print(f"Log in: ssh -S {bench.vm.control_socket} box")
                signal.pause()
            # The next step gets fresh machines.
            bench.close()
            continue
        (passed / name).touch()
        print(f"{label} passed {time.monotonic() - began:4.0f} s  {note or ''}")
    bench.close()
    return all((passed / name).exists() for name in chosen)


def main() -> None:
    arguments = parse_arguments()
    folders = [arguments.folder.resolve() / SUITES[number] for number in sorted(set(arguments.debian or SUITES))]
    # Only make-vm needs the caller's network, so it runs before the script enters its namespaces.
    for folder in folders:
        if not (folder / "base.img").exists():
            subprocess.run([REPOSITORY / "Scripts/prepare/make-vm", folder, folder.name], check=True)
    harness.go_outside()
    with harness.Site(prefix=VirtualMachine.ADDRESS.rpartition(".")[0]) as site:
        serve_lan(site, arguments.deb)
        results = [run(arguments, site, folder) for folder in folders]
    sys.exit(0 if all(results) else 1)


if __name__ == "__main__":
    main()
