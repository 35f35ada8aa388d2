/// The keys of TLS besides those that `ServerConfiguration.tlsKeys` has.
extension RabbitMQKeys {
    static let tlsRules: [RabbitMQKeys] = [
        refused("revoked certificates are not looked up", unless: "false", keys: keys("crl_check", "crl_sources.*")),
        refused("certificate and key are read from certfile and keyfile", keys: keys("cert", "key.*", "psk_identity")),
        passedOver("chains of certificates may have any length", keys: keys("depth")),
        passedOver(
            "the client chooses among the suites and curves", keys: keys("honor_cipher_order", "honor_ecc_order")),
        passedOver("nobody can renegotiate", unless: "false", keys: keys("client_renegotiation")),
        passedOver("nobody can renegotiate", unless: "true", keys: keys("secure_renegotiate")),
        passedOver("SSL 3.0 is not spoken", unless: "false", keys: ["ssl_allow_poodle_attack"]),
        passedOver(
            "the TLS library decides it by itself",
            keys: keys("bypass_pem_cache", "dh", "dhfile", "log_alert", "log_level", "reuse_session*")),
        passedOver(
            "a name is taken from a certificate's subject only",
            keys: ["ssl_cert_login_san_index", "ssl_cert_login_san_type"]),
    ]

    private static func keys(_ names: String...) -> [KeyPattern] {
        ["ssl_options", "management.ssl"].flatMap { section in names.map { KeyPattern("\(section).\($0)") } }
    }
}
