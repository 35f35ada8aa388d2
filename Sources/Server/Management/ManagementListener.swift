package import Gateway
import HummingbirdCore
import Logging
import NIOCore
import NIOHTTP1
package import NodeRuntime

package struct ManagementListener: Sendable {
    package var address: ListenAddress
    /// The certificates for HTTPS; nil for plain HTTP.
    package var certificates: TLSCertificates?
    /// The local addresses at which other machines may read the metrics. A wildcard stands for all.
    package var metricsHosts: [String]

    package init(address: ListenAddress, certificates: TLSCertificates? = nil, metricsHosts: [String] = []) {
        self.address = address
        self.certificates = certificates
        self.metricsHosts = metricsHosts
    }

    /// The listener's protocol name in RabbitMQ's API.
    var protocolName: String { certificates == nil ? "http" : "https" }

    var server: HTTPServerBuilder {
        HTTPServerBuilder { [certificates] in
            ManagementChannel(base: HTTP1Channel(responder: $0), certificates: certificates)
        }
    }
}

/// Hummingbird's HTTP/1 channel with `HTTPConnectionRules`, and with TLS that picks up reloaded certificates.
private struct ManagementChannel: ServerChildChannel {
    /// A connection is closed after the client has neither sent nor read anything for this long.
    private static let idleLimit = TimeAmount.seconds(120)

    let base: HTTP1Channel
    let certificates: TLSCertificates?

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<HTTP1Channel.Value> {
        channel.eventLoop.makeCompletedFuture {
            // Hummingbird reads ten buffers ahead of a request's handler, which a waiting upload then holds.
            let buffers = AdaptiveRecvByteBufferAllocator(minimum: 512, initial: 2_048, maximum: 8_192)
            try channel.syncOptions?.setOption(.recvAllocator, value: buffers)
            try certificates?.addHandlers(to: channel, logger: logger)
        }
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
