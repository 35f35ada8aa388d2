/// What is asked of a node, again and again.
enum StormStep: Hashable, Sendable {
    /// The number is another one each time.
    case make(UInt64)
    case unmake
}

/// A piece of metadata that can be made and unmade, and a queue whose messages depend on it.
///
/// But for `take`, everything may be done twice, and is asked of nodes that know all that was confirmed before.
protocol StormSubject: Sendable {
    /// What it is, and what it is called.
    var name: String { get }

    /// Makes what has to be there before the first step.
    func prepare(_ visit: StormVisit) async throws
    /// What `look` shows behind a step.
    func state(after step: StormStep) -> String
    /// Asks the node for a step, once.
    func take(_ step: StormStep, _ visit: StormVisit) async throws
    /// How the node has it.
    func look(_ visit: StormVisit) async throws -> String
    /// Has messages confirmed behind `make` that nothing may take away before the next step.
    ///
    /// - Returns: how many there are.
    func fill(_ visit: StormVisit, after step: StormStep) async throws -> UInt64
    /// How many messages there are.
    func count(_ visit: StormVisit) async throws -> UInt64
    /// Removes it with its queue. What is not there is as good as removed.
    func remove(_ visit: StormVisit) async throws
}
