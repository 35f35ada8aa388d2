package import Logging
package import NIOCore
import NIOSSL

extension TLSCertificates {
    /// Adds the TLS handlers to a client's pipeline. Call it before adding the protocol's handlers.
    package func addHandlers(to channel: any Channel, logger: Logger) throws {
        let pipeline = channel.pipeline.syncOperations
        try pipeline.addHandler(makeServerHandler())
        try pipeline.addHandler(HandshakeErrorLogger(logger))
    }
}

private final class HandshakeErrorLogger: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let logger: Logger

    init(_ logger: Logger) { self.logger = logger }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if case .handshakeFailed(let failure)? = error as? NIOSSLError,
            let reason = HandshakeErrorLogger.reason(failure)
        {
            let isPlaintextClient = ["HTTP_REQUEST", "HTTPS_PROXY_REQUEST", "WRONG_VERSION_NUMBER"].contains(reason)
            logger.warning(
                "connection refused: TLS: \(reason)\(isPlaintextClient ? "; the client seems not to use TLS" : "")",
                metadata: context.logFields)
        }
        context.fireErrorCaught(error)
    }

    /// BoringSSL's name for the error, such as `CERTIFICATE_VERIFY_FAILED`, without codes and source locations. Nil if
    /// the client simply disconnected, as TCP health checks do.
    private static func reason(_ failure: BoringSSLError) -> String? {
        let text = "\(failure)"
        guard let prefixRange = text.firstRange(of: "OPENSSL_internal:") else { return nil }
        return String(text[prefixRange.upperBound...].prefix { $0.isLetter || $0.isNumber || $0 == "_" })
    }
}
