import HashTreeCollections
import Primitives

/// The routing keys with which a user may publish to a topic exchange or bind from it. Without topic permissions, a
/// user with access to the exchange may use any key.
package struct TopicPermissions: Hashable, Sendable {
    package let user: String
    package let vhost: String
    /// Empty for the default exchange, which is not a topic exchange.
    package let exchange: String
    /// The pattern for publishing, before variable expansion.
    package let write: String
    /// The pattern for binding, before variable expansion.
    package let read: String
    let writePattern: PermissionPattern
    let readPattern: PermissionPattern

    /// Compiles the patterns, in which `{username}` and `{vhost}` stand for the names.
    ///
    /// - Parameter clientID: the MQTT client identifier that `{client_id}` stands for.
    package init(user: String, vhost: String, exchange: String, write: String, read: String, clientID: String? = nil) {
        self.user = user
        self.vhost = vhost
        self.exchange = exchange
        self.write = write
        self.read = read
        func expand(_ pattern: String) -> PermissionPattern {
            let text = pattern.replacing("{username}", with: PermissionPattern.escape(user))
                .replacing("{vhost}", with: PermissionPattern.escape(vhost))
            guard let clientID else { return PermissionPattern(text) }
            // An identifier such as `#` would equal a filter's wildcard, and grant the topics of all other clients.
            let isWildcard = clientID.utf8.split(separator: UInt8(ascii: ".")).contains {
                $0.elementsEqual("*".utf8) || $0.elementsEqual("#".utf8)
            }
            return PermissionPattern(
                text.replacing("{client_id}", with: isWildcard ? "(?!)" : PermissionPattern.escape(clientID)))
        }
        writePattern = expand(write)
        readPattern = expand(read)
    }

    /// The permissions of one MQTT client; nil if they do not depend on its identifier.
    package func forClient(_ clientID: String) -> TopicPermissions? {
        guard write.contains("{client_id}") || read.contains("{client_id}") else { return nil }
        return TopicPermissions(
            user: user, vhost: vhost, exchange: exchange, write: write, read: read, clientID: clientID)
    }

    /// Whether the pattern of `kind` matches anywhere in the key. `configure` has no pattern and is always allowed.
    package func allows(_ kind: PermissionKind, _ key: String) -> Bool {
        switch kind {
        case .configure: true
        case .write: writePattern.matches(key)
        case .read: readPattern.matches(key)
        }
    }
}

extension Topology {
    /// Whether the user may publish to a topic exchange with this key, or bind from it.
    package func allows(user: String, vhost: String, _ kind: PermissionKind, exchange: String, key: String) -> Bool {
        topicPermissions(user: user, vhost: vhost, exchange: exchange)?.allows(kind, key) ?? true
    }

    package func topicPermissions(user: String, vhost: String, exchange: String) -> TopicPermissions? {
        guard let user = box.state.users[Bytes(user)], !user.topics.isEmpty else { return nil }
        return user.topics[ExchangeKey(vhost: vhost, exchange: exchange)]
    }

    /// All topic permissions, sorted by user, virtual host and exchange.
    package var topicPermissions: [TopicPermissions] { sorted(box.state.users).flatMap(\.sortedTopics) }
}

struct ExchangeKey: Hashable, Sendable {
    let vhost: Bytes
    let exchange: Bytes

    init(vhost: String, exchange: String) {
        self.vhost = Bytes(vhost)
        self.exchange = Bytes(exchange)
    }
}

extension TopologyState.User {
    var sortedTopics: [TopicPermissions] {
        topics.sorted { a, b in
            a.key.vhost == b.key.vhost
                ? a.key.exchange.precedes(b.key.exchange) : a.key.vhost.precedes(b.key.vhost)
        }.map(\.value)
    }
}
