import AMQP
import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import NodeTypes
import Primitives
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
                nodes.flatMap(\.steps).sorted { ($0.microseconds, $0.stepOrder) < ($1.microseconds, $1.stepOrder) },
                silentNodes: try await view.read { broker in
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

extension TraceStepView {
    fileprivate init(_ record: TraceRecord, at microseconds: UInt64, node: String, name: (NodeID) -> String) {
        self.init(trace: record.trace, at: microseconds, node: node, step: record.step.rawValue, vhost: record.vhost)
        queue = record.queue.isEmpty ? nil : record.queue
        index = record.index?.rawValue
        member = record.member.map(name)
        connection = record.connection.isEmpty ? nil : record.connection
    }

    /// Orders steps that have the same timestamp.
    fileprivate var stepOrder: Int { TraceStep.allCases.firstIndex { $0.rawValue == step } ?? TraceStep.allCases.count }
}
