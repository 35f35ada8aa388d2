package import Logging
package import NIOCore
import NIOPosix
package import NIOSSL
import Synchronization

/// The certificates of a section of the configuration. The files are read again from time to time: new connections get
/// what they hold then.
package final class TLSCertificates: Sendable {
    /// What the files hold.
    private struct Contents: Hashable, Sendable {
        var chain: [NIOSSLCertificate]
        var key: NIOSSLPrivateKey
        var authorities: [NIOSSLCertificate]
    }

    private struct State: Sendable {
        var contents: Contents
        var context: NIOSSLContext
        /// Why the files cannot be used now: logged once.
        var trouble: ConfigurationError?
    }

    private static let interval = TimeAmount.seconds(5)
    /// Of TLS 1.2, one suite for each kind of key. Among several the client would choose, as the library takes no order
    /// from a server; each client of TLS 1.2 has these.
    private static let suites: [NIOTLSCipher] = [
        .TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, .TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ]

    private let options: TLSOptions
    private let state: Mutex<State>

    /// Reads the files.
    ///
    /// - Throws: with the key of the file that cannot be used.
    package init(_ options: TLSOptions) throws(ConfigurationError) {
        self.options = options
        let contents = try TLSCertificates.read(options)
        state = Mutex(State(contents: contents, context: try TLSCertificates.context(contents, options)))
    }

    /// The file with the certificates.
    package var file: String { options.certificateFile ?? "" }
    /// Until when all of them hold, in seconds since 1970.
    package var end: Int { state.withLock { $0.contents.chain }.map { Int($0.notValidAfter) }.min() ?? 0 }

    /// For the next connection.
    package var context: NIOSSLContext { state.withLock { $0.context } }

    /// Reads the files again. While they cannot be used, what was there before holds.
    package func reload(logger: Logger) {
        do throws(ConfigurationError) {
            let contents = try TLSCertificates.read(options)
            guard contents != state.withLock({ $0.contents }) else {
                return state.withLock { $0.trouble = nil }
            }
            let context = try TLSCertificates.context(contents, options)
            state.withLock { $0 = State(contents: contents, context: context) }
            logger.info("loaded a new certificate", metadata: ["section": "\(options.section)"])
        } catch {
            let isKnown = state.withLock { state in
                defer { state.trouble = error }
                return state.trouble == error
            }
            if !isKnown { logger.error("cannot reload the certificate; keeping the current one: \(error)") }
        }
    }

    /// Reloads every few seconds until the loop ends, on threads that may wait for the disk.
    package func watch(on eventLoop: any EventLoop, logger: Logger) {
        let interval = TLSCertificates.interval
        eventLoop.scheduleRepeatedAsyncTask(initialDelay: interval, delay: interval) { [self] _ in
            NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) { [self] in reload(logger: logger) }
        }
    }

    /// A context and the certificate that it presents. They are read together because the files can be reloaded.
    typealias Side = (context: NIOSSLContext, certificate: NIOSSLCertificate?)

    /// This node's side of a connection that it accepts.
    var serverSide: Side { state.withLock { ($0.context, $0.contents.chain.first) } }

    /// Makes this node's side of a connection to another node, whose certificate the authorities must have signed.
    func makeClientSide() throws -> Side {
        let contents = state.withLock { $0.contents }
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.certificateChain = contents.chain.map { .certificate($0) }
        configuration.privateKey = .privateKey(contents.key)
        configuration.trustRoots = .certificates(contents.authorities)
        configuration.certificateVerification = .noHostnameVerification
        configuration.minimumTLSVersion = .tlsv12
        return (try NIOSSLContext(configuration: configuration), contents.chain.first)
    }

    // MARK: Files

    private static func read(_ options: TLSOptions) throws(ConfigurationError) -> Contents {
        Contents(
            chain: try read(options.certificateFile, "\(options.section).certfile") {
                try NIOSSLCertificate.fromPEMFile($0)
            },
            key: try read(options.keyFile, "\(options.section).keyfile") { file in
                guard let password = options.password else { return try NIOSSLPrivateKey(file: file, format: .pem) }
                return try NIOSSLPrivateKey(file: file, format: .pem) { $0(password.utf8) }
            },
            authorities: options.verifiesPeer
                ? try read(options.authorityFile, "\(options.section).cacertfile") {
                    try NIOSSLCertificate.fromPEMFile($0)
                } : [])
    }

    private static func read<Value>(
        _ file: String?, _ key: String, _ parse: (String) throws -> Value
    ) throws(ConfigurationError) -> Value {
        guard let file else { throw ConfigurationError("\(key): TLS needs this file") }
        do {
            return try parse(file)
        } catch {
            throw ConfigurationError("\(key) = \(file): not a usable PEM file: \(error)")
        }
    }

    private static func context(
        _ contents: Contents, _ options: TLSOptions
    ) throws(ConfigurationError) -> NIOSSLContext {
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: contents.chain.map { .certificate($0) }, privateKey: .privateKey(contents.key))
        configuration.minimumTLSVersion = options.versions.min().map(version) ?? .tlsv12
        configuration.maximumTLSVersion = options.versions.max().map(version)
        if !options.ciphers.isEmpty {
            configuration.cipherSuites = options.ciphers.joined(separator: ":")
        } else if configuration.minimumTLSVersion == .tlsv12 {
            configuration.cipherSuiteValues = suites
        }
        if options.verifiesPeer {
            configuration.trustRoots = .certificates(contents.authorities)
            configuration.certificateVerification =
                options.requiresCertificate ? .noHostnameVerification : .optionalVerification
            configuration.sendCANameList = true
        }
        do {
            return try NIOSSLContext(configuration: configuration)
        } catch {
            throw ConfigurationError(
                "\(options.section): the certificate and key cannot be used for a TLS server: \(error)")
        }
    }

    private static func version(_ name: TLSVersionName) -> TLSVersion {
        switch name {
        case .tls10: .tlsv1
        case .tls11: .tlsv11
        case .tls12: .tlsv12
        case .tls13: .tlsv13
        }
    }
}
