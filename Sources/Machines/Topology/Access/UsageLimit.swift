import HashTreeCollections
import Primitives

/// The resource limits of virtual hosts and users, with RabbitMQ's names.
package enum UsageLimit: String, Hashable, Sendable, CaseIterable {
    /// Client connections, in the whole cluster.
    case connections = "max-connections"
    /// Open channels of a user, in the whole cluster.
    case channels = "max-channels"
    /// Queues in a virtual host.
    case queues = "max-queues"
}

package enum UsageOwner: Hashable, Sendable {
    case virtualHost(String)
    case user(String)

    /// Compares names byte by byte.
    package static func == (a: UsageOwner, b: UsageOwner) -> Bool {
        switch (a, b) {
        case (.virtualHost(let x), .virtualHost(let y)), (.user(let x), .user(let y)): x.hasSameBytes(as: y)
        default: false
        }
    }

    package func hash(into hasher: inout Hasher) {
        switch self {
        case .virtualHost(let name): hasher.combine(Bytes(name))
        case .user(let name):
            hasher.combine(1)
            hasher.combine(Bytes(name))
        }
    }

    package var limits: [UsageLimit] {
        switch self {
        case .virtualHost: [.connections, .queues]
        case .user: [.connections, .channels]
        }
    }
}

/// The limits of a virtual host or user, as they were set.
package struct UsageLimits: Hashable, Sendable {
    private var values: [UsageLimit: Int64] = [:]

    package init() {}

    package subscript(limit: UsageLimit) -> Int64? {
        get { values[limit] }
        set { values[limit] = newValue }
    }

    /// The effective maximum; nil (unlimited) if the limit is unset or negative.
    package func maximum(_ limit: UsageLimit) -> Int64? { values[limit].flatMap { $0 < 0 ? nil : $0 } }

    /// The limits that are set, in the order of `UsageLimit.allCases`.
    package var all: [(limit: UsageLimit, value: Int64)] {
        UsageLimit.allCases.compactMap { limit in values[limit].map { (limit, $0) } }
    }

    package var isEmpty: Bool { values.isEmpty }
}

extension Topology {
    /// The virtual hosts and users that have limits, in order of their names.
    package var limitedOwners: [UsageOwner] {
        sorted(box.state.hosts).filter { !$0.limits.isEmpty }.map { .virtualHost($0.record.name) }
            + sorted(box.state.users).filter { !$0.limits.isEmpty }.map { .user($0.record.name) }
    }

    /// The limits of a virtual host or user; empty if it does not exist.
    package func limits(of owner: UsageOwner) -> UsageLimits {
        switch owner {
        case .virtualHost(let name): box.state.hosts[Bytes(name)]?.limits ?? UsageLimits()
        case .user(let name): box.state.users[Bytes(name)]?.limits ?? UsageLimits()
        }
    }
}
