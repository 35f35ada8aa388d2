import CCrypto
import Gateway
import Logging
import NIOCore
import Primitives

/// The signing keys of one provider: those in files, and those that it publishes.
///
/// An unknown key ID starts a download, but only one runs at a time, and a pause follows it. Tokens with invented IDs
/// therefore cannot flood the provider. After the first download, a timer repeats it to drop withdrawn keys.
final class SigningKeyStore: Sendable {
    /// Keys by their IDs, and the issuer that the discovery document names.
    struct KeySet: Sendable {
        var keys: [String: [SigningKey]] = [:]
        var issuer: String?
    }

    /// The keys that have a token's key ID, and the issuer that the discovery document names.
    typealias Match = (keys: [SigningKey], issuer: String?)

    private struct State: Sendable {
        var publishedKeys = KeySet()
        /// The latest download. Until the pause ends, its result is also used for unknown key IDs.
        var download: EventLoopFuture<KeySet>?
        var isDownloading = false
        var pausedUntil = NIODeadline.distantPast
        var waitingLogins = 0
        /// The issuer from the discovery document, for keys from other sources. It is kept during an outage.
        var discoveredIssuer: String?
    }

    private static let pause = TimeAmount.seconds(3)
    private static let waitingLimit = 2_000

    private let client: OAuth2Client
    private let configuredKeys: KeySet
    private let refreshInterval: TimeAmount
    private let logger: Logger
    private let state = NIOLoopBoundBox.makeBoxSendingValue(State(), eventLoop: BackendLoop.eventLoop)

    init(_ options: OAuth2Options, resourceServer id: String, logger: Logger) throws(ConfigurationError) {
        let (provider, section) = options.provider(ofResourceServer: id)
        var keys: [String: [SigningKey]] = [:]
        for (name, path) in provider.keyFiles {
            guard let content = SigningKeyStore.content(ofFile: path) else {
                throw ConfigurationError("\(section)signing_keys.\(name): cannot read \(path)")
            }
            guard let key = SigningKey.read(file: content) else {
                throw ConfigurationError(
                    "\(section)signing_keys.\(name): \(path) is not a PEM public key, a PEM certificate or a JSON Web "
                        + "Key for signatures, or it is an RSA key of fewer than 2048 bits")
            }
            keys[name] = [key]
        }
        client = try OAuth2Client(options, resourceServer: id)
        configuredKeys = KeySet(keys: keys)
        refreshInterval = .nanoseconds(Int64(clamping: options.refreshInterval.nanoseconds))
        self.logger = logger
    }

    private static func content(ofFile path: String) -> [UInt8]? {
        defer { ERR_clear_error() }
        guard let file = BIO_new_file(path, "rb") else { return nil }
        defer { BIO_free(file) }
        let limit: Int32 = 65_536
        var content = [UInt8](repeating: 0, count: Int(limit))
        let count = BIO_read(file, &content, limit)
        return count < 0 ? nil : Array(content[..<Int(count)])
    }

    /// Returns the keys that have the token's key ID, which may be none. It must be called on the backends' thread.
    func keys(for token: WebToken) -> EventLoopFuture<Match> {
        keys(withID: token.keyID ?? client.provider.defaultKey ?? "").flatMap { [self] match in
            // A token that names the configured issuer needs no discovery document, so the provider need not have one.
            guard match.issuer == nil, !match.keys.isEmpty, let issuer = client.provider.issuer,
                !token.isIssued(by: issuer)
            else { return BackendLoop.eventLoop.makeSucceededFuture(match) }
            return discoverName(of: issuer, for: token).map { (match.keys, $0) }
        }
    }

    private func keys(withID id: String) -> EventLoopFuture<Match> {
        let loop = BackendLoop.eventLoop
        let publishedKeys = state.value.publishedKeys
        if let keys = configuredKeys.keys[id] { return loop.makeSucceededFuture((keys, publishedKeys.issuer)) }
        if let keys = publishedKeys.keys[id] { return loop.makeSucceededFuture((keys, publishedKeys.issuer)) }
        guard client.provider.downloadsKeys else { return loop.makeSucceededFuture(([], nil)) }
        return waitForProvider(downloadForUnknownKey).map { ($0.keys[id] ?? [], $0.issuer) }
    }

    private func discoverName(of issuer: String, for token: WebToken) -> EventLoopFuture<String?> {
        if let knownIssuer = state.value.discoveredIssuer, token.isIssued(by: knownIssuer) {
            return BackendLoop.eventLoop.makeSucceededFuture(knownIssuer)
        }
        return waitForProvider { client.discover(at: client.provider.discoveryURL(of: issuer)) }
            .flatMapErrorThrowing {
                throw BackendFailure("the token's issuer is not \(issuer), and discovery failed: \($0)")
            }.map { [self] endpoints in
                state.value.discoveredIssuer = endpoints.issuer ?? state.value.discoveredIssuer
                return endpoints.issuer
            }
    }

    /// Bounds the number of logins that wait for a request.
    private func waitForProvider<Value: Sendable>(_ request: () -> EventLoopFuture<Value>) -> EventLoopFuture<Value> {
        guard state.value.waitingLogins < SigningKeyStore.waitingLimit else {
            return BackendLoop.eventLoop.makeFailedFuture(
                BackendFailure("\(SigningKeyStore.waitingLimit) logins are already waiting for the provider"))
        }
        state.value.waitingLogins += 1
        return request().always { [self] _ in state.value.waitingLogins -= 1 }
    }

    private func downloadForUnknownKey() -> EventLoopFuture<KeySet> {
        if let latest = state.value.download {
            if state.value.isDownloading || .now() < state.value.pausedUntil { return latest }
        } else {
            BackendLoop.eventLoop.scheduleRepeatedTask(initialDelay: refreshInterval, delay: refreshInterval) {
                [self] _ in
                if !state.value.isDownloading { _ = download() }
            }
        }
        return download().always { [self] _ in state.value.pausedUntil = .now() + SigningKeyStore.pause }
    }

    /// A failure keeps the keys that are known, so that an outage of the provider does not lock clients out.
    private func download() -> EventLoopFuture<KeySet> {
        let provider = client.provider
        let deadline = NIODeadline.now() + OAuth2Client.timeout
        state.value.isDownloading = true
        let endpoints =
            provider.endpoints.keySet != nil
            ? BackendLoop.eventLoop.makeSucceededFuture(provider.endpoints)
            : client.discover(at: provider.issuer.flatMap(provider.discoveryURL(of:)))
        let download = endpoints.flatMap { [client] endpoints -> EventLoopFuture<KeySet> in
            guard let url = endpoints.keySet else {
                return BackendLoop.eventLoop.makeFailedFuture(
                    BackendFailure("the discovery document has no https:// jwks_uri"))
            }
            return client.get(url, deadline: deadline).flatMapThrowing { body in
                guard let keys = SigningKey.read(keySet: body) else {
                    throw BackendFailure("\(url): the answer is not a JWK Set")
                }
                return KeySet(keys: keys, issuer: endpoints.issuer)
            }
        }.always { [self] result in
            state.value.isDownloading = false
            switch result {
            case .success(let keys): state.value.publishedKeys = keys
            case .failure(let error): logger.warning("cannot download the OAuth 2 signing keys: \(error)")
            }
        }
        state.value.download = download
        return download
    }
}
