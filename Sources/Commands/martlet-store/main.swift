import StoreCommands

EntryPoint.nameProcess("martlet-store")
await EntryPoint.run(MartletStore.self)
