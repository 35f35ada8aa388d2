import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NodeRuntime
import Primitives
import Topology

/// `/api/warren/login-test`: tries a login, and reports what each backend answered and what the user may do.
struct LoginTests {
    let view: NodeView

    private struct LoginAttempt: Sendable {
        var backends: [LoginReport.Backend]
        var result: Result<Principal, LoginRefusal>
    }

    func addRoutes(to group: RouterGroup<ManagementContext>) {
        group.post("warren/login-test") { request, context in
            try context.principal.checkAdministrator()
            let body = try await request.json(context)
            func text(_ key: String) throws -> String? { body[key] == nil ? nil : try body.text(of: key) }
            guard let clientProtocol = try text("protocol").map({ ClientProtocol(rawValue: $0) }) ?? .amqp091 else {
                let names = ClientProtocol.allCases.map(\.rawValue).joined(separator: ", ")
                throw HTTPError(.badRequest, message: "'protocol' must be one of \(names)")
            }
            let vhost = try text("vhost") ?? "/"
            let queue = try text("queue")
            let exchange = try text("exchange")
            let attempt = try await logIn(
                LoginRequest(
                    .password(user: try text("username") ?? "", Array(try body.text(of: "password").utf8)),
                    from: LoginClient(clientProtocol, address: context.host, origin: context.origin(of: request))))
            var report = LoginReport(backends: attempt.backends)
            switch attempt.result {
            case .failure(let refusal): report.reason = refusal.description
            case .success(let principal):
                report.accepted = true
                report.user = try await describe(principal)
                var resources: [(PermissionRequest.ResourceKind, String)] = []
                if let queue { resources.append((.queue, queue)) }
                if let exchange { resources.append((.exchange, exchange)) }
                var decisions: [LoginReport.Decision] = []
                for (kind, name) in resources {
                    decisions.append(try await awaitAuthorization(kind, name, in: vhost, principal))
                }
                report.decisions = decisions
                report.failure = principal.authorization?.lastFailure?.description
            }
            return report
        }
    }

    private func logIn(_ request: LoginRequest) async throws -> LoginAttempt {
        // Each backend of a chain may use its whole time limit.
        try await view.ask(within: .seconds(60)) { broker, done in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            var backends: [LoginReport.Backend] = []
            let observer: GatewayLoop.LoginObserver = { name, result in
                guard case .failure(let refusal) = result else {
                    return backends.append(.init(name: name, answer: "accepted"))
                }
                let answer = refusal.isUnavailable ? "unavailable" : "refused"
                backends.append(.init(name: name, answer: answer, reason: refusal.description))
            }
            loop.authenticate(request, observer: observer) {
                done(.success(LoginAttempt(backends: backends, result: $0)))
            }
        }
    }

    private func describe(_ principal: Principal) async throws -> LoginReport.User {
        try await view.authorizeVirtualHosts(for: principal)
        let topology = try await view.read { $0.topology }
        let vhosts = topology.virtualHosts.map(\.name).filter { principal.mayEnter($0, topology) }
        var lines = vhosts.compactMap { principal.permissions(in: $0, topology) }.map {
            "vhost '\($0.vhost)': configure '\($0.configure.text)', write '\($0.write.text)', read '\($0.read.text)'"
        }
        lines += topology.topicPermissions.filter { principal.isStoredUser($0.user) }.map {
            "vhost '\($0.vhost)', topics of exchange '\($0.exchange)': write '\($0.write)', read '\($0.read)'"
        }
        lines += principal.authorization?.policy.summary ?? []
        return LoginReport.User(
            name: principal.name, tags: principal.tags, vhosts: vhosts, permissions: lines,
            isInternal: principal.grants == .stored, expiry: principal.expiry?.milliseconds)
    }

    private func awaitAuthorization(
        _ kind: PermissionRequest.ResourceKind, _ name: String, in vhost: String, _ principal: Principal
    ) async throws -> LoginReport.Decision {
        let decisions: @Sendable (Access, Topology) -> LoginReport.Decision = { access, topology in
            let mayEnter = topology.virtualHost(vhost) != nil && principal.mayEnter(vhost, topology)
            func allows(_ action: PermissionKind) -> Bool {
                mayEnter
                    && (kind == .queue ? access.allows(action, queue: name) : access.allows(action, exchange: name))
            }
            return LoginReport.Decision(
                kind: kind.rawValue, name: name, vhost: vhost, configure: allows(.configure), write: allows(.write),
                read: allows(.read))
        }
        try await view.awaitAuthorization(for: principal, in: vhost) { _ = decisions($0, $1) }
        return try await view.read { broker in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            return decisions(Access(loop, principal, vhost: vhost), broker.topology)
        }
    }
}
