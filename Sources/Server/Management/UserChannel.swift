import Gateway
import GatewayHost
import Hummingbird
import NIOCore
import NodeRuntime
import Primitives
import Replication
import Topology

/// A gateway channel for an HTTP request. It counts as a connection and a channel of the user. Calls must not overlap.
struct UserChannel: Sendable {
    fileprivate let view: NodeView
    fileprivate let session: NIOLoopBound<HTTPSession>

    /// - Throws: `Refusal`, `NodeView.Timeout`.
    @discardableResult
    func ask<Value: Sendable>(
        _ start: @escaping @Sendable (Operations, @escaping Operations.Answer<Value>) -> Void
    ) async throws -> Value {
        try await wait { session, done in start(Operations(on: session.channel) { session.isOpen }, done) }
    }

    /// Publishes a message and waits until its queues have answered. Throws like `ask`.
    func publish(_ body: Bytes, to exchange: String, key: String, properties: Bytes) async throws -> PublishOutcome {
        try await wait { session, done in
            session.onConfirm = { done(.success($0)) }
            session.channel.publisher.publish(body, to: exchange, key: key, properties: properties, mandatory: true) {
                if let refusal = $0 { done(.failure(refusal)) }
            }
        }
    }

    /// Settles all messages that this channel has fetched.
    func settle(_ settlement: Settlement) async throws {
        try await wait { session, done in done(.success(session.channel.settleHeld(settlement))) }
    }

    private func wait<Value: Sendable>(
        _ start: @escaping @Sendable (HTTPSession, @escaping Operations.Answer<Value>) -> Void
    ) async throws -> Value {
        try await view.ask { [session] _, done in
            if let failure = session.value.failure { throw failure }
            session.value.onFailure = { done(.failure($0)) }
            start(session.value) { done($0.mapError { $0 }) }
        }
    }
}

extension NodeView {
    /// Opens a channel in a virtual host for the request's user, and closes it after `work`.
    ///
    /// - Throws: 404 for a missing virtual host, 401 if the user may not enter it, 503 if the node accepts no clients,
    ///   `Refusal` at a limit, and the errors of `work`.
    func withChannel<Value: Sendable>(
        to vhost: String, _ context: ManagementContext, _ work: (UserChannel) async throws -> Value
    ) async throws -> Value {
        let principal = context.principal
        let endpoints = context.endpoints
        let session = try await read { broker in
            guard broker.topology.virtualHost(vhost) != nil || !principal.isMonitorOrAdmin else {
                throw HTTPError(.notFound, message: "vhost '\(vhost)' not found")
            }
            guard principal.mayEnter(vhost, broker.topology), let loop = broker.loop else {
                throw Refusals.accessRefused
            }
            guard let connection = loop.accept(.http, endpoints: endpoints) else {
                throw HTTPError(
                    .serviceUnavailable, message: "the node is shutting down or has reached its connection limit")
            }
            let session = try HTTPSession(connection, principal, vhost: vhost)
            return NIOLoopBound(session, eventLoop: broker.replication.eventLoop)
        }
        let result: Result<Value, any Error>
        do {
            result = .success(try await work(UserChannel(view: self, session: session)))
        } catch {
            result = .failure(error)
        }
        try await read { _ in session.value.end() }
        return try result.get()
    }
}

/// The protocol adapter for one HTTP request, with one channel. Confined to the main event loop.
final class HTTPSession: AdapterConnection, AdapterChannel {
    let protocolName = "HTTP"
    fileprivate let channel: GatewayChannel
    /// The completion handlers of the current call. Only the first result counts.
    fileprivate var onConfirm: ((PublishOutcome) -> Void)?
    fileprivate var onFailure: ((any Error) -> Void)?
    fileprivate private(set) var failure: (any Error)?

    fileprivate init(_ connection: GatewayConnection, _ principal: Principal, vhost: String) throws(Refusal) {
        do {
            try connection.open(vhost, as: principal)
            channel = try connection.openChannel()
        } catch {
            connection.disconnected()
            throw error
        }
        channel.publisher.confirms.mode = .confirming
        connection.adapter = self
        channel.adapter = self
    }

    fileprivate var isOpen: Bool { channel.connection.isOpen }

    fileprivate func end() {
        onConfirm = nil
        onFailure = nil
        channel.end()
        channel.connection.disconnected()
    }

    private func end(_ error: any Error) {
        failure = error
        onFailure?(error)
        end()
    }

    func shutDown(_ reason: String) { end(HTTPError(.serviceUnavailable, message: "CONNECTION_FORCED - \(reason)")) }
    func alarmChanged(to reason: String?) {}
    func describe(_ snapshot: inout ConnectionSnapshot) {}
    func fail(_ refusal: Refusal) { end(refusal) }
    func confirmsAreDue() { channel.connection.markDirty() }

    func flush() {
        var outcome: PublishOutcome?
        channel.publisher.confirms.take { outcome = $0.outcome }
        if let outcome { onConfirm?(outcome) }
    }
}

extension ManagementContext {
    /// The two ends of the request's socket, as the broker shows them.
    fileprivate var endpoints: ConnectionEndpoints {
        ConnectionEndpoints(
            peerHost: peer?.ipAddress ?? "unknown", peerPort: peer?.port ?? 0, host: local?.ipAddress ?? "unknown",
            port: local?.port ?? 0, origin: ClientOrigin(host: host))
    }
}
