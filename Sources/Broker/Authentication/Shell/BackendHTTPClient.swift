import Gateway
import NIOCore
import NIOHTTP1
import Networking
import Primitives
import Topology

/// The HTTP client of one backend. It runs on the backends' thread, and logs in with the user of a request's URL.
struct BackendHTTPClient: Sendable {
    private let client: HTTPClient

    /// Reads the files that the options name. `section` is the prefix of their keys, for error messages.
    init(_ tls: ClientTLSOptions, section: String) throws(ConfigurationError) {
        do {
            client = HTTPClient(tls: try TLSClient(tls), eventLoop: BackendLoop.eventLoop)
        } catch {
            throw ConfigurationError("\(section): \(error)")
        }
    }

    /// Sends a request. It can be called from any thread. A failure is a `BackendFailure` that names the URL.
    func send(_ request: HTTPRequest, deadline: NIODeadline) -> EventLoopFuture<HTTPResponse> {
        let url = request.url
        var request = request
        if let login = url.login { request.headers.add(name: "Authorization", value: "Basic " + Base64.encode(login)) }
        return client.send(request, deadline: deadline).flatMapErrorThrowing { throw BackendFailure("\(url): \($0)") }
    }
}
