import Primitives

extension ClientTLSOptions {
    /// - Parameter key: the part of the key after `ssl_options.`.
    mutating func apply(_ key: String, _ value: String) -> KeyOutcome {
        switch key {
        case "cacertfile": authorityFile = value
        case "certfile": certificateFile = value
        case "keyfile": keyFile = value
        case "password": keyPassword = value
        case "verify":
            guard value == "verify_peer" || value == "verify_none" else {
                return .invalid(expected: "verify_peer or verify_none")
            }
            verifiesPeer = value == "verify_peer"
        case "sni", "server_name_indication":
            // In Erlang, disabling SNI also disables host name verification.
            if value == "none" { verifiesHostName = false } else { serverName = value }
        case "hostname_verification":
            // In RabbitMQ, `none` only disables wildcard matching. Warren always accepts wildcards.
            guard value == "wildcard" || value == "none" else { return .invalid(expected: "wildcard or none") }
        case _ where ["cacerts", "cert", "key."].contains(where: key.hasPrefix):
            return .unsupported(reason: "certificates and keys are read only from cacertfile, certfile and keyfile")
        case "crl_check" where value != "false": return .unsupported(reason: "revocation lists are not supported")
        default: return .ignored(reason: "connections to a backend use TLS 1.2 or 1.3 with the library's defaults")
        }
        return .applied
    }
}
