import AMQP
import Gateway
import Hummingbird
import NodeRuntime
package import Primitives
package import Replication
import Topology

/// `/api/warren/traces`: where traced messages have been, and when, on all nodes. `name=TRACE` asks for one.
struct Traces {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/traces") { request, context in
            // A longer name was cut where it was noted.
            let name = request.query.get("name")?.clipped(toBytes: TraceRecord.nameLimit)
            let nodes = try await view.askAll(
                TracesRequest(trace: name, principal: try await view.listed(context.principal)))
            let answered = Set(nodes.map(\.node))
            return TracesView(
                traces: TraceView.list(nodes.flatMap(\.steps)),
                silent_nodes: try await view.read { broker in
                    broker.topology.nodes.map { Nodes.name(of: $0.id, in: broker.topology) }
                }.filter { !answered.contains($0) })
        }
    }
}

/// Asks a node for what it saw of traced messages.
struct TracesRequest: NodeRequest {
    static let name = "traces"

    struct Answer: Codable, Sendable {
        var node: String
        var steps: [TraceStepView]
    }

    /// Nil for all.
    var trace: String?
    var principal: Principal

    /// Nodes of earlier releases read these names.
    private enum CodingKeys: String, CodingKey {
        case trace
        case principal = "visitor"
    }

    func answer(_ view: NodeView) async throws -> Answer {
        try await view.read(at: { $0.tracing.journal.records }) { [trace, principal] broker, records in
            let topology = broker.topology
            let node = Nodes.name(of: broker.nodeID, in: topology)
            let clock = WallClock()
            let all = records + broker.shard.workers.fromAll(\.tracer.journal.records).joined()
            let seen = all.filter { record in
                (trace == nil || record.trace == trace) && principal.sees(vhost: record.vhost, in: topology)
            }
            var answer = Answer(
                node: node,
                steps: seen.map { record in
                    TraceStepView(record, at: clock.microseconds(at: record.at), node: node) {
                        Nodes.name(of: $0, in: topology)
                    }
                })
            // Whose connections there are is not for everybody.
            if !principal.seesEverything { for index in answer.steps.indices { answer.steps[index].connection = nil } }
            return answer
        }
    }
}

/// Traced messages in JSON.
struct TracesView: ResponseEncodable, Sendable {
    /// The newest first.
    var traces: [TraceView]
    /// Nodes that do not answer: what they saw is missing.
    var silent_nodes: [String]
}

/// A traced message in JSON.
package struct TraceView: Codable, Hashable, Sendable {
    package var name: String
    /// In the order of their times.
    package var steps: [TraceStepView]

    /// The newest messages first.
    package static func list(_ steps: [TraceStepView]) -> [TraceView] {
        Dictionary(grouping: steps, by: \.trace).map { name, steps in
            TraceView(
                name: name, steps: steps.sorted { ($0.microseconds, $0.stepOrder) < ($1.microseconds, $1.stepOrder) })
        }.sorted { ($0.steps.first?.microseconds ?? 0, $0.name) > ($1.steps.first?.microseconds ?? 0, $1.name) }
    }
}

/// A step of a traced message in JSON; members that say nothing of it are left out.
package struct TraceStepView: Codable, Hashable, Sendable {
    package var trace: String
    /// Since 1970, by the clock of `node`.
    package var microseconds: UInt64
    /// The node that noted it.
    package var node: String
    package var step: String
    package var vhost: String
    package var queue: String?
    /// The entry of the queue's log.
    package var index: UInt64?
    /// Whose disk has it.
    package var member: String?
    /// The client's.
    package var connection: String?

    package init(_ record: TraceRecord, at microseconds: UInt64, node: String, name: (NodeID) -> String) {
        trace = record.trace
        self.microseconds = microseconds
        self.node = node
        step = record.step.rawValue
        vhost = record.vhost
        queue = record.queue.isEmpty ? nil : record.queue
        index = record.index?.rawValue
        member = record.member.map(name)
        connection = record.connection.isEmpty ? nil : record.connection
    }

    /// Tells the order of steps that fall into one tick of a clock.
    fileprivate var stepOrder: Int { TraceStep.allCases.firstIndex { $0.rawValue == step } ?? TraceStep.allCases.count }
}
