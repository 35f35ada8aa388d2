import Foundation
import Gateway
import GatewayHost
import Hummingbird
package import ManagementFormat
import NodeRuntime
import NodeTypes
import PeerLink
package import Primitives
package import Replication
import Topology

/// `/api/warren/events`: this node's recent peer and leadership events. `after=N` omits those up to sequence number N.
/// `/api/warren/timeline` returns the events of all nodes, and takes `after=NODE:N,NODE:N`.
struct Events {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/events") { request, context in
            try await list(after: request.query.get("after", as: UInt64.self) ?? 0, context.principal)
        }
        group.get("warren/timeline") { request, context in
            var after: [String: UInt64] = [:]
            for part in request.query["after"]?.split(separator: ",") ?? [] {
                guard let colon = part.lastIndex(of: ":"), let number = UInt64(part[part.index(after: colon)...]) else {
                    throw HTTPError(.badRequest, message: "'after' must have the form NODE:NUMBER,NODE:NUMBER")
                }
                after[String(part[..<colon])] = number
            }
            return try await view.askAllNodes(
                EventsRequest(after: after, principal: try await view.listed(context.principal)))
        }
    }

    fileprivate func list(after sequence: UInt64, _ principal: Principal) async throws -> JournalView {
        var (result, records) = try await view.read { broker in
            let shard = broker.mainShard
            let result = JournalView(
                node: Nodes.name(of: broker.nodeID, in: broker.topology), first: shard.journal.first,
                next: shard.journal.next, leaderless: shard.leaderlessGroups)
            return (result, shard.journal.records(after: sequence))
        }
        // One clock reading converts all monotonic times to wall time, which preserves the intervals between events.
        let clock = WallClock()
        result.microseconds = clock.microseconds(at: .now)
        result.events = try await view.mapInTimeSlices(records) { Events.view(of: $0, clock, $1, principal) }.compactMap
        {
            $0
        }
        return result
    }

    /// Returns nil for an event about a queue or a node that the principal may not see.
    private static func view(
        of record: EventJournal.Record, _ clock: WallClock, _ broker: NodeBroker, _ principal: Principal
    ) -> EventView? {
        let topology = broker.topology
        var view = EventView(record, at: clock.microseconds(at: record.at)) { Nodes.name(of: $0, in: topology) }
        guard let group = view.group, group != GroupID.topology.rawValue else {
            return principal.isMonitorOrAdmin ? view : nil
        }
        guard let queue = topology.queue(group: GroupID(group)) else { return principal.isMonitorOrAdmin ? view : nil }
        guard principal.sees(vhost: queue.vhost, in: topology) else { return nil }
        view.queue = queue.name
        view.vhost = queue.vhost
        return view
    }
}

struct EventsRequest: NodeRequest {
    static let name = "events"

    /// The last sequence number that the client has seen, by node name.
    var after: [String: UInt64]
    var principal: Principal

    /// Nodes of earlier releases expect the JSON key `visitor`.
    private enum CodingKeys: String, CodingKey {
        case after
        case principal = "visitor"
    }

    func answer(_ view: NodeView) async throws -> JournalView {
        let name = try await view.read { Nodes.name(of: $0.nodeID, in: $0.topology) }
        return try await Events(view: view).list(after: after[name] ?? 0, principal)
    }
}

extension EventView {
    package init(_ record: EventJournal.Record, at microseconds: UInt64, name: (NodeID) -> String) {
        self.init(sequence: record.sequence, at: microseconds)
        switch record.event {
        case .nodeUp(let id, let number):
            event = "node_up"
            node = name(id)
            incarnation = number.rawValue
        case .nodeSuspected(let id, let suspicion):
            event = "node_suspected"
            node = name(id)
            (reason, duration_microseconds) = EventView.words(for: suspicion)
        case .stoodStill(let time):
            event = "stood_still"
            duration_microseconds = time.nanoseconds / 1_000
        case .campaigned(let id, let number): setLeadershipFields("campaigned", id, number)
        case .elected(let id, let number, let previousLeader):
            setLeadershipFields("elected", id, number)
            guard let previousLeader else { break }
            node = name(previousLeader.node)
            reason = previousLeader.isUp ? "stepped_down" : "lost"
            gap_microseconds = previousLeader.gap.nanoseconds / 1_000
        case .committed(let id, let number): setLeadershipFields("committed", id, number)
        case .steppedDown(let id, let number): setLeadershipFields("stepped_down", id, number)
        case .allLed(let count, let time):
            event = "all_led"
            groups = count
            duration_microseconds = time.nanoseconds / 1_000
        case .membersChanged(let id, let nodes):
            event = "members_changed"
            group = id.rawValue
            members = nodes.map(name)
        case .nodeJoined(let id):
            event = "node_joined"
            node = name(id)
        case .nodeLeft(let id):
            event = "node_left"
            node = name(id)
        case .alarmRaised(let alarm):
            event = "alarm_raised"
            resource = alarm.rawValue
        case .alarmCleared(let alarm):
            event = "alarm_cleared"
            resource = alarm.rawValue
        }
    }

    private mutating func setLeadershipFields(_ event: String, _ id: GroupID, _ number: Term) {
        self.event = event
        group = id.rawValue
        term = number.rawValue
    }

    /// The API's name for a reason, and how long the condition had lasted, in microseconds.
    static func words(for reason: SuspicionReason) -> (String, UInt64?) {
        switch reason {
        case .neverHeard: ("never_heard", nil)
        case .linkReset: ("link_reset", nil)
        case .newIncarnation: ("new_incarnation", nil)
        case .silence(let time): ("silence", time.nanoseconds / 1_000)
        case .diskStall(let time): ("disk_stall", time.nanoseconds / 1_000)
        case .loopStall(let time): ("loop_stall", time.nanoseconds / 1_000)
        case .stopping: ("stopping", nil)
        }
    }
}
