// Schedules in the format of cron.
