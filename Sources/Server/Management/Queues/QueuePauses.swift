import Gateway
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import QuorumQueue
import Replication
import Topology

/// `PUT /api/queues/VHOST/NAME/pause` and `/resume`: stops and restarts a queue's deliveries.
struct QueuePauses {
    let view: NodeView

    /// Ten years, in milliseconds. A later end is probably a time in microseconds.
    private static let maxPauseDuration: UInt64 = 3_653 * 86_400_000
    /// Current times in seconds are below this number, and those in milliseconds are above it.
    private static let minMillisecondTimestamp: UInt64 = 100_000_000_000

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.put("queues/:vhost/:name/pause") { request, context in
            let end = try QueuePauses.end(in: try await request.json(context))
            let now = try await view.read { $0.clusterTime }
            guard end > now else {
                throw HTTPError(
                    .badRequest, message: "'until' is in the past: the cluster's time is \(now.milliseconds)")
            }
            return try await pause(until: end, context)
        }
        group.put("queues/:vhost/:name/resume") { request, context in
            try QueuePauses.checkFields(of: try await request.json(context), known: [])
            return try await pause(until: .zero, context)
        }
    }

    /// The end of the pause in a request's body, possibly past. Throws 400 for an unknown field or implausible time.
    static func end(in body: JSON) throws -> WallTime {
        try checkFields(of: body, known: ["until"])
        guard let until = try body.wholeNumber("until") else { return QueueMachine.indefinitely }
        let rule = "'until' must be a time in milliseconds since 1970"
        guard until >= minMillisecondTimestamp else {
            throw HTTPError(.badRequest, message: "\(rule), but \(until) looks like seconds or a duration")
        }
        guard until <= WallTime.now.milliseconds + maxPauseDuration else {
            throw HTTPError(.badRequest, message: "\(rule), and at most ten years from now")
        }
        return WallTime(milliseconds: until)
    }

    /// A misspelled `until` would otherwise pause the queue without an end.
    private static func checkFields(of body: JSON, known: [String]) throws {
        guard case .object(let fields) = body, let unknown = fields.keys.filter({ !known.contains($0) }).min() else {
            return
        }
        throw HTTPError(
            .badRequest,
            message: "unknown field '\(unknown.prefix(100))': pause takes only 'until', and resume takes none")
    }

    private func pause(until end: WallTime, _ context: ManagementContext) async throws -> Response {
        let name = try context.part("name")
        try await view.refresh()
        try await view.runOperation(in: try context.part("vhost"), for: context.principal) {
            (operations, _, answer: @escaping Operations.Answer<Void>) in
            // The path must match the queue's name exactly.
            _ = try operations.access.queue(named: name, .configure)
            operations.pause(queue: name, until: end, answer)
        }
        return Response(status: .noContent)
    }
}
