import Gateway
import HTTPTypes
import Hummingbird
import NIOCore

/// Decides who may read the metrics on a management listener.
struct MetricsAccess {
    let listeners: [ManagementListener]
    let login: RequestAuthentication

    /// - Parameter namesObjects: whether the page names virtual hosts, queues or links.
    func serve(
        _ request: Request, _ context: ManagementContext, namesObjects: Bool, _ page: () async throws -> Response
    ) async throws -> Response {
        if context.origin(of: request) != .loopback { try checkAddress(context) }
        guard namesObjects else { return try await page() }
        guard request.headers[.authorization] != nil else {
            throw HTTPError(
                .unauthorized, headers: [.wwwAuthenticate: "Basic realm=\"RabbitMQ Management\""],
                message: "log in with the tag 'monitoring', or set prometheus.tcp.port = 15692 and scrape that port")
        }
        return try await login.handle(request, context: context) { _, context in
            try context.principal.checkMonitor()
            return try await page()
        }
    }

    private func checkAddress(_ context: ManagementContext) throws {
        let matchingListeners = listeners.filter { $0.address.port == context.local?.port || $0.address.port == 0 }
        let isServed = matchingListeners.allSatisfy { listener in
            listener.metricsHosts.contains { ["::", "0.0.0.0"].contains($0) || context.hasArrived(at: $0) }
        }
        guard isServed, !matchingListeners.isEmpty else {
            throw HTTPError(.forbidden, message: "the prometheus.* settings do not allow metrics at this address")
        }
    }
}
