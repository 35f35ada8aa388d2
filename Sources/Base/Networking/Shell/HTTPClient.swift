package import NIOCore
import NIOHTTP1

/// Sends requests over a pool of connections. It follows no redirects, and uses no proxy.
package final class HTTPClient: Sendable {
    private struct IdleConnection: Sendable {
        let connection: HTTPConnection
        let expiry: Scheduled<Void>
    }

    private static let responseLimit = 1 << 20
    private static let idleLimit = 16
    /// Shorter than the time after which NAT gateways and load balancers usually forget a connection.
    private static let idleTimeout = TimeAmount.seconds(30)
    private static let longestRetryDelay = TimeAmount.seconds(2)

    private let tls: TLSClient
    private let eventLoop: any EventLoop
    /// By origin, with the most recently used connection last.
    private let idleConnections: NIOLoopBoundBox<[String: [IdleConnection]]>

    package init(tls: TLSClient, eventLoop: any EventLoop) {
        self.tls = tls
        self.eventLoop = eventLoop
        idleConnections = .makeBoxSendingValue([:], eventLoop: eventLoop)
    }

    /// Sends a request. It can be called from any thread, and fails with a ``NetworkFailure``.
    package func send(_ request: HTTPRequest, deadline: NIODeadline) -> EventLoopFuture<HTTPResponse> {
        eventLoop.flatSubmit { [self] in
            guard request.isRepeatable, let idleConnection = idleConnections.value[request.url.origin]?.popLast() else {
                return sendOnNewConnection(request, deadline)
            }
            idleConnection.expiry.cancel()
            return send(request, reusing: idleConnection.connection, deadline)
        }
    }

    /// A middlebox may have dropped an idle connection without a reset, which looks the same as a slow server. So the
    /// request is repeated on a new connection after a third of its timeout at most, and the first of the two responses
    /// counts.
    private func send(
        _ request: HTTPRequest, reusing connection: HTTPConnection, _ deadline: NIODeadline
    ) -> EventLoopFuture<HTTPResponse> {
        let result = eventLoop.makePromise(of: HTTPResponse.self)
        let needsRetry = eventLoop.makePromise(of: Bool.self)
        let delay = min(.nanoseconds((deadline - .now()).nanoseconds / 3), HTTPClient.longestRetryDelay)
        let timer = eventLoop.scheduleTask(in: delay) { [self] in
            // Close the other idle connections too, because they have been idle for even longer.
            for other in idleConnections.value.removeValue(forKey: request.url.origin) ?? [] {
                other.expiry.cancel()
                other.connection.close()
            }
            needsRetry.succeed(true)
        }
        let first = exchange(request, on: connection, deadline)
        first.cascadeSuccess(to: result)
        first.whenComplete { outcome in
            timer.cancel()
            needsRetry.succeed((try? outcome.get()) == nil)
        }
        needsRetry.futureResult.whenSuccess { [self] isNeeded in
            guard isNeeded else { return }
            let second = sendOnNewConnection(request, deadline)
            second.cascadeSuccess(to: result)
            first.whenFailure { _ in second.cascadeFailure(to: result) }
        }
        return result.futureResult
    }

    private func sendOnNewConnection(_ request: HTTPRequest, _ deadline: NIODeadline) -> EventLoopFuture<HTTPResponse> {
        let origin = request.url.origin
        return HTTPConnection.open(
            to: request.url, tls: tls, connectTimeout: max(deadline - .now(), .milliseconds(1)),
            responseLimit: HTTPClient.responseLimit, on: eventLoop
        ).flatMap { [self] connection in
            connection.channel.closeFuture.whenComplete { [self] _ in removeIdle(connection, of: origin) }
            return exchange(request, on: connection, deadline)
        }
    }

    private func exchange(
        _ request: HTTPRequest, on connection: HTTPConnection, _ deadline: NIODeadline
    ) -> EventLoopFuture<HTTPResponse> {
        let origin = request.url.origin
        let timer = eventLoop.scheduleTask(deadline: deadline) { connection.close(because: .responseTimeout) }
        return connection.send(request).always { [self] result in
            timer.cancel()
            guard case .success(let response) = result, response.head.isKeepAlive, connection.isOpen,
                idleConnections.value[origin]?.count ?? 0 < HTTPClient.idleLimit
            else { return connection.close() }
            let expiry = eventLoop.scheduleTask(in: HTTPClient.idleTimeout) { connection.close() }
            idleConnections.value[origin, default: []].append(IdleConnection(connection: connection, expiry: expiry))
        }
    }

    private func removeIdle(_ connection: HTTPConnection, of origin: String) {
        var remaining = idleConnections.value[origin] ?? []
        if let index = remaining.firstIndex(where: { $0.connection.channel === connection.channel }) {
            remaining.remove(at: index).expiry.cancel()
        }
        idleConnections.value[origin] = remaining.isEmpty ? nil : remaining
    }
}
