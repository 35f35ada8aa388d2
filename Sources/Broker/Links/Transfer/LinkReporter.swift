import Gateway
import Logging
import Primitives

/// Keeps a link's status, and logs its changes. Repeated warnings are suppressed.
struct LinkReporter {
    /// The minimum interval between log messages about the same failure.
    private static let repeatAfter = Interval.seconds(60)

    var status: LinkStatus
    let name: String
    private let context: LinkContext
    private var lastLoggedAt: [String: Instant] = [:]
    /// Whether the last line said that the link moves messages.
    private var isLoggedAsRunning = false

    init(_ id: LinkID, _ context: LinkContext) {
        status = LinkStatus(id, since: context.gateway.node.wallTime)
        name =
            id.kind == .shovel
            ? "Shovel \(id.name)" : "Federation link (upstream: \(id.upstream), \(id.kind): \(id.name))"
        self.context = context
    }

    mutating func report(_ state: LinkStatus.State, reason: String?) {
        guard state != status.state || reason != status.reason else { return }
        if state != status.state { status.since = context.gateway.node.wallTime.milliseconds }
        status.state = state
        status.reason = reason
        switch state {
        case .failed: warn("link failed: \(reason ?? "")")
        case .blocked: warn("link is blocked by an alarm of its target: \(reason ?? "")")
        case .refused: warn("link is backing off, because its target refuses messages")
        case .running, .standby:
            if !isLoggedAsRunning { context.gateway.logger.info("link is running", metadata: status.id.metadata) }
            isLoggedAsRunning = true
        case .starting, .paused: break
        }
    }

    private mutating func warn(_ text: String) {
        let now = context.now
        lastLoggedAt = lastLoggedAt.filter { now - $0.value < LinkReporter.repeatAfter }
        guard lastLoggedAt[text] == nil, lastLoggedAt.count < 16 else { return }
        lastLoggedAt[text] = now
        isLoggedAsRunning = false
        context.gateway.logger.warning("\(text)", metadata: status.id.metadata)
    }
}

extension LinkID {
    var metadata: Logger.Metadata {
        var fields: Logger.Metadata = [kind.rawValue: "\(name)", "vhost": "\(vhost)"]
        if kind != .shovel { fields["upstream"] = "\(upstream)" }
        return fields
    }
}
