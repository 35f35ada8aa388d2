import Gateway

extension TLSOptions {
    /// For two sides that must both show a certificate.
    init(mutual section: String) {
        self.init(section: section)
        verifiesPeer = true
        requiresCertificate = true
    }

    /// The same for another section, whose own keys come on top.
    func inherited(by section: String) -> TLSOptions {
        var options = self
        options.section = section
        options.hasVersions = false
        options.hasCiphers = []
        return options
    }

    /// Sorts the suites that were given into what the TLS library takes. Those of TLS 1.3 it always has, all three:
    /// where no others are left, clients need that version.
    ///
    /// - Returns: a line about the suites that are not there.
    /// - Throws: when that version is not allowed.
    mutating func settleCiphers() throws(ConfigurationError) -> String? {
        guard !hasCiphers.isEmpty else { return nil }
        let older = hasCiphers.filter { !$0.hasPrefix("TLS_") }
        // What is no suite's name stands for several.
        let missing = older.filter { $0.contains("-") && !TLSOptions.suites.contains($0) }
        ciphers = older.filter { !missing.contains($0) }
        if ciphers.isEmpty {
            guard versions.contains(.tls13) else {
                throw ConfigurationError(
                    "\(section).ciphers: none of these is available for the enabled TLS versions; use a "
                        + "supported suite, such as ECDHE-RSA-AES256-GCM-SHA384")
            }
            versions = [.tls13]
        }
        guard !missing.isEmpty else { return nil }
        return "\(section).ciphers: the TLS library does not support \(missing.joined(separator: ", "))"
            + (ciphers.isEmpty ? ", so clients need TLS 1.3" : "")
    }

    private static let suites: Set<String> = [
        "AES128-GCM-SHA256", "AES128-SHA", "AES256-GCM-SHA384", "AES256-SHA", "DES-CBC3-SHA",
        "ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES128-SHA", "ECDHE-ECDSA-AES128-SHA256",
        "ECDHE-ECDSA-AES256-GCM-SHA384", "ECDHE-ECDSA-AES256-SHA", "ECDHE-ECDSA-CHACHA20-POLY1305",
        "ECDHE-RSA-AES128-GCM-SHA256", "ECDHE-RSA-AES128-SHA", "ECDHE-RSA-AES128-SHA256",
        "ECDHE-RSA-AES256-GCM-SHA384", "ECDHE-RSA-AES256-SHA", "ECDHE-RSA-CHACHA20-POLY1305",
    ]

    /// Looks for what a server cannot do without.
    ///
    /// - Parameter listener: the key that turns the server on.
    /// - Throws: with the keys that are missing.
    func check(for listener: String) throws(ConfigurationError) {
        guard certificateFile != nil && keyFile != nil else {
            throw ConfigurationError("\(listener): needs \(section).certfile and \(section).keyfile")
        }
        guard !verifiesPeer || authorityFile != nil || trustStore != nil else {
            let reason = listener == section ? section : "\(section).verify = verify_peer"
            throw ConfigurationError("\(reason): needs \(section).cacertfile")
        }
        // Taken alone it would promise what nobody looks at.
        guard !requiresCertificate || verifiesPeer else {
            throw ConfigurationError("\(section).fail_if_no_peer_cert = true: needs \(section).verify = verify_peer")
        }
    }
}
