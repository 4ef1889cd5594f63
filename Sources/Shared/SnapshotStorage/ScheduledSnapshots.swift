// Takes snapshots on a schedule.
