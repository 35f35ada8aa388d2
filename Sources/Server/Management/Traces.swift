import AMQP
import Gateway
import GatewayHost
import Hummingbird
import NodeRuntime
package import NodeTypes
package import Primitives
import Replication
import Topology

/// `/api/warren/traces`: the recorded steps of traced messages on all nodes. `name=TRACE` selects one trace.
struct Traces {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.get("warren/traces") { request, context in
            // Trace names are truncated when they are recorded, so the query must be truncated too.
            let name = request.query.get("name")?.clipped(toBytes: TraceRecord.nameLimit)
            let nodes = try await view.askAllNodes(
                TracesRequest(trace: name, principal: try await view.listed(context.principal)))
            let respondingNodes = Set(nodes.map(\.node))
            return TracesView(
                traces: TraceView.list(nodes.flatMap(\.steps)),
                silent_nodes: try await view.read { broker in
                    broker.topology.nodes.map { Nodes.name(of: $0.id, in: broker.topology) }
                }.filter { !respondingNodes.contains($0) })
        }
    }
}

struct TracesRequest: NodeRequest {
    static let name = "traces"

    struct Answer: Codable, Sendable {
        var node: String
        var steps: [TraceStepView]
    }

    /// The name of the trace to return; nil for all.
    var trace: String?
    var principal: Principal

    /// Nodes of earlier releases expect the JSON key `visitor`.
    private enum CodingKeys: String, CodingKey {
        case trace
        case principal = "visitor"
    }

    func answer(_ view: NodeView) async throws -> Answer {
        try await view.read(at: { $0.tracing.journal.records }) { [trace, principal] broker, records in
            let topology = broker.topology
            let node = Nodes.name(of: broker.nodeID, in: topology)
            let clock = WallClock()
            let all = records + broker.mapShards(\.traces.records).joined()
            let visibleRecords = all.filter { record in
                (trace == nil || record.trace == trace) && principal.sees(vhost: record.vhost, in: topology)
            }
            var answer = Answer(
                node: node,
                steps: visibleRecords.map { record in
                    TraceStepView(record, at: clock.microseconds(at: record.at), node: node) {
                        Nodes.name(of: $0, in: topology)
                    }
                })
            // Only monitoring users and administrators may see connection names.
            if !principal.isMonitorOrAdmin {
                for index in answer.steps.indices { answer.steps[index].connection = nil }
            }
            return answer
        }
    }
}

struct TracesView: ResponseEncodable, Sendable {
    /// The traces, newest first.
    var traces: [TraceView]
    /// The nodes that did not answer. Their steps are missing from the traces.
    var silent_nodes: [String]
}

package struct TraceView: Codable, Hashable, Sendable {
    package var name: String
    /// The message's steps in time order.
    package var steps: [TraceStepView]

    /// Groups steps by traced message, newest message first.
    package static func list(_ steps: [TraceStepView]) -> [TraceView] {
        Dictionary(grouping: steps, by: \.trace).map { name, steps in
            TraceView(
                name: name, steps: steps.sorted { ($0.microseconds, $0.stepOrder) < ($1.microseconds, $1.stepOrder) })
        }.sorted { ($0.steps.first?.microseconds ?? 0, $0.name) > ($1.steps.first?.microseconds ?? 0, $1.name) }
    }
}

/// A step of a traced message in JSON. Fields that do not apply to the step are omitted.
package struct TraceStepView: Codable, Hashable, Sendable {
    package var trace: String
    /// The time of the step in microseconds since 1970, by the clock of `node`.
    package var microseconds: UInt64
    package var node: String
    package var step: String
    package var vhost: String
    package var queue: String?
    /// The message's index in the queue's Raft log.
    package var index: UInt64?
    /// The member that has written the message to disk.
    package var member: String?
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

    /// Orders steps that have the same timestamp.
    fileprivate var stepOrder: Int { TraceStep.allCases.firstIndex { $0.rawValue == step } ?? TraceStep.allCases.count }
}
