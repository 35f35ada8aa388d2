/// What a storm changes and reads of a broker's metadata over HTTP, as AMQP has no words for it. Each call asks one
/// node, numbered from 1, and asks it once. An error says that it refused or gave no answer, not that nothing happened.
package struct StormManagement: Sendable {
    /// What a node is asked to change.
    package enum Change: Hashable, Sendable {
        /// A virtual host gets this description, and is made if there is none of the name.
        case putVirtualHost(String, description: String)
        /// Refused where the node knows none of the name.
        case deleteVirtualHost(String)
        /// The user may do everything in the virtual host.
        case permit(user: String, virtualHost: String)
        /// The queue that has the policy's name holds at most so many messages.
        case putPolicy(String, virtualHost: String, maxLength: UInt64)
        /// Refused where the node knows none of the name.
        case deletePolicy(String, virtualHost: String)
    }

    let change: @Sendable (_ change: Change, _ node: Int) async throws -> Void
    let description: @Sendable (_ virtualHost: String, _ node: Int) async throws -> String?
    let maxLength: @Sendable (_ policy: String, _ virtualHost: String, _ node: Int) async throws -> UInt64?

    /// - Parameters:
    ///   - change: returns once the node has made the change.
    ///   - description: of a virtual host as the node has it; nil for none of the name.
    ///   - maxLength: of a policy as the node has it; nil for none of the name.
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
