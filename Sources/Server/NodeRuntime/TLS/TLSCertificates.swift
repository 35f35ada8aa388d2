package import Gateway
package import Logging
package import NIOCore
import NIOPosix
import NIOSSL
import Networking
import Synchronization

/// The certificates of one configuration section. New connections use the latest periodic reload of the files.
package final class TLSCertificates: Sendable {
    /// The parsed certificate, key and CA files.
    private struct Contents: Hashable, Sendable {
        var chain: [NIOSSLCertificate]
        var key: NIOSSLPrivateKey
        var authorities: [NIOSSLCertificate]
    }

    private struct State: Sendable {
        var contents: Contents
        var context: NIOSSLContext
        var trustStore: TrustStore?
        var verifier: ChainVerifier?
        var loggedProblems: Set<String> = []
        /// The current reload error, kept so that it is logged only once.
        var lastError: ConfigurationError?
    }

    private static let reloadInterval = TimeAmount.seconds(5)
    /// The default TLS 1.2 cipher suites, one for each key type. The library cannot enforce a server's order of
    /// preference, so with more suites the client would choose. All TLS 1.2 clients support these.
    private static let defaultCipherSuites: [NIOTLSCipher] = [
        .TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, .TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    ]

    private let options: TLSOptions
    private let state: Mutex<State>

    /// Reads the files. An error names the configuration key of the unusable file.
    package init(_ options: TLSOptions) throws(ConfigurationError) {
        self.options = options
        let contents = try TLSCertificates.read(options)
        state = Mutex(
            State(
                contents: contents, context: try TLSCertificates.context(contents, options),
                trustStore: options.trustStore.map { TrustStore(directory: $0.directory) },
                verifier: ChainVerifier(authorities: contents.authorities, options: options)))
    }

    package var file: String { options.certificateFile ?? "" }
    /// The earliest expiry time in the certificate chain, in seconds since 1970.
    package var end: Int { state.withLock { $0.contents.chain }.map { Int($0.notValidAfter) }.min() ?? 0 }

    func makeServerHandler() -> NIOSSLServerHandler {
        let (context, trustStore, verifier) = state.withLock { ($0.context, $0.trustStore, $0.verifier) }
        guard let verifier else { return NIOSSLServerHandler(context: context) }
        let verify: NIOSSLCustomVerificationCallback = { chain, promise in
            let isInTrustStore = chain.first.flatMap { trustStore?.accepts($0) } ?? false
            promise.succeed(isInTrustStore || verifier.accepts(chain) ? .certificateVerified : .failed)
        }
        return NIOSSLServerHandler(context: context, customVerificationCallback: verify)
    }

    /// Reads the certificate files and the trust store again.
    package func reload(logger: Logger) {
        reloadFiles(logger: logger)
        reloadTrustStore(logger: logger)
    }

    private func reloadTrustStore(logger: Logger) {
        guard let directory = options.trustStore?.directory else { return }
        let store = TrustStore(directory: directory)
        let (problems, hasChanged) = state.withLock { state in
            let problems = store.problems.subtracting(state.loggedProblems)
            let hasChanged = store.certificates != state.trustStore?.certificates
            // A resumed session is not verified again. A new context makes the earlier sessions invalid.
            if hasChanged, let context = try? TLSCertificates.context(state.contents, options) {
                state.context = context
            }
            state.trustStore = store
            state.loggedProblems = store.problems
            return (problems, hasChanged)
        }
        for problem in problems.sorted() { logger.warning("\(problem)") }
        guard hasChanged else { return }
        logger.info("the trust store has changed", metadata: ["certificates": "\(store.certificates.count)"])
    }

    /// While the files cannot be used, their previous contents stay in effect.
    private func reloadFiles(logger: Logger) {
        do throws(ConfigurationError) {
            let contents = try TLSCertificates.read(options)
            guard contents != state.withLock({ $0.contents }) else {
                return state.withLock { $0.lastError = nil }
            }
            let context = try TLSCertificates.context(contents, options)
            let verifier = ChainVerifier(authorities: contents.authorities, options: options)
            state.withLock { state in
                state.contents = contents
                state.context = context
                state.verifier = verifier
                state.lastError = nil
            }
            logger.info("loaded a new certificate", metadata: ["section": "\(options.section)"])
        } catch {
            let wasLogged = state.withLock { state in
                defer { state.lastError = error }
                return state.lastError == error
            }
            if !wasLogged { logger.error("cannot reload the certificate; keeping the current one: \(error)") }
        }
    }

    /// Reloads the files every few seconds until the event loop shuts down. The reads run on the thread pool.
    package func watch(on eventLoop: any EventLoop, logger: Logger) {
        let reloadInterval = TLSCertificates.reloadInterval
        eventLoop.scheduleRepeatedAsyncTask(initialDelay: reloadInterval, delay: reloadInterval) { [self] _ in
            NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) { [self] in reloadFiles(logger: logger) }
        }
        guard let seconds = options.trustStore?.refreshInterval else { return }
        // The first run logs the problems of the files that were read at the start.
        eventLoop.scheduleRepeatedAsyncTask(initialDelay: .zero, delay: .seconds(Int64(max(seconds, 1)))) {
            [self] task in
            if seconds == 0 { task.cancel() }
            return NIOThreadPool.singleton.runIfActive(eventLoop: eventLoop) { [self] in
                reloadTrustStore(logger: logger)
            }
        }
    }

    /// A context and the certificate that it presents. They are read together because the files can be reloaded.
    typealias Side = (context: NIOSSLContext, certificate: NIOSSLCertificate?)

    /// This node's side of a connection that it accepts.
    var serverSide: Side { state.withLock { ($0.context, $0.contents.chain.first) } }

    /// Creates the client side of a connection to another node, whose certificate a configured CA must have signed.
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
            chain: try read(options.certificateFile, "\(options.section).certfile") { try $0.certificates() },
            key: try read(options.keyFile, "\(options.section).keyfile") {
                try $0.privateKey(password: options.password)
            },
            authorities: options.verifiesPeer && (options.trustStore == nil || options.authorityFile != nil)
                ? try read(options.authorityFile, "\(options.section).cacertfile") { try $0.certificates() } : [])
    }

    private static func read<Value>(
        _ file: String?, _ key: String, _ parse: (PEMFile) throws -> Value
    ) throws(ConfigurationError) -> Value {
        guard let file else { throw ConfigurationError("\(key): TLS needs this file") }
        do {
            return try parse(PEMFile(file))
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
            configuration.cipherSuiteValues = defaultCipherSuites
        }
        if options.verifiesPeer {
            configuration.trustRoots = .certificates(contents.authorities)
            configuration.certificateVerification =
                options.requiresCertificate ? .noHostnameVerification : .optionalVerification
            // Some clients present a certificate only if its issuer is in this list.
            configuration.sendCANameList = options.trustStore == nil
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
