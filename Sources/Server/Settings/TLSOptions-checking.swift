import Gateway

extension TLSOptions {
    init(mutual section: String) {
        self.init(section: section)
        verifiesPeer = true
        requiresCertificate = true
    }

    /// Returns a copy as the defaults of another section, whose own keys override them.
    func inherited(by section: String) -> TLSOptions {
        var options = self
        options.section = section
        options.hasVersions = false
        options.configuredCiphers = []
        return options
    }

    /// Reduces the configured cipher suites to those that the TLS library supports. Its three TLS 1.3 suites are always
    /// enabled. If no other suite remains, only TLS 1.3 is offered.
    ///
    /// - Returns: a warning that lists the unsupported suites, if there are any.
    /// - Throws: if only TLS 1.3 suites remain and that version is disabled.
    mutating func resolveCiphers() throws(ConfigurationError) -> String? {
        guard !configuredCiphers.isEmpty else { return nil }
        let preTLS13Ciphers = configuredCiphers.filter { !$0.hasPrefix("TLS_") }
        // A name without a hyphen is an alias for a group of suites.
        let unsupportedCiphers = preTLS13Ciphers.filter { $0.contains("-") && !TLSOptions.suites.contains($0) }
        ciphers = preTLS13Ciphers.filter { !unsupportedCiphers.contains($0) }
        if ciphers.isEmpty {
            guard versions.contains(.tls13) else {
                throw ConfigurationError(
                    "\(section).ciphers: none of these is available for the enabled TLS versions; use a "
                        + "supported suite, such as ECDHE-RSA-AES256-GCM-SHA384")
            }
            versions = [.tls13]
        }
        guard !unsupportedCiphers.isEmpty else { return nil }
        return "\(section).ciphers: the TLS library does not support \(unsupportedCiphers.joined(separator: ", "))"
            + (ciphers.isEmpty ? ", so clients need TLS 1.3" : "")
    }

    private static let suites: Set<String> = [
        "AES128-GCM-SHA256", "AES128-SHA", "AES256-GCM-SHA384", "AES256-SHA", "DES-CBC3-SHA",
        "ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES128-SHA", "ECDHE-ECDSA-AES128-SHA256",
        "ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-ECDSA-AES256-SHA", "ECDHE-ECDSA-CHACHA20-POLY1305",
        "ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES128-SHA", "ECDHE-RSA-AES128-SHA256",
        "ECDHE-RSA-AES256-GCM-SHA384", "ECDHE-RSA-AES256-SHA", "ECDHE-RSA-CHACHA20-POLY1305",
    ]

    /// Throws with the missing keys unless a TLS server's required options are set. The key `listener` turns it on.
    func check(for listener: String) throws(ConfigurationError) {
        guard certificateFile != nil && keyFile != nil else {
            throw ConfigurationError("\(listener): needs \(section).certfile and \(section).keyfile")
        }
        guard !verifiesPeer || authorityFile != nil || trustStore != nil else {
            let reason = listener == section ? section : "\(section).verify = verify_peer"
            throw ConfigurationError("\(reason): needs \(section).cacertfile")
        }
        // Without peer verification, the certificate requirement would not be enforced.
        guard !requiresCertificate || verifiesPeer else {
            throw ConfigurationError("\(section).fail_if_no_peer_cert = true: needs \(section).verify = verify_peer")
        }
    }
}
