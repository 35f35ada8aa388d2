import CCrypto
import Gateway
import Primitives
import Synchronization
import Topology

/// Caches another backend's logins and decisions, for all connections of the node.
///
/// A failure of that backend is never cached. Credentials are kept only as a keyed hash.
final class CacheBackend: Authenticator {
    private struct Login {
        let result: Result<Principal, LoginRefusal>
        /// The record of a stored user. The entry is not used once that user has been changed or deleted.
        let record: UserRecord?

        init(_ result: Result<Principal, LoginRefusal>, in topology: Topology) {
            self.result = result
            record = (try? result.get()).flatMap { $0.grants == .stored ? topology.user($0.name) : nil }
        }

        func isCurrent(in topology: Topology) -> Bool { record.map { topology.user($0.name) == $0 } ?? true }
    }

    private let backend: any Authenticator
    private let lifetime: Interval
    private let cachesRefusals: Bool
    private let logins = ExpiringCache<[UInt8], Login>()
    private let decisions = ExpiringCache<CachedPolicy.Key, Bool>()
    private let secret = (0..<32).map { _ in UInt8.random(in: 0...255) }

    init(_ backend: any Authenticator, lifetime: Interval, cachesRefusals: Bool) {
        self.backend = backend
        self.lifetime = lifetime
        self.cachesRefusals = cachesRefusals
    }

    var name: String { "cache(\(backend.name))" }

    func authenticate(
        _ request: LoginRequest, on gateway: GatewayContext, _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        logIn(request, authorizing: nil, on: gateway, answer) { backend.authenticate(request, on: gateway, $0) }
    }

    func authorize(
        _ user: String, _ request: LoginRequest, on gateway: GatewayContext,
        _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        logIn(request, authorizing: user, on: gateway, answer) { backend.authorize(user, request, on: gateway, $0) }
    }

    private func logIn(
        _ request: LoginRequest, authorizing user: String?, on gateway: GatewayContext,
        _ answer: @escaping GatewayContext.LoginAnswer, queryBackend: (@escaping GatewayContext.LoginAnswer) -> Void
    ) {
        guard let key = key(of: request, authorizing: user) else { return queryBackend(answer) }
        if let cached = logins.value(for: key, now: gateway.now), cached.isCurrent(in: gateway.node.topology) {
            return answer(cached.result.map { withCachedPolicy($0, key, request) })
        }
        queryBackend { [self] result in
            let login = Login(result, in: gateway.node.topology)
            switch result {
            case .success(let principal):
                let remainingMilliseconds = principal.expiry.map {
                    $0.milliseconds - min($0.milliseconds, gateway.node.wallTime.milliseconds)
                }
                let lifetime =
                    remainingMilliseconds.map { min(self.lifetime, .milliseconds(min($0, 1 << 40))) } ?? self.lifetime
                logins.set(login, for: key, until: gateway.now + lifetime)
            case .failure(let refusal) where cachesRefusals && !refusal.isUnavailable:
                logins.set(login, for: key, until: gateway.now + lifetime)
            case .failure: break
            }
            answer(result.map { withCachedPolicy($0, key, request) })
        }
    }

    /// Gives a login its own `Authorization`, whose cached decisions are shared by all logins with these credentials.
    private func withCachedPolicy(_ principal: Principal, _ key: [UInt8], _ request: LoginRequest) -> Principal {
        guard case .external(let authorization) = principal.grants else { return principal }
        var principal = principal
        let policy = CachedPolicy(
            policy: authorization.policy, login: key, decisions: decisions, lifetime: lifetime,
            cachesRefusals: cachesRefusals)
        principal.grants = .external(Authorization(policy, for: request.client))
        return principal
    }

    private func key(of request: LoginRequest, authorizing user: String?) -> [UInt8]? {
        var writer = ByteWriter()
        for text in [user, request.credentials.user, request.client.id, request.client.vhost] {
            writer.writeLengthPrefixed(text.map { "=" + $0 } ?? "")
        }
        if case .password(_, let password) = request.credentials { writer.writeLengthPrefixed(Bytes(password)) }
        var digest = [UInt8](repeating: 0, count: 32)
        let input = writer.take().toArray()
        return HMAC(EVP_sha256(), secret, Int32(secret.count), input, input.count, &digest, nil) == nil ? nil : digest
    }
}

/// Looks a decision up in the node's cache before it asks the backend.
private struct CachedPolicy: AccessPolicy {
    struct Key: Hashable {
        let login: [UInt8]
        let request: PermissionRequest
        /// The client's address is part of a virtual host check.
        let address: String?
    }

    /// Larger requests are not cached, which bounds the cache in bytes too.
    private static let sizeLimit = 1_024

    let policy: any AccessPolicy
    let login: [UInt8]
    let decisions: ExpiringCache<Key, Bool>
    let lifetime: Interval
    let cachesRefusals: Bool

    var summary: [String] { policy.summary }

    func decision(on request: PermissionRequest, for client: LoginClient) -> Bool? {
        policy.decision(on: request, for: client)
    }

    func ask(
        _ request: PermissionRequest, for client: LoginClient, on gateway: GatewayContext,
        _ answer: @escaping (Result<Bool, LoginRefusal>) -> Void
    ) {
        guard request.size <= CachedPolicy.sizeLimit else {
            return policy.ask(request, for: client, on: gateway, answer)
        }
        let isVhostCheck = if case .virtualHost = request { true } else { false }
        let key = Key(login: login, request: request, address: isVhostCheck ? client.address : nil)
        if let cached = decisions.value(for: key, now: gateway.now) { return answer(.success(cached)) }
        policy.ask(request, for: client, on: gateway) { result in
            if case .success(let isAllowed) = result, isAllowed || cachesRefusals {
                decisions.set(isAllowed, for: key, until: gateway.now + lifetime)
            }
            answer(result)
        }
    }
}

/// A bounded map whose values expire. Any thread may use it.
private final class ExpiringCache<Key: Hashable & Sendable, Value: Sendable>: Sendable {
    private typealias Generation = [Key: (value: Value, expiry: Instant)]

    /// The size at which the current generation replaces the previous one, which is dropped.
    private static var generationSize: Int { 16_384 }

    private let state = Mutex<(current: Generation, previous: Generation)>(([:], [:]))

    func value(for key: Key, now: Instant) -> Value? {
        state.withLock { $0.current[key] ?? $0.previous[key] }.flatMap { now < $0.expiry ? $0.value : nil }
    }

    func set(_ value: Value, for key: Key, until expiry: Instant) {
        state.withLock {
            if $0.current.count >= Self.generationSize { $0 = ([:], $0.current) }
            $0.current[key] = (value, expiry)
        }
    }
}
