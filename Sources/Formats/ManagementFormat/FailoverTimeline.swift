/// One change of a queue's leader, step by step on each node. The names of the properties are those of the HTTP API.
package struct FailoverTimeline: Codable, Hashable, Sendable {
    package struct Stage: Codable, Hashable, Sendable {
        /// `detection`, `pre_vote`, `vote`, `commit` or `confirm`.
        /// They end when the new leader gives up the old one, has a majority of pre-votes, has a majority of votes,
        /// commits its first entry, and confirms its first message. In an idle queue, `detection` begins at a
        /// heartbeat, and can be wrong by one heartbeat interval. A handover has neither `detection` nor `pre_vote`.
        package var name: String
        package var microseconds: Int

        package init(_ name: String, microseconds: Int) {
            self.name = name
            self.microseconds = microseconds
        }
    }

    package struct Lane: Codable, Hashable, Sendable {
        package var node: String
        /// False if the node did not answer or has restarted since. The lane then has only events that other nodes saw.
        package var recorded: Bool
        package var events: [RaftEvent]

        package init(node: String, recorded: Bool, events: [RaftEvent]) {
            self.node = node
            self.recorded = recorded
            self.events = events
        }
    }

    /// The term of the new leader.
    package var term: UInt64
    package var old_leader: String
    package var new_leader: String
    /// Why the old leader was suspected, as in the events API; `handover` or `stepped_down` if it was not.
    package var reason: String
    /// The start of the first stage, in microseconds since 1970.
    package var began_microseconds: Int
    /// The sum of the stages.
    package var total_microseconds: Int
    /// The largest possible error of the time between two events in different lanes.
    package var clock_uncertainty_microseconds: Int
    /// Each stage begins where the previous one ends. A stage that did not take place is omitted.
    package var stages: [Stage]
    package var lanes: [Lane]
    /// The kind of build of the node that answered. Releases up to 0.3.0 omit it.
    package var build: String?

    /// The three stages that all views show. Pre-vote and vote are the election; commit and confirm are the recovery.
    package var mainStages: [Stage] {
        let names = ["pre_vote": "election", "vote": "election", "commit": "recovery", "confirm": "recovery"]
        return stages.reduce(into: []) { merged, stage in
            let name = names[stage.name] ?? stage.name
            if merged.last?.name != name { merged.append(Stage(name, microseconds: 0)) }
            merged[merged.count - 1].microseconds &+= stage.microseconds
        }
    }

    package init(
        term: UInt64, oldLeader: String, newLeader: String, reason: String, began: Int, clockUncertainty: Int,
        stages: [Stage], lanes: [Lane]
    ) {
        self.term = term
        old_leader = oldLeader
        new_leader = newLeader
        self.reason = reason
        began_microseconds = began
        total_microseconds = stages.reduce(0) { $0 + $1.microseconds }
        clock_uncertainty_microseconds = clockUncertainty
        self.stages = stages
        self.lanes = lanes
    }
}
