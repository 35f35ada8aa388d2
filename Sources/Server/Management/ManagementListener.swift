package import Gateway
import HummingbirdCore
import Logging
import NIOCore
import NIOHTTP1
package import NodeRuntime

/// Where the management API is served.
package struct ManagementListener: Sendable {
    /// The address that is listened on.
    package var address: ListenAddress
    /// For HTTPS; nil for plain HTTP.
    package var certificates: TLSCertificates?
    /// The local addresses at which other machines may read the metrics. A wildcard stands for all.
    package var metricsHosts: [String]

    package init(address: ListenAddress, certificates: TLSCertificates? = nil, metricsHosts: [String]) {
        self.address = address
        self.certificates = certificates
        self.metricsHosts = metricsHosts
    }

    /// As RabbitMQ calls it.
    var protocolName: String { certificates == nil ? "http" : "https" }

    /// What opens the connections that come here.
    var server: HTTPServerBuilder {
        HTTPServerBuilder { [certificates] in
            ManagementChannel(base: HTTP1Channel(responder: $0), certificates: certificates)
        }
    }
}

/// The framework's HTTP/1 with `HTTPConnectionRules`. TLS uses the certificate of the moment, where the framework's own
/// keeps its first one.
private struct ManagementChannel: ServerChildChannel {
    /// A connection on which nothing is asked or read for so long is closed.
    private static let idleLimit = TimeAmount.seconds(120)

    let base: HTTP1Channel
    let certificates: TLSCertificates?

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<HTTP1Channel.Value> {
        channel.eventLoop.makeCompletedFuture { try certificates?.addHandlers(to: channel, logger: logger) }
            .flatMap { _ in base.setup(channel: channel, logger: logger) }
            .flatMapThrowing { value in
                let pipeline = channel.pipeline.syncOperations
                let decoder = try pipeline.handler(type: ByteToMessageHandler<HTTPRequestDecoder>.self)
                try pipeline.addHandler(HTTPConnectionRules(idleLimit: Self.idleLimit), position: .after(decoder))
                return value
            }
    }

    func handle(value: HTTP1Channel.Value, logger: Logger) async { await base.handle(value: value, logger: logger) }
}
