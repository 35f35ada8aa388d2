package import AMQPClient
import NIOCore
package import Primitives

/// How a client reaches the broker.
package struct ClientPlan: Sendable {
    package var wire = WireProtocol.amqp
    /// In the order in which they are tried.
    package var addresses: [ClientSettings]
    /// What the broker's management API shows, and MQTT's client ID.
    let name: String
    /// The pause before the next address is tried; nil if a failure is final.
    package var retryDelay: Interval?
    /// How long the client waits for an answer before it tries the next address; nil for no limit.
    package var patience: Interval?

    /// - Parameter first: the index of the first address to try, modulo their number.
    package init(
        _ name: String, _ addresses: [ClientSettings], first: Int = 0, wire: WireProtocol = .amqp,
        retryDelay: Interval? = .milliseconds(50), patience: Interval? = nil
    ) {
        (self.name, self.wire, self.retryDelay, self.patience) = (name, wire, retryDelay, patience)
        let wait = Int64(patience?.inMilliseconds ?? 0)
        self.addresses = addresses.indices.map {
            var address = addresses[(first + $0) % addresses.count].named(name)
            guard retryDelay != nil else { return address }
            // A missed heartbeat must not end a wait that the patience allows.
            (address.connectTimeoutMilliseconds, address.heartbeat) = (
                max(1_000, wait / 2), UInt16(max(4, wait / 1_000))
            )
            return address
        }
    }
}

extension ClientSettings {
    /// Returns these settings with a connection name, which the broker's management API shows.
    package func named(_ name: String, connectTimeoutMilliseconds: Int64 = 5_000) -> ClientSettings {
        var settings = self
        (settings.name, settings.connectTimeoutMilliseconds) = (name, connectTimeoutMilliseconds)
        return settings
    }
}

/// A client of any protocol, which moves to the next address when its connection fails. It lives on its event loop,
/// except for the `async` methods.
package final class LoadClient: @unchecked Sendable {
    package let plan: ClientPlan
    let eventLoop: any EventLoop
    /// Nil between two attempts.
    private(set) var connection: (any LoadConnection)?
    /// Whether `prepare` has finished on the current connection.
    package private(set) var isReady = false
    package private(set) var isClosed = false
    /// Whether a connection or an attempt has failed. The owner may reset it.
    package var hasFailed = false
    /// Keeps the client at its current address.
    package var isPinned = false
    /// The number of connections that have ended after their login.
    package private(set) var losses = 0
    package private(set) var lastError: String?
    /// The broker's first violation of its protocol.
    package private(set) var violation: String?
    package private(set) var repeatedConfirms: UInt64 = 0
    /// Set when the broker reports that a queue does not exist. The owner may reset it.
    package var lacksQueue = false

    /// Sets the callbacks before the login, right after which a resumed session gets its messages and confirms.
    var observe: (any LoadConnection) -> Void = { _ in }
    var prepare: @Sendable (any LoadConnection) async throws -> Void = { _ in }
    package var onReady: () -> Void = {}
    /// Called when a connection has ended after its login, with whether the broker may not have noticed that.
    package var onLoss: (_ isUnnoticed: Bool) -> Void = { _ in }
    /// Called every 20 milliseconds.
    package var onTick: () -> Void = {}

    private var position = 0
    private var openedAt: Instant?
    private var setupFailure: String?
    private var session: MQTTClient?
    private var ticks: RepeatedTask?

    package convenience init(_ plan: ClientPlan, of load: Load) { self.init(plan, of: load, on: Load.eventLoop) }

    init(_ plan: ClientPlan, of load: Load, on eventLoop: any EventLoop) {
        (self.plan, self.eventLoop) = (plan, eventLoop)
        load.clients.append(self)
    }

    package var address: ClientSettings { plan.addresses[position] }
    /// Nil unless an AMQP 0-9-1 connection is open.
    package var channel: AMQPChannel? { (connection as? AMQPLoadConnection)?.channel }

    /// Connects in the background.
    package func start() { Task { try? await connect() } }

    /// Makes one attempt. If it fails, the next one follows in the background as the plan says.
    ///
    /// - Throws: `setupFailed`.
    package func connect() async throws {
        guard let (connection, address) = try await eventLoop.submit({ self.beginAttempt() }).get() else { return }
        do {
            try await connection.open(address)
            eventLoop.execute { self.openedAt = .now() }
            try await prepare(connection)
            try await eventLoop.submit { [self] in
                if isClosed || setupFailure != nil { throw ClientError.closed }
                isReady = true
                onReady()
            }.get()
        } catch {
            let reason = try await eventLoop.submit { self.end(self.setupFailure ?? "\(error)") }.get()
            throw BenchError.setupFailed("\(plan.name) cannot connect with \(plan.wire.name) to \(address): \(reason)")
        }
    }

    private func beginAttempt() -> (any LoadConnection, ClientSettings)? {
        guard !isClosed else { return nil }
        let connection = session ?? plan.wire.makeConnection(named: plan.name, on: eventLoop)
        (self.connection, session, setupFailure) = (connection, connection as? MQTTClient, nil)
        // While `connect` is under way, only that ends the attempt.
        connection.onClose = { [self] in if isReady { end($0) } else { setupFailure = setupFailure ?? $0 } }
        observe(connection)
        guard ticks == nil else { return (connection, address) }
        ticks = eventLoop.scheduleRepeatedTask(initialDelay: .milliseconds(20), delay: .milliseconds(20)) { [self] _ in
            if !isReady, let openedAt, let patience = plan.patience, .now() - openedAt > patience { drop("no answer") }
            onTick()
        }
        return (connection, address)
    }

    /// Ends the current connection at once, so that the client moves on.
    package func drop(_ reason: String) { if !isClosed { connection?.end(reason) } }

    /// Records a violation of the protocol, and drops the connection.
    package func fail(_ violation: String) {
        self.violation = self.violation ?? violation
        drop(violation)
    }

    @discardableResult
    private func end(_ reason: String) -> String {
        guard let connection = connection.take() else { return reason }
        connection.removeCallbacks()
        connection.end(reason)
        isReady = false
        violation = violation ?? connection.violation
        repeatedConfirms += connection.repeatedConfirms
        guard !isClosed else { return reason }
        (lastError, hasFailed, lacksQueue) = (reason, true, lacksQueue || connection.refusalCode == 404)
        if openedAt.take() != nil {
            losses += 1
            onLoss(connection.refusalCode == nil)
        }
        guard let delay = plan.retryDelay else { return reason }
        if !isPinned { position = (position + 1) % plan.addresses.count }
        eventLoop.scheduleTask(in: .nanoseconds(Int64(delay.nanoseconds))) { self.start() }
        return reason
    }

    /// Closes the connection for good, and returns whether the broker has answered that.
    @discardableResult
    package func close() async -> Bool {
        let open = try? await eventLoop.submit { [self] () -> (any LoadConnection)? in
            guard !exchange(&isClosed, with: true) else { return nil }
            ticks?.cancel()
            (onReady, onLoss, onTick) = ({}, { _ in }, {})
            if !isReady { connection?.end("closed") }
            return isReady ? connection : nil
        }.get()
        guard let open else { return false }
        let isAnswered = await open.close()
        _ = try? await eventLoop.submit { self.end("closed") }.get()
        return isAnswered
    }
}
