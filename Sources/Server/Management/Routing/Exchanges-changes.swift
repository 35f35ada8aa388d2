import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import Topology

/// `PUT` and `DELETE /api/exchanges/VHOST/NAME`.
struct ExchangeChanges {
    let view: NodeView

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.put("exchanges/:vhost/:name") { request, context in
            try await declare(try context.part("name"), try await request.json(context), context)
        }
        group.delete("exchanges/:vhost/:name") { request, context in
            let name = try context.part("name")
            let vhost = try context.part("vhost")
            let ifUnused = request.query["if-unused"] == "true"
            return try await view.withChannel(to: vhost, context) { channel in
                guard try await exists(name, vhost) else { throw HTTPError(.notFound) }
                try await channel.ask { $0.deleteExchange(name, ifUnused: ifUnused, $1) }
                return Response.changed(isNew: false)
            }
        }
    }

    private func exists(_ name: String, _ vhost: String) async throws -> Bool {
        try await view.read { $0.topology.exchange(name, vhost: vhost) != nil }
    }

    private func declare(_ name: String, _ body: JSON, _ context: ManagementContext) async throws -> Response {
        guard name.utf8.count <= 255 else {
            throw HTTPError(.badRequest, message: "an exchange name must not be longer than 255 bytes")
        }
        guard let arguments = (body["arguments"] ?? .null).fieldTable else {
            throw HTTPError(.badRequest, message: "'arguments' must be an object")
        }
        let declaration = ExchangeRequest(
            name, type: body["type"] == nil ? ExchangeType.direct.rawValue : try body.name(of: "type"),
            durable: try body.flag("durable") ?? true,
            autoDelete: try body.flag("auto_delete") ?? false, isInternal: try body.flag("internal") ?? false,
            arguments: arguments)
        let vhost = try context.part("vhost")
        return try await view.withChannel(to: vhost, context) { channel in
            let isNew = try await !exists(name, vhost)
            try await channel.ask { $0.declare(declaration, $1) }
            return Response.changed(isNew: isNew)
        }
    }
}
