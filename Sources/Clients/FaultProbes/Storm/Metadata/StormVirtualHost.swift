import AMQP
import AMQPClient

/// A virtual host with a durable queue in it. When its deletion takes effect a second time, the next one of that name
/// is gone with its messages.
struct StormVirtualHost: StormSubject {
    private static let queue = "kept"
    private static let messages = 10

    let host: String
    let management: StormManagement

    var name: String { "virtual host \(host)" }

    func prepare(_ visit: StormVisit) async throws {}

    func state(after step: StormStep) -> String {
        switch step {
        case .make(let number): "number \(number)"
        case .unmake: "gone"
        }
    }

    func take(_ step: StormStep, _ visit: StormVisit) async throws {
        switch step {
        case .make: try await management.change(.putVirtualHost(host, description: state(after: step)), visit.node)
        case .unmake: try await management.change(.deleteVirtualHost(host), visit.node)
        }
    }

    func look(_ visit: StormVisit) async throws -> String {
        try await management.description(host, visit.node) ?? state(after: .unmake)
    }

    func fill(_ visit: StormVisit, after step: StormStep) async throws -> UInt64 {
        // Whoever makes one may use it, but not if the answer was lost on the way.
        try await management.change(.permit(user: visit.address.user, virtualHost: host), visit.node)
        return try await visit.nodes.visit(visit.node, in: host) { visit in
            try await visit.declare(Self.queue)
            return UInt64(try await visit.publish(Self.messages, key: Self.queue))
        }
    }

    func count(_ visit: StormVisit) async throws -> UInt64 {
        do {
            return try await visit.nodes.visit(visit.node, in: host) { try await $0.count(Self.queue) }
        } catch ClientError.refused(let reason) where reason.code == ReplyCode.notAllowed.rawValue {
            return 0
        } catch ClientError.channelClosed(let reason) where reason.code == ReplyCode.notFound.rawValue {
            return 0
        }
    }

    func remove(_ visit: StormVisit) async throws {
        guard try await management.description(host, visit.node) != nil else { return }
        try await management.change(.deleteVirtualHost(host), visit.node)
    }
}
