import Gateway
import Logging
import Primitives

/// Connects to the source of a deleted or changed link once more, so that its role can delete what it declared there.
final class LinkCleanUp: LinkConnectionOwner {
    private let id: LinkID
    private let role: any LinkRole
    private let reason: CleanUpReason
    private let context: LinkContext
    private var untriedURIs: ArraySlice<LinkURI>
    private var connection: LinkConnection?
    private var done: (() -> Void)?
    private var closeDeadline: Instant?

    init(_ id: LinkID, role: any LinkRole, _ reason: CleanUpReason, _ context: LinkContext, done: @escaping () -> Void)
    {
        self.id = id
        self.role = role
        self.reason = reason
        self.context = context
        self.done = done
        untriedURIs = role.options.sourceURIs[...]
        connect()
    }

    private func connect() {
        connection = untriedURIs.popFirst().map { LinkConnection(to: $0, name: "Link clean-up", context, owner: self) }
    }

    func tick() {
        connection?.tick()
        if let closeDeadline, context.now > closeDeadline { abort() }
    }

    func abort() {
        connection.take()?.abort()
        done.take()?()
    }

    func opened(_: any EndConnection) {
        guard let connection else { return }
        role.cleanUp(connection, reason) { [self] in
            closeDeadline = context.now + .seconds(2)
            connection.close { [self] in done.take()?() }
        }
    }

    func failed(_ connection: any EndConnection, _ reason: String) {
        guard untriedURIs.isEmpty else { return connect() }
        context.gateway.logger.warning(
            "the queue of a deleted link may remain at \(connection.uri): \(reason)", metadata: id.metadata)
        abort()
    }

    func received(from connection: any EndConnection) {
        connection.deliveries = []
        connection.confirms = []
    }
}
