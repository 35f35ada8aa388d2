/// The answer of `/api/warren/stop-obstacles`: the Raft groups that would have no quorum if the node stopped.
package struct StopReport: Codable, Sendable {
    package struct AffectedGroups: Codable, Sendable {
        package var metadata = false
        package var queue_count = 0
        package var queues: [String] = []

        package init() {}
    }

    /// The keys are the raw values of ``StopBlockingReason``.
    package var obstacles: [String: AffectedGroups] = [:]
    package var unreachable: [String] = []
    /// The other nodes that are drained. They count like unreachable ones.
    package var drained: [String] = []
    /// Whether every other running node is drained or has a waiting stop hook.
    package var others_stopping = false

    package init() {}
}
