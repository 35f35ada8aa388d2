import Gateway
import ManagementFormat
package import Networking
import Primitives

/// The URLs of an identity provider, from the configuration or from its discovery document.
package struct OAuth2Endpoints: Hashable, Sendable {
    package var authorization: HTTPURL?
    package var token: HTTPURL?
    package var endSession: HTTPURL?
    var keySet: HTTPURL?
    var issuer: String?

    /// Fills in the unset URLs from a discovery document. URLs without TLS are ignored.
    func completed(from document: [String: JSON]) -> OAuth2Endpoints {
        func url(_ name: String) -> HTTPURL? {
            document[name]?.string.flatMap { HTTPURL($0) }.flatMap { $0.isSecure ? $0 : nil }
        }
        return OAuth2Endpoints(
            authorization: authorization ?? url("authorization_endpoint"), token: token ?? url("token_endpoint"),
            endSession: endSession ?? url("end_session_endpoint"), keySet: keySet ?? url("jwks_uri"),
            issuer: document["issuer"]?.string)
    }
}

/// The settings of one identity provider: where its keys are, and which signatures are accepted.
struct ProviderOptions: Sendable {
    private(set) var issuer: String?
    private(set) var endpoints = OAuth2Endpoints()
    private(set) var tls = ClientTLSOptions()
    private(set) var keyFiles: [String: String] = [:]
    /// The ID of the key for tokens that name none.
    private(set) var defaultKey: String?
    /// Empty to allow every algorithm that fits the key.
    private var algorithms: Set<SignatureAlgorithm> = []
    private var discoveryPath = ".well-known/openid-configuration"
    private var discoveryParameters: [String: String] = [:]

    var downloadsKeys: Bool { issuer != nil || endpoints.keySet != nil }

    func discoveryURL(of issuer: String) -> HTTPURL? {
        let path = discoveryPath.drop { $0 == "/" }
        return HTTPURL(issuer + (issuer.hasSuffix("/") ? "" : "/") + String(path))?
            .appending(discoveryParameters.sorted { $0.key < $1.key }.map { ($0.key, Array($0.value.utf8)) })
    }

    /// - Parameter path: the parts of the key.
    mutating func apply(_ path: [String], _ value: String) -> KeyOutcome {
        let url = HTTPURL(value).flatMap { $0.isSecure ? $0 : nil }
        let urlOutcome: KeyOutcome = url == nil ? .invalid(expected: "an https:// URL") : .applied
        switch (path.first ?? "", path.count) {
        case ("issuer", 1): issuer = value
        case ("jwks_uri", 1): endpoints.keySet = url
        case ("jwks_url", 1): endpoints.keySet = endpoints.keySet ?? url
        case ("token_endpoint", 1): endpoints.token = url
        case ("authorization_endpoint", 1): endpoints.authorization = url
        case ("end_session_endpoint", 1): endpoints.endSession = url
        default: return applyOther(path, value)
        }
        return urlOutcome
    }

    private mutating func applyOther(_ path: [String], _ value: String) -> KeyOutcome {
        switch (path.first ?? "", path.count) {
        case ("default_key", 1): defaultKey = value
        case ("signing_keys", 2...): keyFiles[path.dropFirst().joined(separator: ".")] = value
        case ("discovery_endpoint_path", 1): discoveryPath = value
        case ("discovery_endpoint_params", 2): discoveryParameters[path[1]] = value
        case ("algorithms", 2):
            guard let algorithm = SignatureAlgorithm(rawValue: value) else {
                return .invalid(expected: SignatureAlgorithm.allCases.map(\.rawValue).joined(separator: ", "))
            }
            algorithms.insert(algorithm)
        case ("https", 2): return tls.apply(path[1] == "peer_verification" ? "verify" : path[1], value)
        default: return .unknown
        }
        return .applied
    }

    func checkAlgorithm(of token: WebToken) throws(LoginRefusal) {
        guard algorithms.isEmpty || algorithms.contains(token.algorithm) else {
            throw .refused("the configured algorithms do not include the token's, \(token.algorithm.rawValue)")
        }
    }

    /// Checks the signature and the issuer.
    ///
    /// - Parameter keys: the signing keys that have the token's key ID.
    /// - Parameter discoveredIssuer: the provider's own name for itself, which differs if it has an internal URL.
    func verify(_ token: WebToken, keys: [SigningKey], discoveredIssuer: String?) throws(LoginRefusal) {
        guard !keys.isEmpty else {
            throw .refused(
                token.keyID == nil && defaultKey == nil
                    ? "the token has no key ID, and default_key is not set" : "the token's key ID is unknown")
        }
        guard keys.contains(where: { $0.algorithms.contains(token.algorithm) }) else {
            throw .refused("the signing key does not allow the token's algorithm, \(token.algorithm.rawValue)")
        }
        guard keys.contains(where: { $0.hasSigned(token) }) else { throw .refused("the token's signature is wrong") }
        if let issuer, !token.isIssued(by: issuer), !token.isIssued(by: discoveredIssuer ?? issuer) {
            throw .refused("the token's issuer is not \(issuer)")
        }
    }
}
