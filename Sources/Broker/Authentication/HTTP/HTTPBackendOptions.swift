package import Gateway
package import Logging
import Networking
import Primitives

/// The `auth_http.*` settings.
package struct HTTPBackendOptions: BackendOptions {
    /// The four kinds of request, by their keys.
    enum Path: String, CaseIterable {
        case user = "user_path"
        case virtualHost = "vhost_path"
        case resource = "resource_path"
        case topic = "topic_path"
    }

    package static let names = ["http"]
    package static let keyPrefix = "auth_http."

    private(set) var urls: [Path: HTTPURL] = [:]
    private(set) var usesPost = true
    /// Shorter than the clients' handshake timeout, so that there is time to try the next backend of the chain.
    private(set) var timeout = Interval.seconds(5)
    private(set) var tls = ClientTLSOptions()

    package init() {}

    package mutating func apply(_ key: String, _ value: String) -> KeyOutcome {
        if let path = Path(rawValue: key) {
            urls[path] = HTTPURL(value)
            return urls[path] == nil ? .invalid(expected: "an http:// or https:// URL") : .applied
        }
        switch key {
        case "http_method":
            usesPost = value.lowercased() == "post"
            return usesPost || value.lowercased() == "get" ? .applied : .invalid(expected: "get or post")
        case "request_timeout": return .milliseconds(value, &timeout)
        case "connection_timeout": return .ignored(reason: "auth_http.request_timeout includes the time to connect")
        case "authorization_failure_disclosure": return .ignored(reason: "the reason of a denial is only logged")
        case _ where key.hasPrefix("ssl_options."): return tls.apply(String(key.dropFirst("ssl_options.".count)), value)
        default: return .unknown
        }
    }

    /// `user_path` is required. RabbitMQ's default names a local service, which must not get passwords by accident.
    package var problems: [String] {
        urls[.user] == nil ? ["auth_http.user_path is not set, but auth_backends lists http"] : []
    }

    package func makeBackend(logger: Logger) throws(ConfigurationError) -> any Authenticator {
        try HTTPBackend(self, logger: logger)
    }
}
