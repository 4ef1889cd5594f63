import Replica

extension PrometheusPage {
  mutating func add(_ memory: MemoryStatus) {
    gauge("martlet_memory_budget_bytes", "Memory that the member may use.", memory.budgetBytes)
    gauge("martlet_memory_resident_bytes", "Bytes of the state that can't leave memory.", memory.residentBytes)
    gauge("martlet_memory_resident_limit_bytes", "Resident bytes that raise NOSPACE.", memory.residentLimitBytes)
    gauge("martlet_values_external_bytes", "Bytes of the values that may leave memory.", memory.externalBytes)
    gauge("martlet_tombstones_spilled_bytes", "Bytes of the tombstones that are in files.", memory.spilledBytes)
    gauge("martlet_value_files_bytes", "Size of the value files.", memory.fileBytes)
    counter("martlet_value_file_reads_total", "Blocks read from value files.", UInt64(memory.fileReads))
  }
}
