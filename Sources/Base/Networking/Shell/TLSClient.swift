package import NIOCore
package import NIOSSL
package import Primitives

/// Why TLS cannot be set up. The text contains neither a password nor anything that was read from a file.
package struct TLSSetupError: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// The TLS setup of outgoing connections. Making one reads files, so it must not happen on an event loop.
package final class TLSClient: Sendable {
    package enum PathSource: Sendable {
        /// The user who runs the process. A path may name a pipe, and errors show it.
        case local
        /// A user of the broker. Only regular files are opened.
        case remote
    }

    private let context: NIOSSLContext
    private let serverName: String?
    private let sendsServerName: Bool
    private let verifiesHostName: Bool

    /// Sets up TLS 1.2 or later.
    package convenience init(_ options: ClientTLSOptions, paths source: PathSource = .local) throws(TLSSetupError) {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.minimumTLSVersion = .tlsv12
        configuration.certificateVerification =
            !options.verifiesPeer ? .none : options.verifiesHostName ? .fullVerification : .noHostnameVerification
        if options.verifiesPeer, let path = options.authorityFile {
            let file = try PEMFile(path, option: "cacertfile", source: source)
            configuration.trustRoots = .certificates(try file.certificates())
        }
        if let path = options.certificateFile {
            var file = try PEMFile(path, option: "certfile", source: source)
            configuration.certificateChain = try file.certificates().map { .certificate($0) }
            if let path = options.keyFile { file = try PEMFile(path, option: "keyfile", source: source) }
            configuration.privateKey = .privateKey(try file.privateKey(password: options.keyPassword))
        }
        guard let context = try? NIOSSLContext(configuration: configuration) else {
            throw TLSSetupError(
                options.certificateFile == nil
                    ? "cannot load the trusted authorities" : "the private key does not belong to certfile")
        }
        self.init(context, configuration, serverName: options.serverName, sendsServerName: options.sendsServerName)
    }

    /// Accepts any configuration. The host name is checked if the configuration asks for full verification.
    package convenience init(configuration: TLSConfiguration, serverName: String?) throws {
        let context = try NIOSSLContext(configuration: configuration)
        self.init(context, configuration, serverName: serverName, sendsServerName: true)
    }

    private init(
        _ context: NIOSSLContext, _ configuration: TLSConfiguration, serverName: String?, sendsServerName: Bool
    ) {
        self.context = context
        self.serverName = serverName
        self.sendsServerName = sendsServerName
        verifiesHostName = configuration.certificateVerification == .fullVerification
    }

    /// Returns the handler for one connection. It holds all writes back until the server's name has been checked.
    ///
    /// - Parameter acceptsChain: replaces the library's verification of the server's chain, but not that of its name.
    package func handler(
        for host: String, acceptsChain: (([NIOSSLCertificate]) -> Bool)? = nil
    ) throws -> some ChannelHandler {
        let identity = ServerIdentity(serverName ?? host)
        if let acceptsChain {
            let checksName = verifiesHostName && (serverName != nil || identity.hostName != nil)
            return try NIOSSLClientHandler(
                context: context, serverHostname: sendsServerName || checksName ? identity.hostName : nil
            ) { chain, promise in
                let isNamed = !checksName || chain.first.map(identity.isConfirmed) == true
                promise.succeed(isNamed && acceptsChain(chain) ? .certificateVerified : .failed)
            }
        }
        // For a host that is an address, the library's comparison with the socket's peer is the whole check.
        guard verifiesHostName, serverName != nil || identity.hostName != nil else {
            return try NIOSSLClientHandler(context: context, serverHostname: sendsServerName ? identity.hostName : nil)
        }
        return try NIOSSLClientHandler._makeSSLClientHandler(context: context, serverHostname: identity.hostName) {
            certificate, channel in
            identity.isConfirmed(by: certificate)
                ? channel.eventLoop.makeSucceededVoidFuture()
                : channel.eventLoop.makeFailedFuture(NIOSSLExtraError.failedToValidateHostname)
        }
    }
}
