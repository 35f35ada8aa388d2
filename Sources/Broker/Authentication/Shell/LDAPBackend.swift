import Gateway
import Logging
import NIOCore
import Primitives

/// Checks passwords with a bind to an LDAP server, and decides tags and permissions with queries.
final class LDAPBackend: Authenticator {
    fileprivate let options: LDAPOptions
    fileprivate let pool: LDAPPool
    private let passwords = LDAPPasswords()
    private let logger: Logger
    /// The results of the constant queries, which need no server.
    fileprivate let constantDecisions: [LDAPRules.Subject: Bool]

    init(_ options: LDAPOptions, logger: Logger) throws(ConfigurationError) {
        self.options = options
        self.logger = logger
        pool = try LDAPPool(options)
        constantDecisions = LDAPRules.Subject.allCases.reduce(into: [:]) { constantDecisions, subject in
            if case .constant(let value) = options.rules.query(subject) { constantDecisions[subject] = value }
        }
        if options.servers.contains(where: { !options.usesTLS(with: $0) && !$0.isLoopbackHost }) {
            logger.warning("passwords are sent to LDAP unencrypted; set auth_ldap.use_ssl or auth_ldap.use_starttls")
        }
    }

    var name: String { "ldap" }

    func authenticate(
        _ request: LoginRequest, on gateway: GatewayContext, _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        logIn(request.credentials.user, password: LDAPBackend.password(of: request), request.client, answer)
    }

    /// Without `other_bind`, queries run as the user, so the directory must accept the same password.
    func authorize(
        _ user: String, _ request: LoginRequest, on gateway: GatewayContext,
        _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        let password = options.otherAccount.identity == nil ? LDAPBackend.password(of: request) : nil
        logIn(user, password: password, request.client, answer)
    }

    private static func password(of request: LoginRequest) -> [UInt8]? {
        if case .password(_, let password) = request.credentials { password } else { nil }
    }

    private func logIn(
        _ user: String, password: [UInt8]?, _ client: LoginClient, _ answer: @escaping GatewayContext.LoginAnswer
    ) {
        if let refusal = LDAPLogin.refusal(user: user, password: password, options) { return answer(.failure(refusal)) }
        pool.run(for: user) { [options] in
            try LDAPLogin.logIn(user: user, password: password, client: client, options, $0)
        }
        .answerOnCurrentLoop { [self] result in
            answer(
                result.flatMap { $0 }.map { login in
                    if let warning = login.warning { logger.warning("LDAP: \(warning)", metadata: ["user": "\(user)"]) }
                    let queryPassword = options.otherAccount.identity == nil ? password : nil
                    let lease = queryPassword.map { passwords.lease(dn: login.dn, password: $0) }
                    let policy = LDAPPolicy(backend: self, login: login, password: lease)
                    let authorization = Authorization(policy, for: client)
                    return Principal(name: user, tags: login.tags, grants: .external(authorization))
                })
        }
    }
}

private struct LDAPPolicy: AccessPolicy {
    let backend: LDAPBackend
    let login: LDAPLogin
    /// Nil if the queries do not run as the user.
    let password: LDAPPasswords.Lease?

    var summary: [String] {
        ["DN: \(login.dn)"] + (login.warning.map { ["warning: \($0)"] } ?? [])
            + LDAPRules.Subject.allCases.map { subject in
                let verdict = backend.constantDecisions[subject].map { $0 ? "always allowed" : "always denied" }
                return "\(subject.rawValue): \(verdict ?? "an LDAP query decides each request")"
            }
    }

    func decision(on request: PermissionRequest, for client: LoginClient) -> Bool? {
        backend.constantDecisions[LDAPRules.Subject(request)]
    }

    func ask(
        _ request: PermissionRequest, for client: LoginClient, on gateway: GatewayContext,
        _ answer: @escaping (Result<Bool, LoginRefusal>) -> Void
    ) {
        if password?.isRejected == true { return answer(.failure(.unavailable(LDAPPasswords.rejection))) }
        backend.pool.run(for: login.name) { connection -> Result<Bool, LoginRefusal> in
            let directory = password?.guarding(connection) ?? connection
            do {
                return .success(try login.allows(request, client: client, backend.options, directory))
            } catch let denial as LoginRefusal {
                return .failure(denial)
            }
        }
        .answerOnCurrentLoop { answer($0.flatMap { $0 }) }
    }
}
