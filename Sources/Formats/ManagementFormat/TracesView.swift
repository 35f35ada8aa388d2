/// The answer of `/api/warren/traces`.
package struct TracesView: Codable, Sendable {
    package struct Trace: Codable, Sendable {
        package var name: String
        /// The message's steps in time order.
        package var steps: [TraceStepView]
    }

    /// The traces, newest first.
    package var traces: [Trace]
    /// The nodes that did not answer. Their steps are missing from the traces.
    package var silent_nodes: [String]

    /// Groups steps that are in time order by traced message.
    package init(_ steps: [TraceStepView], silentNodes: [String]) {
        traces = Dictionary(grouping: steps, by: \.trace).map { Trace(name: $0, steps: $1) }
            .sorted { ($0.steps[0].microseconds, $0.name) > ($1.steps[0].microseconds, $1.name) }
        silent_nodes = silentNodes
    }
}

/// A step of a traced message. Fields that do not apply to the step are omitted.
package struct TraceStepView: Codable, Sendable {
    package var trace, node, step, vhost: String
    /// The time of the step in microseconds since 1970, by the clock of `node`.
    package var microseconds: UInt64
    package var queue: String?
    /// The message's index in the queue's Raft log.
    package var index: UInt64?
    /// The member that has written the message to disk.
    package var member: String?
    package var connection: String?

    package init(trace: String, at microseconds: UInt64, node: String, step: String, vhost: String) {
        (self.trace, self.microseconds, self.node, self.step, self.vhost) = (trace, microseconds, node, step, vhost)
    }
}
