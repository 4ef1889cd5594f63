/// A bucket of S3-compatible storage.
public struct Bucket: Sendable {}
