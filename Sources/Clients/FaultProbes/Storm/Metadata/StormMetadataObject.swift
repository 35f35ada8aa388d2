enum StormStep: Hashable, Sendable {
    /// The number is unique to the step.
    case make(UInt64)
    case unmake
}

/// A metadata object that can be created and removed, and a queue whose messages depend on it.
///
/// All methods except `perform` may be retried, and use nodes that have applied all confirmed changes.
protocol StormMetadataObject: Sendable {
    var name: String { get }

    func prepare(_ client: StormConnection) async throws
    func state(after step: StormStep) -> String
    func perform(_ step: StormStep, _ client: StormConnection) async throws
    func readState(_ client: StormConnection) async throws -> String
    /// Publishes confirmed messages after `make`. They must remain until the next step.
    ///
    /// - Returns: how many there are.
    func fill(_ client: StormConnection, after step: StormStep) async throws -> UInt64
    func count(_ client: StormConnection) async throws -> UInt64
    /// Removes the object and its queue. Succeeds if they do not exist.
    func remove(_ client: StormConnection) async throws
}
