/// Metadata operations that need HTTP because AMQP lacks them. Each call sends one request to one node, numbered from
/// 1. After an error, the change may still have been applied.
package struct StormManagement: Sendable {
    package enum Change: Hashable, Sendable {
        case putVirtualHost(String, description: String)
        /// Fails if the node does not know the virtual host.
        case deleteVirtualHost(String)
        case permit(user: String, virtualHost: String)
        case putPolicy(String, virtualHost: String, maxLength: UInt64)
        /// Fails if the node does not know the policy.
        case deletePolicy(String, virtualHost: String)
    }

    let change: @Sendable (_ change: Change, _ node: Int) async throws -> Void
    let description: @Sendable (_ virtualHost: String, _ node: Int) async throws -> String?
    let maxLength: @Sendable (_ policy: String, _ virtualHost: String, _ node: Int) async throws -> UInt64?

    /// - Parameters:
    ///   - change: returns once the node has applied the change.
    ///   - description: reads a virtual host's description from a node; nil if the host does not exist.
    ///   - maxLength: reads a policy's limit from a node; nil if the policy does not exist.
    package init(
        change: @escaping @Sendable (_ change: Change, _ node: Int) async throws -> Void,
        description: @escaping @Sendable (_ virtualHost: String, _ node: Int) async throws -> String?,
        maxLength: @escaping @Sendable (_ policy: String, _ virtualHost: String, _ node: Int) async throws -> UInt64?
    ) {
        self.change = change
        self.description = description
        self.maxLength = maxLength
    }
}
