import Networking

/// The `management.oauth_*` settings: how the console logs its users in at an identity provider.
package struct ConsoleLoginOptions: Hashable, Sendable {
    /// The console's registration at a provider.
    struct Client: Hashable, Sendable {
        var id: String?
        var secret: String?
        var scopes: String?
        var providerURL: String?
        var metadataURL: String?
        /// Whether token requests have an `Origin` header; nil to follow what the provider asks for.
        var sendsOrigin: Bool?
        var authorizationParameters: [String: String] = [:]
        var tokenParameters: [String: String] = [:]
    }

    struct Resource: Hashable, Sendable {
        var id: String
        var label: String?
        var isDisabled = false
        var client = Client()
    }

    package static let keyPrefix = "management.oauth_"
    /// Must be applied first, because the other keys are read only if it is true.
    package static let enablingKey = keyPrefix + "enabled"

    package private(set) var isEnabled = false
    /// Whether the login page has no form for a password. The HTTP API is not affected.
    package private(set) var hidesPasswordForm = true
    private var sharedClient = Client()
    /// The resource servers, by the name in their configuration keys.
    private var resourcesByName: [String: Resource] = [:]

    package init() {}

    /// - Parameter key: with its prefix.
    package mutating func apply(_ key: String, _ value: String) -> KeyOutcome {
        if key == ConsoleLoginOptions.enablingKey { return .flag(value, &isEnabled) }
        if key == ConsoleLoginOptions.keyPrefix + "disable_basic_auth" { return .flag(value, &hidesPasswordForm) }
        guard isEnabled else { return .ignored(reason: "\(ConsoleLoginOptions.enablingKey) is not true") }
        // A backslash makes a dot part of a name.
        let path = key.replacing("\\.", with: "\n").split(separator: ".").dropFirst().map {
            String($0).replacing("\n", with: ".")
        }
        guard path.count > 2, path[0] == "oauth_resource_servers" else { return sharedClient.apply(path, value) }
        var resource = resourcesByName[path[1]] ?? Resource(id: path[1])
        defer { resourcesByName[path[1]] = resource }
        switch Array(path[2...]) {
        case ["id"]: resource.id = value
        case ["label"]: resource.label = value
        case ["disabled"]: return .flag(value, &resource.isDisabled)
        case let rest: return resource.client.apply(rest, value)
        }
        return .applied
    }

    /// The backend's resource servers that have a client ID and are not disabled.
    func resources(of backend: OAuth2Options) -> [Resource] {
        backend.resourceServerIDs.map { id in
            var resource =
                resourcesByName.sorted { $0.key < $1.key }.first { $0.value.id == id }?.value ?? Resource(id: id)
            resource.client.inherit(from: sharedClient)
            return resource
        }.filter { !$0.isDisabled && $0.client.id != nil }
    }

    /// The errors that involve several settings, each beginning with its key. `backend` is nil if it is not in use.
    package func problems(with backend: OAuth2Options?) -> [String] {
        let prefix = ConsoleLoginOptions.keyPrefix
        let enabledKey = ConsoleLoginOptions.enablingKey
        guard isEnabled else { return [] }
        guard let backend else { return ["\(enabledKey) needs oauth2 in auth_backends"] }
        var problems = resourcesByName.filter {
            !$0.value.isDisabled && !backend.resourceServerIDs.contains($0.value.id)
        }.map {
            "\(prefix)resource_servers.\($0.key): auth_oauth2 has no resource server '\($0.value.id)'"
        }.sorted()
        let offeredResources = resources(of: backend)
        if offeredResources.isEmpty {
            problems.append("\(enabledKey) needs \(prefix)client_id and an enabled resource server")
        }
        for resource in offeredResources where resource.client.providerURL == nil && resource.client.metadataURL == nil
        {
            let provider = backend.provider(ofResourceServer: resource.id).options
            if provider.issuer == nil && (provider.endpoints.authorization == nil || provider.endpoints.token == nil) {
                problems.append("\(enabledKey) needs \(prefix)provider_url or an issuer for '\(resource.id)'")
            }
        }
        return problems
    }
}

extension ConsoleLoginOptions.Client {
    fileprivate mutating func apply(_ path: [String], _ value: String) -> KeyOutcome {
        switch (path.first ?? "", path.count) {
        case ("oauth_client_id", 1): id = value
        case ("oauth_client_secret", 1):
            guard !value.hasPrefix("encrypted:") else { return .unsupported(reason: "encrypted values cannot be read") }
            secret = value
        case ("oauth_send_origin", 1):
            var isOn = false
            defer { sendsOrigin = isOn }
            return .flag(value, &isOn)
        case ("oauth_scopes", 1): scopes = value
        case ("oauth_provider_url", 1), ("oauth_metadata_url", 1):
            guard HTTPURL(value)?.isSecure == true else { return .invalid(expected: "an https:// URL") }
            if path[0] == "oauth_provider_url" { providerURL = value } else { metadataURL = value }
        case ("oauth_authorization_endpoint_params", 2): authorizationParameters[path[1]] = value
        case ("oauth_token_endpoint_params", 2): tokenParameters[path[1]] = value
        case ("oauth_response_type", 1):
            if value != "code" { return .ignored(reason: "the console always uses the authorization code flow") }
        case ("oauth_initiated_logon_type", 1):
            if value == "idp_initiated" { return .unsupported(reason: "a login must begin at the console") }
            if value != "sp_initiated" { return .invalid(expected: "sp_initiated") }
        default: return .unknown
        }
        return .applied
    }

    fileprivate mutating func inherit(from sharedClient: Self) {
        // A secret belongs to its client ID, and must not go to another client's provider.
        if id == nil || id == sharedClient.id { secret = secret ?? sharedClient.secret }
        if providerURL == nil { metadataURL = metadataURL ?? sharedClient.metadataURL }
        id = id ?? sharedClient.id
        sendsOrigin = sendsOrigin ?? sharedClient.sendsOrigin
        scopes = scopes ?? sharedClient.scopes
        providerURL = providerURL ?? sharedClient.providerURL
        authorizationParameters.merge(sharedClient.authorizationParameters) { specific, _ in specific }
        tokenParameters.merge(sharedClient.tokenParameters) { specific, _ in specific }
    }
}
