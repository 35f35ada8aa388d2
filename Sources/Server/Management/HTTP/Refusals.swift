import Gateway
import GatewayHost
import Hummingbird
import ManagementFormat
import NIOCore
import NodeRuntime
import Topology

/// Formats errors as RabbitMQ does: `{"error": "Object Not Found", "reason": "Not Found"}`.
struct Refusals: RouterMiddleware {
    func handle(
        _ request: Request, context: ManagementContext,
        next: (Request, ManagementContext) async throws -> Response
    ) async throws -> Response {
        do {
            return try await next(request, context)
        } catch let error as HTTPError {
            return refuse(error.status, error.body, error.headers, request)
        } catch let refusal as Refusal {
            let error = HTTPError(refusal)
            return refuse(error.status, error.body, [:], request)
        } catch ProposeFailure.unavailable {
            return unavailable("the cluster's metadata has no leader, or the leader did not respond in time", request)
        } catch is NodeView.Timeout {
            return unavailable("the request timed out, as it does while a majority of the nodes is down", request)
        } catch let error as NIOTooManyBytesError {
            let limit = error.maxBytes ?? context.maxUploadSize
            return refuse(.contentTooLarge, "the request is larger than \(limit) bytes", [:], request)
        }
    }

    private func unavailable(_ cause: String, _ request: Request) -> Response {
        let risk = [.get, .head].contains(request.method) ? "" : "; a change, except a purge, may still take effect"
        return refuse(.serviceUnavailable, cause + risk, [:], request)
    }

    private func refuse(_ status: HTTPResponse.Status, _ reason: String?, _ headers: HTTPFields, _ request: Request)
        -> Response
    {
        let error = Refusals.errorName(status)
        var response = Response(json: ["error": .string(error), "reason": .string(reason ?? status.reasonPhrase)])
        response.status = status
        for field in headers { response.headers[field.name] = field.value }
        return request.method == .head ? response.createHeadResponse() : response
    }

    private static func errorName(_ status: HTTPResponse.Status) -> String {
        switch status {
        case .unauthorized: "not_authorized"
        case .notFound: "Object Not Found"
        case .badRequest: "bad_request"
        case .serviceUnavailable: "unavailable"
        default: status.reasonPhrase
        }
    }

    /// The error for a missing permission. RabbitMQ uses 401 for it, not 403.
    static var accessRefused: HTTPError { HTTPError(.unauthorized, message: "Access refused.") }

    static var backendUnavailable: HTTPError {
        HTTPError(.serviceUnavailable, message: "a login backend did not answer; see the node's log")
    }

    /// The error for an invalid policy, parameter or limit.
    static func validationFailed(_ reason: String) -> HTTPError {
        HTTPError(.badRequest, message: "Validation failed\n\n\(reason)\n")
    }
}

extension HTTPError {
    /// Formats a gateway refusal as RabbitMQ's API formats a channel error.
    init(_ refusal: Refusal) {
        let (status, errorName): (HTTPResponse.Status, String) =
            switch refusal {
            case .forbidden, .reserved: (.unauthorized, "ACCESS_REFUSED")
            case .notFound: (.notFound, "NOT_FOUND")
            case .locked: (.badRequest, "RESOURCE_LOCKED")
            case .invalid, .conflict, .needed: (.badRequest, "PRECONDITION_FAILED")
            case .notAllowed: (.badRequest, "NOT_ALLOWED")
            case .unsupported: (.badRequest, "NOT_IMPLEMENTED")
            case .malformed: (.badRequest, "FRAME_ERROR")
            case .unavailable: (.serviceUnavailable, "INTERNAL_ERROR")
            }
        self.init(status, message: "\(errorName) - \(refusal.text)")
    }
}

extension Refusal {
    /// The shorter error that routes without a channel return for this refusal.
    var shortError: any Error {
        switch self {
        case .noMetadata: ProposeFailure.unavailable
        case .forbidden: Refusals.accessRefused
        case .notFound: HTTPError(.notFound)
        case .reserved: HTTPError(.badRequest, message: HTTPError(self).body ?? text)
        case .conflict: HTTPError(.badRequest, message: text)
        case .needed(_, let objection): HTTPError(.badRequest, message: "the queue is \(objection)")
        case .unavailable: HTTPError(.serviceUnavailable, message: text)
        case .locked, .invalid, .notAllowed, .unsupported, .malformed: HTTPError(self)
        }
    }
}

extension Principal {
    /// Whether the login backend has failed to decide on a permission for this request.
    var hasBackendFailed: Bool { authorization?.hasBeenUnavailable ?? false }

    /// - Throws: 401 for everybody but an administrator.
    func checkAdministrator() throws {
        guard isAdministrator else { throw HTTPError(.unauthorized, message: "Not administrator user") }
    }

    /// - Throws: 401 unless the user has the `monitoring` or `administrator` tag.
    func checkMonitor() throws {
        guard isMonitorOrAdmin else {
            throw HTTPError(.unauthorized, message: "Not monitor user: the monitoring or administrator tag is required")
        }
    }

    /// - Throws: 401 unless the user has the `policymaker` or `administrator` tag.
    func checkPolicymaker() throws {
        guard isPolicymaker else { throw Refusals.accessRefused }
    }

    /// - Throws: 404 if the virtual host does not exist, 401 if the user may not set its policies.
    func checkPolicies(vhost: String, _ broker: NodeBroker) throws {
        guard broker.topology.virtualHost(vhost) != nil else { throw HTTPError(.notFound) }
        guard maySetPolicies(vhost: vhost, in: broker.topology) else { throw Refusals.accessRefused }
    }
}

extension TopologyOutcome {
    /// Throws the matching HTTP error unless the metadata change succeeded.
    func check() throws {
        switch self {
        case .done, .queue, .exchange: return
        case .notFound: throw HTTPError(.notFound)
        case .inequivalent(let difference): throw HTTPError(.badRequest, message: difference.description)
        case .inUse(let resource): throw HTTPError(.badRequest, message: "\(resource) in use")
        case .locked(let resource):
            throw HTTPError(.badRequest, message: "cannot obtain exclusive access to locked \(resource)")
        case .invalid(let reason): throw HTTPError(.badRequest, message: reason)
        case .stale, .unsupported: throw HTTPError(.serviceUnavailable, message: "the node is not up to date")
        }
    }
}
