package import Primitives
package import Topology

/// One request of a client about queues, exchanges and bindings, with every check of rights and limits: the same
/// whichever adapter it came by.
///
/// The answer comes once, at once or later, on the broker's event loop. This node's copy of the metadata may be behind:
/// nobody hears that something is not there, or is another's, before the copy is known to be as new as his request.
package struct Operations {
    package typealias Answer<Value> = (Result<Value, Refusal>) -> Void

    package let access: Access
    /// Whose sessions the commands for queues go by, behind its publishes; nil for somebody without one.
    let channel: GatewayChannel?
    private let age: MetadataAge
    /// Once this says no, nothing more is begun, and there may be no answer.
    package let isAwaited: () -> Bool

    /// - Parameter age: when the request came; nil for now.
    package init(on channel: GatewayChannel, age: MetadataAge? = nil, while isAwaited: @escaping () -> Bool) {
        access = channel.access
        self.channel = channel
        self.age = age ?? channel.broker.metadataAge
        self.isAwaited = isAwaited
    }

    /// For somebody without a connection, who waits so long.
    package init(_ access: Access, within timeout: Interval) {
        self.access = access
        channel = nil
        age = access.broker.metadataAge
        let deadline = access.broker.node.instant + timeout
        isAwaited = { access.broker.node.instant < deadline }
    }

    var broker: BrokerLoop { access.broker }
    var topology: Topology { access.topology }
    var vhost: String { access.vhost }

    // MARK: Metadata that may be behind

    /// What this node does not find may be there.
    var mayBeBehind: Bool { !broker.certainty.covers(age) }

    /// Has `attempt` begin anew by a copy of the metadata that is as new as the request, unless this one is.
    func checkCurrent() throws(Refusal) {
        if mayBeBehind { throw .noMetadata }
    }

    /// Takes the first step of an operation. It is taken again if its refusal may be due to stale metadata, or to a
    /// permission that the user's backend has not been asked about.
    func attempt<Value>(
        _ answer: @escaping Answer<Value>, rounds: Int = Access.roundLimit, _ step: @escaping () throws(Refusal) -> Void
    ) {
        do {
            try step()
        } catch {
            let retry = { if isAwaited() { attempt(answer, rounds: rounds - 1, step) } }
            if case .forbidden = error, rounds > 0, access.awaitDecisions(retry) { return }
            switch error {
            // The queue that is exclusive to another connection may be gone as well.
            case .notFound where mayBeBehind, .locked where mayBeBehind, .noMetadata where mayBeBehind:
                whenSure(answer) { attempt(answer, step) }
            default: answer(.failure(error))
            }
        }
    }

    private func whenSure<Value>(_ answer: @escaping Answer<Value>, _ action: @escaping () -> Void) {
        broker.confirmMetadata { isCurrent in
            guard isAwaited() else { return }
            if isCurrent { action() } else { answer(.failure(.noMetadata)) }
        }
    }

    /// Finds a queue that the user may use so, and has `use` do something there and answer.
    ///
    /// - Parameters:
    ///   - kind: nil when any right will do.
    ///   - use: calls `ifGone` in place of an answer when the queue turns out to be deleted. Its name may lead to
    ///     another one since, for which `use` is called again.
    package func withQueue<Value>(
        _ name: String, _ kind: PermissionKind?, _ answer: @escaping Answer<Value>,
        _ use: @escaping (QueueRecord, _ ifGone: @escaping () -> Void) throws(Refusal) -> Void
    ) {
        attempt(answer) { () throws(Refusal) in
            let record = try access.queue(named: access.plain(queue: name), kind)
            let isSure = !mayBeBehind
            try use(record) {
                guard isAwaited() else { return }
                guard !isSure else { return answer(.failure(.missing(.queue(record.name, vhost: vhost)))) }
                whenSure(answer) { withQueue(name, kind, answer, use) }
            }
        }
    }

    // MARK: Changing

    /// Asks the metadata for a change; `done` is called when it is made, `answer` when it is not.
    func propose<Value>(_ command: TopologyCommand, _ answer: @escaping Answer<Value>, done: @escaping () -> Void) {
        if let problem = command.problem { return answer(.failure(.conflict(problem))) }
        broker.node.propose(command) { result in
            guard isAwaited() else { return }
            guard case .success(let outcome) = result else { return answer(.failure(.noMetadata)) }
            if let refusal = Refusal(outcome) { answer(.failure(refusal)) } else { done() }
        }
    }

    /// Refuses an operation that would take messages out of a stream.
    static func checkNotStream(_ record: QueueRecord, for operation: String) throws(Refusal) {
        guard record.type == .stream else { return }
        throw .unsupported(
            "\(operation) not supported by stream \(TopologyResource.queue(record.name, vhost: record.vhost)); "
                + "see `warren stream --help`")
    }

    /// Names that begin with `amq.` are the broker's.
    static func checkNotReserved(_ kind: String, _ name: String) throws(Refusal) {
        guard name.utf8.starts(with: "amq.".utf8) else { return }
        throw .reserved("\(kind) name '\(name)' contains reserved prefix 'amq.*'")
    }
}
