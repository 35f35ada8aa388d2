import HTTPTypes
import Hummingbird
import HummingbirdCore
import ManagementFormat
import NIOCore

/// Refuses requests from other web sites, and turns errors into JSON.
struct UIGuard: RouterMiddleware {
    func handle(
        _ request: Request, context: BasicRequestContext,
        next: (Request, BasicRequestContext) async throws -> Response
    ) async throws -> Response {
        var response: Response
        do {
            try check(request)
            response = try await next(request, context)
        } catch {
            let status = (error as? any HTTPResponseError)?.status ?? .badRequest
            response = .local(["error": .string((error as? HTTPError)?.body ?? status.reasonPhrase)], status: status)
        }
        response.headers[.xContentTypeOptions] = "nosniff"
        if response.headers[.contentSecurityPolicy] == nil {
            response.headers[.contentSecurityPolicy] = "frame-ancestors 'none'"
        }
        return response
    }

    private func check(_ request: Request) throws(HTTPError) {
        func values(_ name: String) -> [String] {
            request.headers.filter { $0.name.canonicalName == name }.map { $0.value.lowercased() }
        }
        // Other host names are refused to prevent DNS rebinding. Any port is allowed, because a tunnel may change it.
        let host = request.head.authority?.lowercased() ?? ""
        let parts = host.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
        guard parts[0] == "127.0.0.1" || parts[0] == "localhost", parts.count == 1 || UInt16(parts[1]) != nil else {
            throw HTTPError(.forbidden, message: "the UI answers only as 127.0.0.1 or localhost")
        }
        // A link on another site may open the page, which is static and cannot be framed.
        let isLink = request.method == .get && request.uri.path == "/" && values("sec-fetch-mode") == ["navigate"]
        guard values("origin").allSatisfy({ $0 == "http://\(host)" }),
            isLink || values("sec-fetch-site").allSatisfy({ $0 == "same-origin" || $0 == "none" })
        else { throw HTTPError(.forbidden, message: "cross-site request refused; enter the address in the browser") }
        guard request.method == .post else { return }
        // Another site could send either header only after a preflight request, which is never granted.
        guard values("x-warren-ui") == ["1"] else {
            throw HTTPError(.forbidden, message: "the header 'X-Warren-UI: 1' is missing")
        }
        guard values("content-type").first?.prefix(while: { $0 != ";" }) == "application/json" else {
            throw HTTPError(.unsupportedMediaType, message: "the content type must be application/json")
        }
    }
}

extension Response {
    static func local(_ body: JSON, status: HTTPResponse.Status = .ok) -> Response {
        Response(
            status: status, headers: [.contentType: "application/json", .cacheControl: "no-store"],
            body: ResponseBody(byteBuffer: ByteBuffer(string: body.description)))
    }
}
