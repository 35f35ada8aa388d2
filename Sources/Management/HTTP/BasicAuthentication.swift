import AMQP
import Foundation
import Gateway
import Hummingbird
import Logging
import NIOCore
import Topology

/// HTTP Basic authentication (RFC 7617) by the cluster's users; any of RabbitMQ's management tags lets a user in.
struct BasicAuthentication: RouterMiddleware {
    let view: NodeView
    let origins: TrustedOrigins

    func handle(
        _ request: Request, context: ManagementContext,
        next: (Request, ManagementContext) async throws -> Response
    ) async throws -> Response {
        try origins.check(request)
        guard let credentials = BasicCredentials(request.headers[.authorization]) else {
            throw BasicAuthentication.refusal("Login failed")
        }
        let user: UserRecord
        do {
            user = try await logIn(credentials, context)
        } catch let refusal as LoginRefusal {
            context.logger.warning(
                "login refused: \(refusal)",
                metadata: ["peer": "\(context.host)", "user": "\(credentials.name)"])
            throw BasicAuthentication.error(for: refusal)
        }
        var context = context
        context.visitor = Visitor(name: user.name, tags: user.tags)
        guard context.visitor.mayEnter else { throw BasicAuthentication.refusal("Not management user") }
        context.confirmVisitor = { [view] in
            guard try await view.look({ $0.topology.user(user.name) }) == user else {
                throw BasicAuthentication.refusal("Login failed")
            }
        }
        do {
            let response = try await next(request, context)
            log(request, "\(response.status.code)", context)
            return response
        } catch {
            log(request, BasicAuthentication.status(of: error), context)
            throw error
        }
    }

    /// What `Refusals` makes of an error.
    private static func status(of error: any Error) -> String {
        switch error {
        case let error as HTTPError: "\(error.status.code)"
        case let refusal as Refusal: "\(HTTPError(refusal).status.code)"
        case is NIOTooManyBytesError: "413"
        // What was not answered in time may still happen.
        default: "unknown"
        }
    }

    /// What is done with messages, which are no changes of the cluster: `/api/queues/VHOST/NAME/get`.
    private static let messageActions: Set<Substring> = ["publish", "get", "move", "image", "restore"]

    /// Who has changed what.
    private func log(_ request: Request, _ status: String, _ context: ManagementContext) {
        guard ![.get, .head].contains(request.method) else { return }
        let parts = request.uri.path.split(separator: "/")
        let isMessage = parts.count == 5 && BasicAuthentication.messageActions.contains(parts[4])
        context.logger.log(
            level: isMessage ? .debug : .info, "\(request.method) \(request.uri.path)",
            metadata: [
                "user": "\(context.visitor.name)", "peer": "\(context.host)", "status": "\(status)",
            ])
    }

    private func logIn(_ credentials: BasicCredentials, _ context: ManagementContext) async throws -> UserRecord {
        let isLoopback = context.isLoopback
        let host = context.host
        return try await view.look { broker in
            guard let loop = broker.loop else { throw HTTPError(.serviceUnavailable) }
            guard isLoopback || !loop.loopbackUsers.contains(credentials.name) else {
                throw BasicAuthentication.refusal("Login failed")
            }
            do throws(LoginRefusal) {
                return try loop.login(user: credentials.name, password: credentials.password, from: host)
            } catch {
                guard error == .wrongPassword, !broker.isReady else { throw error }
                throw HTTPError(
                    .serviceUnavailable,
                    message: "the node has just started and may not have all users and passwords yet")
            }
        }
    }

    private static func error(for refusal: LoginRefusal) -> HTTPError {
        switch refusal {
        case .wrongPassword: self.refusal("Login failed")
        case .noUsers: HTTPError(.serviceUnavailable, message: "\(refusal)")
        case .tooManyGuesses(let pause):
            HTTPError(.tooManyRequests, headers: [.retryAfter: "\(pause.seconds)"], message: "\(refusal)")
        }
    }

    private static func refusal(_ reason: String) -> HTTPError {
        HTTPError(.unauthorized, headers: [.wwwAuthenticate: "Basic realm=\"RabbitMQ Management\""], message: reason)
    }
}

/// Name and password of an `Authorization` header.
package struct BasicCredentials: Hashable, Sendable {
    package var name: String
    package var password: [UInt8]

    /// Nil when the header is no Basic one, or none that decodes.
    package init?(_ header: String?) {
        guard let header, let space = header.firstIndex(of: " "), header[..<space].lowercased() == "basic",
            let data = Data(base64Encoded: header[space...].trimmingCharacters(in: .whitespaces)),
            let colon = data.firstIndex(of: UInt8(ascii: ":")),
            let name = String(bytes: data[..<colon], encoding: .utf8)
        else { return nil }
        self.name = name
        password = [UInt8](data[data.index(after: colon)...])
    }
}
