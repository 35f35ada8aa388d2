import Gateway
import GatewayHost
import Hummingbird
package import ManagementFormat
package import NIOCore
package import NodeRuntime
import Primitives
import Replication
import Topology

/// Gives HTTP handlers access to the node by running closures on its main event loop, or on all loops for client state.
package struct NodeView: Sendable {
    private let broker: NIOLoopBound<NodeBroker>
    private let eventLoop: any EventLoop
    /// Updated by peer discovery.
    package let foreignNodes = ForeignNodes()
    let changeSerializer = ChangeSerializer()
    let lanes = ScanLanes()
    let queueIndex = MetadataCache { QueueIndex($0) }
    let logGroups = MetadataCache { ClusterHealth.logGroups(in: $0) }
    let metricsHistory: MetricsHistoryKeeper
    let faults: ConfigurationFaults
    /// The settings with which the node started, without secrets.
    let settings: JSON
    let failureTimeout: Interval

    /// Must be called on the node's main event loop.
    /// - Parameter historyMemory: the memory limit of the metrics history in bytes; 0 disables it.
    package init(
        _ broker: NodeBroker, eventLoop: any EventLoop, historyMemory: Int, faults: ConfigurationFaults, settings: JSON
    ) {
        self.settings = settings
        failureTimeout = broker.mainShard.failureTimeout
        self.faults = faults
        metricsHistory = MetricsHistoryKeeper(limit: historyMemory)
        self.broker = NIOLoopBound(broker, eventLoop: eventLoop)
        self.eventLoop = eventLoop
    }

    /// Runs a closure on the main event loop and returns its result.
    func read<Value: Sendable>(_ read: @escaping @Sendable (NodeBroker) throws -> Value) async throws -> Value {
        let broker = self.broker
        return try await eventLoop.submit { try read(broker.value) }.get()
    }

    func wait(_ start: @escaping @Sendable (NodeBroker) -> EventLoopFuture<Void>) async throws {
        let broker = self.broker
        try await eventLoop.flatSubmit { start(broker.value) }.get()
    }

    /// Runs `parts` on every event loop, and then `body` on the main loop with the results.
    func read<Part: Sendable, Value: Sendable>(
        at parts: @escaping @Sendable (GatewayLoop) -> [Part],
        _ body: @escaping @Sendable (NodeBroker, [Part]) throws -> Value
    ) async throws -> Value {
        let broker = self.broker
        return try await eventLoop.flatSubmit {
            broker.value.mapLoops(parts).flatMapThrowing { try body(broker.value, $0.flatMap { $0 }) }
        }.get()
    }

    /// Runs `parts` on every event loop, for the caller to process the results off the loops.
    func collect<Part: Sendable>(_ parts: @escaping @Sendable (GatewayLoop) -> [Part]) async throws -> [Part] {
        let broker = self.broker
        return try await eventLoop.flatSubmit { broker.value.mapLoops(parts) }.get().flatMap { $0 }
    }

    /// Calls `start` on the main event loop and waits for the result that it passes to its completion handler.
    ///
    /// - Throws: `Timeout` if there is no result within `limit`, or by default within `changeTimeout`.
    func ask<Value: Sendable>(
        within limit: TimeAmount? = nil,
        _ start: @escaping @Sendable (NodeBroker, @escaping (Result<Value, any Error>) -> Void) throws -> Void
    ) async throws -> Value {
        let broker = self.broker
        let eventLoop = self.eventLoop
        let limit = limit ?? .nanoseconds(Int64(changeTimeout.nanoseconds))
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

    /// An operation timed out. It may still take effect.
    struct Timeout: Error {}

    /// The timeout for a change, including any failover.
    var changeTimeout: Interval { .seconds(8) + failureTimeout }
}

extension NodeView {
    /// Proposes a metadata change and waits until this node has applied it.
    ///
    /// - Throws: `ProposeFailure` if no leader accepted it in time, `Timeout`, or 400 for an invalid command.
    func propose(
        _ command: @escaping @Sendable (NodeBroker) throws -> TopologyCommand
    ) async throws -> TopologyOutcome {
        try await ask { broker, done in
            let command = try command(broker)
            if let problem = command.problem { throw HTTPError(.badRequest, message: problem) }
            broker.propose(command) { done($0.mapError { $0 as any Error }) }
        }
    }

    /// Waits until this node's metadata includes every change that any node confirmed before this call.
    ///
    /// - Throws: `ProposeFailure` if no leader answered in time.
    func refresh() async throws {
        let isCurrent = try await ask { broker, done in
            broker.confirmMetadata { done(.success($0)) }
        }
        guard isCurrent else { throw ProposeFailure.unavailable }
    }

    /// Adds the list of accessible virtual hosts to a principal, so that other nodes can filter their answers.
    func listed(_ principal: Principal) async throws -> Principal {
        guard principal.authorization != nil else { return principal }
        return principal.listingVirtualHosts(in: try await read { $0.topology })
    }

    /// Waits until the user's login backend has answered every permission check that `checks` makes.
    func awaitAuthorization(
        for principal: Principal, in vhost: String, _ checks: @escaping @Sendable (Access, Topology) -> Void
    ) async throws {
        guard principal.authorization != nil else { return }
        try await ask { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            let access = Access(loop, principal, vhost: vhost)
            access.whenDecided({ checks(access, broker.topology) }, { done(.success(())) })
        }
    }

    /// Asks the user's login backend whether it may enter a virtual host, or each one if `name` is nil.
    func authorizeVirtualHosts(for principal: Principal, named name: String? = nil) async throws {
        try await awaitAuthorization(for: principal, in: name ?? "") { _, topology in
            for host in topology.virtualHosts where name?.hasSameBytes(as: host.name) ?? true {
                _ = principal.mayEnter(host.name, topology)
            }
        }
    }

    /// Runs a gateway operation for a user, without a connection.
    ///
    /// - Parameter namesPermission: whether an error names the missing permission. RabbitMQ's routes do not.
    /// - Throws: 404 or 401 for a missing or hidden virtual host, the gateway's refusal in short form, or `Timeout`.
    func runOperation<Value: Sendable>(
        in vhost: String, for principal: Principal, namesPermission: Bool = false,
        _ start: @escaping @Sendable (Operations, NodeBroker, @escaping Operations.Answer<Value>) throws -> Void
    ) async throws -> Value {
        do {
            return try await ask { broker, done in
                _ = try VirtualHosts.find(vhost, principal, broker)
                guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
                let access = Access(loop, principal, vhost: vhost)
                let operations = Operations(access, within: changeTimeout)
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
            if namesPermission, case .forbidden = refusal { throw HTTPError(refusal) }
            throw refusal.shortError
        }
    }
}
