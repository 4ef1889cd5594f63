import StoreCommands

await EntryPoint.run(MartletStore.self)
