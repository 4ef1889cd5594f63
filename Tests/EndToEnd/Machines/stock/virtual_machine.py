"""The machine of Scripts/prepare/make-vm, on one emulated CPU."""

import datetime
import subprocess
from pathlib import Path

from harness import CommandFailed, Failure, cgroups, scratch, wait_until


class VirtualMachine:
    # These settings match those of make-vm.
    NAME = "box"
    ADDRESS = "198.51.100.50"
    # The virtual machine's port on the site's bridge.
    TAP = "tap0"

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        # All commands share one connection: a login takes seconds.
        self.control_socket = scratch() / "ssh.socket"
        self._qemu: subprocess.Popen[bytes] | None = None
        # In this cgroup, QEMU competes for the processors as the run's test machines do.
        self._cgroup = f"{scratch().name}/{folder.name}"
        cgroups.create(self._cgroup)

    def erase(self) -> None:
        """Discards all writes to the disk."""
        subprocess.run("qemu-img create -q -f qcow2 -F raw -b base.img disk.qcow2".split(), cwd=self.folder, check=True)
        (self.folder / "commands.log").write_text("")

    def power_on(self, days_behind: int = 0) -> None:
        clock = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=days_behind)
        options = f"""-machine q35 -accel tcg,tb-size=512 -cpu Westmere -m 2304 -nodefaults -display none -no-reboot
            -kernel vmlinuz -initrd initrd -rtc base={clock:%Y-%m-%dT%H:%M:%S} -serial file:console.log
            -drive file=disk.qcow2,if=virtio -drive file=swap.img,format=raw,if=virtio -device virtio-rng-pci
            -netdev tap,id=lan,ifname={self.TAP},script=no,downscript=no -device virtio-net-pci,netdev=lan,romfile="""
        kernel = "root=/dev/vda ro quiet console=ttyS0 mitigations=off tsc=reliable systemd.default_device_timeout_sec=900"
        qemu = self._qemu = subprocess.Popen(["qemu-system-x86_64", *options.split(), "-append", kernel], cwd=self.folder)
        for hierarchy in cgroups.hierarchies():
            (hierarchy.base / self._cgroup / "cgroup.procs").write_text(str(qemu.pid))
        wait_until("the machine has booted", lambda: qemu.poll() is not None or self.run("echo up"), 900, (CommandFailed,))
        if qemu.poll() is not None:
            raise Failure(f"QEMU ended with {qemu.poll()}: see {self.folder}/console.log")

    def lose_power(self) -> None:
        """Cuts the power. Data that the guest's kernel hasn't written to the disk is lost."""
        if self._qemu:
            self._qemu.kill()
            self._qemu.wait()
        subprocess.run(["ssh", "-S", self.control_socket, "-O", "exit", self.NAME], capture_output=True)
        self.control_socket.unlink(missing_ok=True)

    def reboot(self) -> None:
        self.run("systemctl reboot --no-block", check=False)
        wait_until("the machine has shut down", lambda: self._qemu and self._qemu.poll() is not None, 600)
        self.lose_power()
        self.power_on()

    def run(self, script: str, check: bool = True, seconds: float = 900) -> str:
        """Runs a shell script as root, and returns its output and errors."""
        options = """StrictHostKeyChecking=no UserKnownHostsFile=/dev/null LogLevel=ERROR BatchMode=yes IdentitiesOnly=yes
            ConnectTimeout=120 ControlMaster=auto ControlPersist=yes ServerAliveInterval=20 ServerAliveCountMax=15"""
        ssh = ["ssh", "-nF", "none", "-i", self.folder / "key", "-S", self.control_socket]
        ssh += [f"-o{option}" for option in options.split()] + [f"root@{self.ADDRESS}", f"set -e; exec 2>&1; {script}"]
        path = self.folder / "commands.log"
        with path.open("ab", buffering=0) as log:
            log.write(f"{datetime.datetime.now():%X} $ {script}\n".encode())
            start = log.tell()
            status = subprocess.run(["timeout", str(seconds), *ssh], stdout=log, stderr=log).returncode
        output = path.read_bytes()[start:].decode(errors="replace").strip()
        if check and status != 0:
            raise CommandFailed(f"`{script[:100]}` on {self.NAME} ended with {status}\n{output[-3000:]}")
        return output
