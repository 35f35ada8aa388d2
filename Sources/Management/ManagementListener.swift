package import Gateway
import HummingbirdCore
import Logging
import NIOCore

/// Where the management API is served.
package struct ManagementListener: Sendable {
    /// The address that is listened on.
    package var address: ListenAddress
    /// For HTTPS; nil for plain HTTP.
    package var certificates: TLSCertificates?

    /// A place for HTTP, or HTTPS with `certificates`.
    package init(address: ListenAddress, certificates: TLSCertificates? = nil) {
        self.address = address
        self.certificates = certificates
    }

    /// As RabbitMQ calls it.
    var protocolName: String { certificates == nil ? "http" : "https" }

    /// What opens the connections that come here.
    var server: HTTPServerBuilder {
        let configuration = HTTP1Channel.Configuration(idleTimeout: ManagementListener.idleLimit)
        guard let certificates else { return .http1(configuration: configuration) }
        return HTTPServerBuilder {
            HTTPSChannel(base: HTTP1Channel(responder: $0, configuration: configuration), certificates: certificates)
        }
    }

    /// A connection on which nothing is asked for so long is closed.
    private static let idleLimit = TimeAmount.seconds(120)
}

/// HTTP inside of TLS with the certificate of the moment, where the framework's own keeps its first one.
struct HTTPSChannel: ServerChildChannel {
    let base: HTTP1Channel
    let certificates: TLSCertificates

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<HTTP1Channel.Value> {
        channel.eventLoop.makeCompletedFuture {
            try certificates.addHandlers(to: channel, logger: logger)
        }.flatMap { base.setup(channel: channel, logger: logger) }
    }

    func handle(value: HTTP1Channel.Value, logger: Logger) async { await base.handle(value: value, logger: logger) }
}
