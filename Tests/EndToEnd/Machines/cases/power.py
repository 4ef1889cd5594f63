"""Tests of the test machines' own power switch."""

from .case import Case, quick

FREEZE = """
cd /sys/fs/cgroup
if [ -d freezer ]; then cd freezer; file=freezer.state value=FROZEN; else file=cgroup.freeze value=1; fi
mkdir held
sleep 1000 &
echo $! >held/cgroup.procs
echo $value >held/$file
until [ "$(cat held/$file)" = $value ]; do sleep 0.1; done
echo frozen
wait
"""


class Power(Case):
    @quick
    def test_a_power_cut_ends_frozen_processes(self):
        machine = self.site.add("frozen")
        machine.start(["sh", "-ec", FREEZE], "freezer").wait_for_text("frozen")
        machine.lose_power()
        self.assertFalse(machine.is_on)
