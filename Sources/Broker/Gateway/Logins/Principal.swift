package import Primitives
package import Topology

/// An authenticated client: its name, its tags, its permissions and when they expire.
///
/// All protocols and the HTTP API ask the principal what a client may do. They never look its name up in the metadata,
/// because a user of an external backend is not there, and a stored user of the same name is someone else.
package struct Principal: Hashable, Sendable {
    package enum Grants: Hashable, Sendable {
        /// The cluster's metadata, so that a change takes effect on open connections.
        case stored
        /// A fixed list.
        case issued([Permissions], topics: [TopicPermissions])
        /// The backend that authorized the client.
        case external(Authorization)
    }

    /// The principal of a client that has not logged in. It may do nothing.
    package static let nobody = Principal(name: "", tags: [], grants: .issued([], topics: []))

    package var name: String
    /// RabbitMQ's user tags at the time of the login, such as `administrator`.
    package var tags: [String]
    package var grants: Grants
    /// When the credentials expire and the client's connections are closed; nil for never.
    package var expiry: WallTime?

    package init(name: String, tags: [String], grants: Grants = .stored, expiry: WallTime? = nil) {
        self.name = name
        self.tags = tags
        self.grants = grants
        self.expiry = expiry
    }

    /// Returns whether the principal may enter a virtual host. See ``Authorization`` for an external backend.
    package func mayEnter(_ vhost: String, _ topology: Topology) -> Bool {
        authorization?.allows(.virtualHost(vhost), now: nil) ?? (permissions(in: vhost, topology) != nil)
    }

    package var authorization: Authorization? {
        if case .external(let authorization) = grants { authorization } else { nil }
    }

    /// Returns the permission patterns in a virtual host, if any. It is always nil for a user of an external backend.
    package func permissions(in vhost: String, _ topology: Topology) -> Permissions? {
        switch grants {
        case .stored: topology.permissions(user: name, vhost: vhost)
        case .issued(let permissions, _): permissions.first { $0.vhost.hasSameBytes(as: vhost) }
        case .external: nil
        }
    }

    /// Returns the principal with a fixed list of the virtual hosts that it may enter, for other nodes.
    package func listingVirtualHosts(in topology: Topology) -> Principal {
        guard authorization != nil else { return self }
        var copy = self
        let entries = topology.virtualHosts.filter { mayEnter($0.name, topology) }.map {
            Permissions(user: name, vhost: $0.name, configure: "", write: "", read: "")
        }
        copy.grants = .issued(entries, topics: [])
        return copy
    }

    /// Returns nil if the principal may use all routing keys with the exchange.
    func topicPermissions(exchange: String, in vhost: String, _ topology: Topology) -> TopicPermissions? {
        switch grants {
        case .stored: topology.topicPermissions(user: name, vhost: vhost, exchange: exchange)
        case .issued(_, let topics):
            topics.first { $0.vhost.hasSameBytes(as: vhost) && $0.exchange.hasSameBytes(as: exchange) }
        case .external: nil
        }
    }

    /// Returns whether the principal has a tag now. A stored user's tags may have changed since the login.
    func hasTag(_ tag: String, _ topology: Topology) -> Bool {
        (grants == .stored ? topology.user(name)?.tags ?? [] : tags).contains(tag)
    }

    package func isStoredUser(_ user: String) -> Bool { grants == .stored && name.hasSameBytes(as: user) }
}

/// The encoding in which an HTTP request's principal is sent to other nodes, so that they list only what it may see.
/// Nodes of earlier releases read `name` and `tags`.
extension Principal: Codable {
    private enum CodingKeys: CodingKey {
        case name, tags
        /// The virtual hosts that a principal of an external backend may enter.
        case vhosts
    }

    package init(from decoder: any Decoder) throws {
        let fields = try decoder.container(keyedBy: CodingKeys.self)
        let name = try fields.decode(String.self, forKey: .name)
        let entries = try fields.decodeIfPresent([String].self, forKey: .vhosts)?.map {
            Permissions(user: name, vhost: $0, configure: "", write: "", read: "")
        }
        self.init(
            name: name, tags: try fields.decode([String].self, forKey: .tags),
            grants: entries.map { .issued($0, topics: []) } ?? .stored)
    }

    package func encode(to encoder: any Encoder) throws {
        var fields = encoder.container(keyedBy: CodingKeys.self)
        try fields.encode(name, forKey: .name)
        try fields.encode(tags, forKey: .tags)
        switch grants {
        case .stored: break
        case .issued(let permissions, _): try fields.encode(permissions.map(\.vhost), forKey: .vhosts)
        // The sender calls `listingVirtualHosts` first. Without a list, the principal would decode as a stored user.
        case .external: try fields.encode([String](), forKey: .vhosts)
        }
    }
}
