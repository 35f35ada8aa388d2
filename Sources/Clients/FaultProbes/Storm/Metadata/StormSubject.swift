/// What is asked of a node, again and again.
enum StormStep: Hashable, Sendable {
    /// The number is another one each time.
    case make(UInt64)
    case unmake
}

/// A piece of metadata that can be made and unmade, and a queue whose messages depend on it.
///
/// But for `perform`, everything may be done twice, and is asked of nodes that know all that was confirmed before.
protocol StormSubject: Sendable {
    /// What it is, and what it is called.
    var name: String { get }

    /// Makes what has to be there before the first step.
    func prepare(_ client: StormConnection) async throws
    /// What `readState` shows behind a step.
    func state(after step: StormStep) -> String
    /// Asks the node for a step, once.
    func perform(_ step: StormStep, _ client: StormConnection) async throws
    /// How the node has it.
    func readState(_ client: StormConnection) async throws -> String
    /// Has messages confirmed behind `make` that nothing may take away before the next step.
    ///
    /// - Returns: how many there are.
    func fill(_ client: StormConnection, after step: StormStep) async throws -> UInt64
    func count(_ client: StormConnection) async throws -> UInt64
    /// Removes it with its queue. What is not there is as good as removed.
    func remove(_ client: StormConnection) async throws
}
