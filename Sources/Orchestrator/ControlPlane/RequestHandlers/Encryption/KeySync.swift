/// The action that brings a machine's encryption configuration and the store's back in sync. It is chosen by a
/// three-way comparison of the file, the store's record, and the version at which the two last agreed.
enum KeySync: Equatable {
  case nothing
  /// The two agree, and the base doesn't say so yet.
  case setBase
  /// The file becomes the cluster's configuration.
  case publishFile
  /// The cluster's configuration replaces the file.
  case replaceFile

  init(file: EncryptionConfiguration?, base: KeyFolder.Version?, record: KeyRecord.Content?) {
    guard let file, let record else {
      self = record != nil ? .replaceFile : file != nil ? .publishFile : .nothing
      return
    }
    if file.hash == record.configuration.hash {
      self = base == record.version ? .nothing : .setBase
    } else if let base, base.hash == file.hash, base.generation < record.generation {
      self = .replaceFile
    } else if base?.hash == record.configuration.hash {
      self = .publishFile
    } else {
      // Both have changed, the store was restored, or the file was copied by hand under an earlier release. Keys are
      // added far more often than removed, so the side with more of them is the later one.
      let shared = record.configuration
      let isLater = !shared.readsAll(of: file) || base == nil && file.encryptsSecrets && !shared.encryptsSecrets
      self = file.readsAll(of: shared) && isLater ? .publishFile : .replaceFile
    }
  }
}
