package import Primitives
package import Topology

/// Executes one client request on queues, exchanges or bindings, with the same permission and limit checks for every
/// protocol.
///
/// The answer is called once, synchronously or later, on the broker's event loop. The local metadata replica may lag,
/// so a resource is reported as missing or locked only once the replica is known to be as recent as the request.
package struct Operations {
    package typealias Answer<Value> = (Result<Value, Refusal>) -> Void

    package let access: Access
    /// The channel whose sessions carry queue commands, in order with its publishes; nil if the caller has none.
    let channel: GatewayChannel?
    private let age: RequestArrival
    /// Until this time, a request that has changed nothing waits for the metadata's majority.
    private let retryDeadline: Instant
    /// Whether the caller still waits. Once it is false, no further step starts and the answer may never be called.
    package let isAwaited: () -> Bool

    /// - Parameter age: when the request arrived; nil for now.
    package init(on channel: GatewayChannel, age: RequestArrival? = nil, while isAwaited: @escaping () -> Bool) {
        access = channel.access
        self.channel = channel
        self.age = age ?? channel.gateway.currentArrival
        self.isAwaited = isAwaited
        // An operator is better served by a quick refusal that names the cause.
        retryDeadline =
            channel.connection.isManagementRequest
            ? .zero : channel.gateway.now + channel.gateway.configuration.operationTimeout
    }

    /// For a caller that has no connection and waits at most `timeout`.
    package init(_ access: Access, within timeout: Interval) {
        self.access = access
        channel = nil
        retryDeadline = .zero
        age = access.gateway.currentArrival
        let deadline = access.gateway.node.instant + timeout
        isAwaited = { access.gateway.node.instant < deadline }
    }

    var gateway: GatewayLoop { access.gateway }
    var topology: Topology { access.topology }
    var vhost: String { access.vhost }

    // MARK: Stale metadata

    /// Whether the local metadata replica may be older than the request.
    var mayHaveStaleMetadata: Bool { !gateway.freshness.covers(age) }

    /// Throws if the metadata may be stale, so that `attempt` retries the step after a metadata check.
    package func requireCurrentMetadata() throws(Refusal) {
        if mayHaveStaleMetadata { throw .noMetadata }
    }

    /// Runs the first step of an operation. Retries it if its refusal may be due to stale metadata, or to a permission
    /// that the user's login backend has not been asked about.
    func attempt<Value>(
        _ answer: @escaping Answer<Value>, rounds: Int = Access.roundLimit, _ step: @escaping () throws(Refusal) -> Void
    ) {
        do {
            try step()
        } catch {
            let retry = { if isAwaited() { attempt(answer, rounds: rounds - 1, step) } }
            if case .forbidden = error, rounds > 0, access.awaitDecisions(retry) { return }
            switch error {
            // A queue that appears exclusive to another connection may already have been deleted.
            case .notFound where mayHaveStaleMetadata, .locked where mayHaveStaleMetadata,
                .noMetadata where mayHaveStaleMetadata:
                afterMetadataSync(answer) { attempt(answer, step) }
            default: answer(.failure(error))
            }
        }
    }

    private func afterMetadataSync<Value>(_ answer: @escaping Answer<Value>, _ action: @escaping () -> Void) {
        gateway.confirmMetadata { isCurrent in
            guard isAwaited() else { return }
            if isCurrent { action() } else { retryOrRefuse(answer) { afterMetadataSync(answer, action) } }
        }
    }

    /// Gives up a moment before the channel's own timeout, whose message would not name the metadata.
    private func retryOrRefuse<Value>(_ answer: @escaping Answer<Value>, _ retry: @escaping () -> Void) {
        guard gateway.now + .milliseconds(500) < retryDeadline else { return answer(.failure(.noMetadata)) }
        gateway.node.schedule(after: .milliseconds(20)) { if isAwaited() { retry() } }
    }

    /// Looks up a queue, checks the user's permission and calls `use`, which must answer.
    ///
    /// - Parameter kind: the required permission; nil if any permission suffices.
    /// - Parameter use: calls `ifGone` instead of answering if the queue turns out to be deleted. If a new queue has
    ///   the name by then, `use` is called again for that queue.
    package func withQueue<Value>(
        _ name: String, _ kind: PermissionKind?, _ answer: @escaping Answer<Value>,
        _ use: @escaping (QueueRecord, _ ifGone: @escaping () -> Void) throws(Refusal) -> Void
    ) {
        attempt(answer) { () throws(Refusal) in
            let record = try access.queue(named: access.normalizedName(queue: name), kind)
            let isSynced = !mayHaveStaleMetadata
            try use(record) {
                guard isAwaited() else { return }
                guard !isSynced else { return answer(.failure(.missing(.queue(record.name, vhost: vhost)))) }
                afterMetadataSync(answer) { withQueue(name, kind, answer, use) }
            }
        }
    }

    // MARK: Metadata changes

    /// Proposes a metadata change. Calls `done` on success, and `answer` on failure.
    ///
    /// - Parameter restart: starts the operation again, with its permission checks, if it would have changed nothing
    ///   and the majority has returned.
    func propose<Value>(
        _ command: TopologyCommand, _ answer: @escaping Answer<Value>, restart: (() -> Void)? = nil,
        done: @escaping () -> Void
    ) {
        if let problem = command.problem { return answer(.failure(.conflict(problem))) }
        gateway.node.propose(command) { result in
            guard isAwaited() else { return }
            guard case .success(let outcome) = result else {
                guard let restart, topology.outcome(ofRepeating: command) != nil else {
                    return answer(.failure(.noMetadata))
                }
                return retryOrRefuse(answer) { afterMetadataSync(answer, restart) }
            }
            if let refusal = Refusal(outcome) { answer(.failure(refusal)) } else { done() }
        }
    }

    static func checkNotStream(_ record: QueueRecord, for operation: String) throws(Refusal) {
        guard record.type == .stream else { return }
        throw .unsupported(
            "\(operation) not supported by stream \(TopologyResource.queue(record.name, vhost: record.vhost)); "
                + "see `warren stream --help`")
    }

    static func checkNotReserved(_ kind: String, _ name: String) throws(Refusal) {
        guard name.utf8.starts(with: "amq.".utf8) else { return }
        throw .reserved("\(kind) name '\(name)' contains reserved prefix 'amq.*'")
    }
}
