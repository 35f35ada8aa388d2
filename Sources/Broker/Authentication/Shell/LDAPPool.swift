import CLDAP
import Gateway
import Glibc
import NIOCore
import NIOPosix
import Networking
import Primitives
import Synchronization

/// Runs LDAP operations on a bounded number of threads, reuses connections, and fails over between servers.
final class LDAPPool: Sendable {
    private struct State {
        /// The index of the server that answered last. It is tried first.
        var preferredServer = 0
        /// Unused connections to that server, the most recently used one last.
        var idle: [(connection: LDAPConnection, expiry: NIODeadline)] = []
        var isSweepScheduled = false
    }

    private static let systemAuthorities = [
        "/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/ca-bundle.pem",
    ]

    private let options: LDAPOptions
    private let tls: ClientTLSOptions?
    private let limiter: RequestLimiter
    private let threads: NIOThreadPool
    private let state = Mutex(State())

    init(_ options: LDAPOptions) throws(ConfigurationError) {
        if let cause = warren_ldap_load() {
            throw ConfigurationError(
                "auth_backends lists ldap, which needs OpenLDAP's library libldap, but \(String(cString: cause)); "
                    + "install the package libldap2, libldap-2.5-0 or openldap")
        }
        tls = options.servers.contains(where: options.usesTLS) ? try LDAPPool.withSystemAuthorities(options.tls) : nil
        self.options = options
        limiter = RequestLimiter(concurrency: options.poolSize, timeout: options.timeout)
        threads = NIOThreadPool(numberOfThreads: options.poolSize)
        threads.start()
    }

    deinit { threads.shutdownGracefully { _ in } }

    /// Adds the system's CA file, because a libldap handle with its own TLS options does not inherit it.
    private static func withSystemAuthorities(_ configuredTLS: ClientTLSOptions) throws(ConfigurationError)
        -> ClientTLSOptions
    {
        var tls = configuredTLS
        if tls.verifiesPeer && tls.authorityFile == nil {
            guard let file = systemAuthorities.first(where: { access($0, R_OK) == 0 }) else {
                throw ConfigurationError(
                    "auth_ldap.ssl_options.cacertfile is not set, and the system has no authorities")
            }
            tls.authorityFile = file
        }
        for (key, file) in [
            ("cacertfile", tls.authorityFile), ("certfile", tls.certificateFile), ("keyfile", tls.keyFile),
        ] {
            if let file, access(file, R_OK) != 0 {
                throw ConfigurationError("auth_ldap.ssl_options.\(key): cannot read \(file)")
            }
        }
        return tls
    }

    /// - Parameter work: must begin with a bind. If it throws, it is repeated on another connection.
    func run<Value: Sendable>(
        for user: String, _ work: @escaping @Sendable (any LDAPDirectory) throws -> Value
    ) -> EventLoopFuture<Value> {
        limiter.submit(for: user) { [self] deadline in
            threads.runIfActive(eventLoop: BackendLoop.eventLoop) { try self.failOver(until: deadline, work) }
        }
    }

    private func failOver<Value>(until end: NIODeadline, _ work: (any LDAPDirectory) throws -> Value) throws -> Value {
        let servers = options.servers
        var (first, idleConnection) = state.withLock { ($0.preferredServer, $0.idle.popLast()?.connection) }
        var causes: [String] = []
        for attempt in servers.indices {
            let position = (first + attempt) % servers.count
            let now = NIODeadline.now()
            // Divide the remaining time, so that a server that hangs leaves time for the others.
            let deadline = now + .nanoseconds((end - now).nanoseconds / Int64(servers.count - attempt))
            do {
                if let connection = idleConnection.take() {
                    do {
                        // A NAT may have dropped the connection silently. A short deadline for the work itself would
                        // detect that too, but would repeat a bind that is only slow.
                        let limit = min(.seconds(1), TimeAmount.nanoseconds((deadline - now).nanoseconds / 4))
                        try connection.limited(to: now + limit) { try connection.probe() }
                        return try use(connection, to: position, until: deadline, work)
                    } catch let failure as BackendFailure {
                        // The server or a firewall may have closed all idle connections.
                        _ = state.withLock { exchange(&$0.idle, with: []) }
                        guard NIODeadline.now() < deadline else { throw failure }
                    }
                }
                let connection = try LDAPConnection(host: servers[position], options, deadline: deadline)
                if let tls, options.usesTLS(with: servers[position]) {
                    try connection.limited(to: deadline) {
                        try connection.secure(tls, withStartTLS: options.usesStartTLS(with: servers[position]))
                    }
                }
                return try use(connection, to: position, until: deadline, work)
            } catch {
                causes.append("LDAP server \(servers[position]), port \(options.port): \(error)")
                // Another server would answer the same, and each rejected bind counts towards locking an account.
                if error is LDAPFailure { break }
            }
        }
        throw BackendFailure(causes.joined(separator: "; "))
    }

    private func use<Value>(
        _ connection: LDAPConnection, to server: Int, until deadline: NIODeadline,
        _ work: (any LDAPDirectory) throws -> Value
    ) throws -> Value {
        let value = try connection.limited(to: deadline) { try work(connection) }
        let expiry = NIODeadline.now() + .nanoseconds(Int64(clamping: options.idleTimeout.nanoseconds))
        let isSweepNeeded = state.withLock { state in
            if state.preferredServer != server {
                state.preferredServer = server
                state.idle = []
            }
            state.idle.append((connection, expiry))
            return !exchange(&state.isSweepScheduled, with: true)
        }
        if isSweepNeeded { sweep(at: expiry) }
        return value
    }

    private func sweep(at time: NIODeadline) {
        BackendLoop.eventLoop.scheduleTask(deadline: time) { [self] in
            let next = state.withLock { state in
                state.idle.removeAll { $0.expiry <= .now() }
                state.isSweepScheduled = !state.idle.isEmpty
                return state.idle.first?.expiry
            }
            if let next { sweep(at: next) }
        }
    }
}
