import HTTPTypes
import Hummingbird

/// Rewrites the paths of RabbitMQ's API that the router would misroute. The router drops empty segments, and never
/// tries `queues/:vhost` once `queues/quorum` has matched.
struct PathRewriter: HTTPResponder {
    let next: RouterResponder<ManagementContext>

    func respond(to request: Request, context: ManagementContext) async throws -> Response {
        var parts = request.uri.path.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count > 3, parts[1] == "api", PathRewriter.rewrite(&parts[2...], request.method) else {
            return try await next.respond(to: request, context: context)
        }
        var head = request.head
        head.path = parts.joined(separator: "/") + (request.uri.query.map { "?" + $0 } ?? "")
        return try await next.respond(to: Request(head: head, body: request.body), context: context)
    }

    private static func rewrite(_ segments: inout ArraySlice<Substring>, _ method: HTTPRequest.Method) -> Bool {
        let parts = Array(segments)
        let start = segments.startIndex
        let count = parts.count { !$0.isEmpty }
        switch parts[0] {
        case "exchanges" where parts.count > 3 && parts[2].isEmpty: segments[start + 2] = "amq.default"
        case "bindings" where parts.count > 4 && parts[3].isEmpty: segments[start + 3] = "amq.default"
        // An escaped letter keeps the name from matching the literal segment.
        case "queues" where parts[1] == "quorum" && !isMembership(parts.filter { !$0.isEmpty }):
            segments[start + 1] = "%71uorum"
        case "shovels" where parts[1] == "vhost" && (count == 2 || count == 4 && method == .put):
            segments[start + 1] = "%76host"
        case "federation-links" where parts[1] == "vhost" && count != 6: segments[start + 1] = "%76host"
        case "federation-links" where parts[1] == "state" && count != 3: segments[start + 1] = "%73tate"
        default: return false
        }
        return true
    }

    private static func isMembership(_ parts: [Substring]) -> Bool {
        parts.count == 6 || parts.count == 5 && ["status", "transfer"].contains(parts[4])
    }
}
