import Gateway

/// The addresses at which other machines may read the metrics from the management listeners, which must not bypass
/// the restrictions of `prometheus.*`.
package struct MetricsHosts: Hashable, Sendable {
    /// For HTTP. A wildcard stands for all addresses.
    package var plain = [ListenAddress.everywhere]
    /// For HTTPS.
    package var secure = [ListenAddress.everywhere]

    static let none = MetricsHosts(plain: [], secure: [])
}

extension MetricsHosts {
    /// - Parameter tls: the options of the management API's HTTPS listener.
    init(_ settings: [Setting], tls: TLSOptions) {
        func setting(_ name: String) -> Setting? { settings.last { $0.key == "prometheus." + name } }
        func isConfigured(_ kind: String) -> Bool { settings.contains { $0.key.hasPrefix("prometheus.\(kind).") } }
        let requiresCertificate = (setting("ssl.fail_if_no_peer_cert")?.word ?? "false") != "false"
        // `tcp.listener` can only be `none`. Restricted HTTPS disables unconfigured HTTP, which would bypass it.
        let restrictsSecure = requiresCertificate || setting("ssl.ip") != nil
        let hasPlain = setting("tcp.listener") == nil && (isConfigured("tcp") || !restrictsSecure)
        let authorityFile = setting("ssl.cacertfile")?.value ?? tls.authorityFile
        let isVerified = tls.requiresCertificate && tls.authorityFile == authorityFile
        let hasSecure = isConfigured("ssl") && (isVerified || !requiresCertificate)
        plain = hasPlain ? [setting("tcp.ip")?.word ?? ListenAddress.everywhere] : []
        secure = plain + (hasSecure ? [setting("ssl.ip")?.word ?? ListenAddress.everywhere] : [])
    }
}
