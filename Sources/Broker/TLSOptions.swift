/// `ssl_options`, `management.ssl`, `cluster.ssl_options`: what the node shows to whoever speaks TLS with it, and what
/// it wants of them.
public struct TLSOptions: Hashable, Sendable {
    /// What the keys begin with, for messages.
    public var section: String
    /// `certfile`: PEM, the node's own certificate first, then those between it and the authority.
    public var certificateFile: String?
    /// `keyfile`: PEM.
    public var keyFile: String?
    /// `password`: of the key file.
    public var password: String?
    /// `cacertfile`: PEM, the authorities that the others' certificates are verified with.
    public var authorityFile: String?
    /// `verify`: whether clients are asked for a certificate.
    public var verifiesPeer = false
    /// `fail_if_no_peer_cert`: whether they must have one.
    public var requiresCertificate = false
    /// `versions.N`; the first and the last of them hold.
    public var versions: Set<TLSVersionName> = [.tls12, .tls13]
    /// `ciphers.N`: OpenSSL's names of the suites for TLS 1.2 and older; empty for the default.
    public var ciphers: [String] = []
    /// `versions.N` were given.
    package var hasVersions = false
    /// `ciphers.N` as they were given.
    package var hasCiphers: [String] = []

    /// Without certificate and key nothing can be shown.
    public init(section: String) { self.section = section }
}

/// The passwords of key files are in nobody's log.
extension TLSOptions: CustomStringConvertible, CustomReflectable {
    /// Section and certificate.
    public var description: String { "\(section): \(certificateFile ?? "no certificate")" }
    /// Nothing besides.
    public var customMirror: Mirror { Mirror(self, children: []) }
}

/// A version of TLS as RabbitMQ's configuration names it.
public enum TLSVersionName: String, CaseIterable, Comparable, Sendable {
    case tls10 = "tlsv1"
    case tls11 = "tlsv1.1"
    case tls12 = "tlsv1.2"
    case tls13 = "tlsv1.3"

    /// By age.
    public static func < (a: TLSVersionName, b: TLSVersionName) -> Bool { a.rawValue < b.rawValue }
}

/// How clients may prove who they are: the SASL mechanisms of `auth_mechanisms`.
public enum AuthenticationMechanism: String, CaseIterable, Comparable, Sendable {
    case plain = "PLAIN"
    case amqplain = "AMQPLAIN"
    /// By the certificate of a TLS connection.
    case external = "EXTERNAL"

    /// In the order in which they are offered.
    public static func < (a: AuthenticationMechanism, b: AuthenticationMechanism) -> Bool {
        allCases.firstIndex(of: a) ?? 0 < allCases.firstIndex(of: b) ?? 0
    }
}

/// `ssl_cert_login_from`: what of a client's certificate is the user's name.
public enum CertificateLogin: String, CaseIterable, Sendable {
    case distinguishedName = "distinguished_name"
    case commonName = "common_name"
}
