/// Rules for the TLS keys that are not in `ServerConfiguration.tlsKeys`.
extension RabbitMQKeys {
    static let tlsRules: [RabbitMQKeys] = [
        refused(
            "certificate revocation lists are not checked", unless: "false", keys: keys("crl_check", "crl_sources.*")),
        refused(
            "the certificate and key are read only from certfile and keyfile",
            keys: keys("cert", "key.*", "psk_identity")),
        ignored(
            "the client's order of cipher suites and curves is used",
            keys: keys("honor_cipher_order", "honor_ecc_order")),
        ignored("TLS renegotiation is always disabled", unless: "false", keys: keys("client_renegotiation")),
        ignored("TLS renegotiation is always disabled", unless: "true", keys: keys("secure_renegotiate")),
        ignored("SSL 3.0 is not supported", unless: "false", keys: ["ssl_allow_poodle_attack"]),
        ignored(
            "Warren uses the TLS library's default",
            keys: keys("bypass_pem_cache", "dh", "dhfile", "log_alert", "log_level", "reuse_session*")),
        ignored(
            "the user name is taken only from the certificate's subject",
            keys: ["ssl_cert_login_san_index", "ssl_cert_login_san_type"]),
    ]

    private static func keys(_ names: String...) -> [KeyPattern] {
        ["ssl_options", "management.ssl", "prometheus.ssl"].flatMap { section in
            names.map { KeyPattern("\(section).\($0)") }
        }
    }
}
