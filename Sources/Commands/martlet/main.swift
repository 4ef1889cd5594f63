import ClusterCommands

await runMartlet()
