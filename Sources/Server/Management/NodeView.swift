import Gateway
import Hummingbird
package import NIOCore
package import NodeRuntime
import Primitives
import Topology

/// Looks into a node from outside of its event loops: a look is a visit to the main one that returns a value, and to
/// the others where it is about clients.
package struct NodeView: Sendable {
    private let broker: NIOLoopBound<NodeBroker>
    private let eventLoop: any EventLoop
    /// Peer discovery keeps this current.
    package let foreignNodes = ForeignNodes()
    let changeSerializer = ChangeSerializer()
    let lanes = ScanLanes()
    let keeper: HistoryKeeper
    let faults: ConfigurationFaults

    /// Called on the node's main event loop.
    /// - Parameter historyMemory: most bytes of the cluster's history; 0 for none.
    package init(_ broker: NodeBroker, eventLoop: any EventLoop, historyMemory: Int, faults: ConfigurationFaults) {
        self.faults = faults
        keeper = HistoryKeeper(limit: historyMemory)
        self.broker = NIOLoopBound(broker, eventLoop: eventLoop)
        self.eventLoop = eventLoop
    }

    /// Runs `look` on the main loop.
    func read<Value: Sendable>(_ read: @escaping @Sendable (NodeBroker) throws -> Value) async throws -> Value {
        let broker = self.broker
        return try await eventLoop.submit { try read(broker.value) }.get()
    }

    /// Starts something on the main loop and waits for its end.
    func wait(_ start: @escaping @Sendable (NodeBroker) -> EventLoopFuture<Void>) async throws {
        let broker = self.broker
        try await eventLoop.flatSubmit { start(broker.value) }.get()
    }

    /// Collects what all loops have of something, and runs `look` on the main one with it.
    func read<Part: Sendable, Value: Sendable>(
        at parts: @escaping @Sendable (GatewayLoop) -> [Part],
        _ body: @escaping @Sendable (NodeBroker, [Part]) throws -> Value
    ) async throws -> Value {
        let broker = self.broker
        return try await eventLoop.flatSubmit {
            broker.value.mapLoops(parts).flatMapThrowing { try body(broker.value, $0.flatMap { $0 }) }
        }.get()
    }

    /// Collects what all loops have of something, for the caller to process off the loops.
    func collect<Part: Sendable>(_ parts: @escaping @Sendable (GatewayLoop) -> [Part]) async throws -> [Part] {
        let broker = self.broker
        return try await eventLoop.flatSubmit { broker.value.mapLoops(parts) }.get().flatMap { $0 }
    }

    /// Calls `start` on the loop and waits for what it passes to its completion.
    ///
    /// - Throws: `Timeout` when nothing comes within `limit`.
    func ask<Value: Sendable>(
        within limit: TimeAmount,
        _ start: @escaping @Sendable (NodeBroker, @escaping (Result<Value, any Error>) -> Void) throws -> Void
    ) async throws -> Value {
        let broker = self.broker
        let eventLoop = self.eventLoop
        return try await eventLoop.flatSubmit {
            let promise = eventLoop.makePromise(of: Value.self)
            let timeout = eventLoop.scheduleTask(in: limit) { promise.fail(Timeout()) }
            promise.futureResult.whenComplete { _ in timeout.cancel() }
            do {
                try start(broker.value) { promise.completeWith($0) }
            } catch {
                promise.fail(error)
            }
            return promise.futureResult
        }.get()
    }

    /// Suspends the caller on the event loop's monotonic timer. `Task.sleep` can hang under libfaketime.
    func pause(for time: Interval) async throws {
        try await eventLoop.scheduleTask(in: .nanoseconds(Int64(time.nanoseconds))) {}.futureResult.get()
    }

    /// Nobody answered in time; what was asked for may still happen.
    struct Timeout: Error {}

    /// How long a change may take, elections included.
    static let changeLimit = TimeAmount.seconds(8)
    private static let changeTimeout = Interval(nanoseconds: UInt64(changeLimit.nanoseconds))
}

extension NodeView {
    /// Proposes a change of the metadata and waits until this node has applied it.
    ///
    /// - Throws: `ProposeFailure` when no leader took it in time, `Timeout`, 400 for what the metadata cannot hold.
    func propose(
        _ command: @escaping @Sendable (NodeBroker) throws -> TopologyCommand
    ) async throws -> TopologyOutcome {
        try await ask(within: NodeView.changeLimit) { broker, done in
            let command = try command(broker)
            if let problem = command.problem { throw HTTPError(.badRequest, message: problem) }
            broker.propose(command) { done($0.mapError { $0 as any Error }) }
        }
    }

    /// Waits until this node's copy of the metadata shows all that any node has answered before this call.
    ///
    /// - Throws: `ProposeFailure` when nobody could say so in time.
    func refresh() async throws {
        let isCurrent = try await ask(within: NodeView.changeLimit) { broker, done in
            broker.confirmMetadata { done(.success($0)) }
        }
        guard isCurrent else { throw ProposeFailure.unavailable }
    }

    /// The principal in the form in which other nodes can tell what it may see.
    func listed(_ principal: Principal) async throws -> Principal {
        guard principal.authorization != nil else { return principal }
        return principal.listingVirtualHosts(in: try await read { $0.topology })
    }

    /// Waits until `checks` needs no more answers from the user's login backend.
    func decide(
        for principal: Principal, in vhost: String, _ checks: @escaping @Sendable (Access, Topology) -> Void
    ) async throws {
        guard principal.authorization != nil else { return }
        try await ask(within: NodeView.changeLimit) { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            let access = Access(loop, principal, vhost: vhost)
            access.whenDecided({ checks(access, broker.topology) }, { done(.success(())) })
        }
    }

    /// Asks the user's login backend whether it may enter a virtual host, or each one if `name` is nil.
    func decideVirtualHosts(for principal: Principal, named name: String? = nil) async throws {
        try await decide(for: principal, in: name ?? "") { _, topology in
            for host in topology.virtualHosts where name?.hasSameBytes(as: host.name) ?? true {
                _ = principal.mayEnter(host.name, topology)
            }
        }
    }

    /// Has the gateway do something for a user, without a connection.
    ///
    /// - Throws: 404 or 401 for a virtual host that he does not see, the refusal in few words, `Timeout`.
    func operate<Value: Sendable>(
        in vhost: String, for principal: Principal,
        _ start: @escaping @Sendable (Operations, NodeBroker, @escaping Operations.Answer<Value>) throws -> Void
    ) async throws -> Value {
        do {
            return try await ask(within: NodeView.changeLimit) { broker, done in
                _ = try VirtualHosts.find(vhost, principal, broker)
                guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
                let access = Access(loop, principal, vhost: vhost)
                let operations = Operations(access, within: NodeView.changeTimeout)
                func attempt() {
                    do {
                        try start(operations, broker) { done($0.mapError { $0 }) }
                    } catch Refusal.forbidden where operations.isAwaited() && access.awaitDecisions(attempt) {
                        // The checks are repeated when the user's login backend has answered.
                    } catch {
                        done(.failure(error))
                    }
                }
                attempt()
            }
        } catch let refusal as Refusal {
            throw refusal.terse
        }
    }
}
