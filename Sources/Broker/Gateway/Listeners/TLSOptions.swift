/// The certificate and peer verification settings of `ssl_options`, `management.ssl` or `cluster.ssl_options`.
package struct TLSOptions: Hashable, Sendable {
    /// The prefix of the configuration keys, for diagnostics.
    package var section: String
    /// `certfile`: a PEM file with the node's certificate, followed by any intermediate certificates.
    package var certificateFile: String?
    /// `keyfile`: a PEM file with the private key.
    package var keyFile: String?
    /// `password`: the password of the key file.
    package var password: String?
    /// `cacertfile`: a PEM file with the CAs that peer certificates are verified against.
    package var authorityFile: String?
    /// `verify`: whether clients are asked for a certificate.
    package var verifiesPeer = false
    /// `fail_if_no_peer_cert`: whether clients must present a certificate.
    package var requiresCertificate = false
    /// `depth`: the most intermediate CAs between a client's certificate and the root; nil for no limit.
    package var depth: UInt8?
    /// The client certificates that are accepted in addition to those that the authorities have signed.
    package var trustStore: TrustStoreOptions?
    /// `versions.N`: the lowest and the highest of these bound the accepted versions.
    package var versions: Set<TLSVersionName> = [.tls12, .tls13]
    /// `ciphers.N`: OpenSSL's names of the suites for TLS 1.2 and older; empty for the default.
    package var ciphers: [String] = []
    package var hasVersions = false
    /// The values of `ciphers.N` exactly as configured.
    package var configuredCiphers: [String] = []

    package init(section: String) { self.section = section }
}

package struct TrustStoreOptions: Hashable, Sendable {
    /// `directory`: it has one PEM file for each accepted certificate.
    package var directory: String
    /// `refresh_interval`, in seconds. With 0, the directory is read only at the start and on SIGHUP.
    package var refreshInterval: UInt32 = 30

    package init(directory: String) { self.directory = directory }
}

/// Keeps the password of the key file out of logs.
extension TLSOptions: CustomStringConvertible, CustomReflectable {
    package var description: String { "\(section): \(certificateFile ?? "no certificate")" }
    package var customMirror: Mirror { Mirror(self, children: []) }
}

/// A version of TLS as RabbitMQ's configuration names it.
package enum TLSVersionName: String, CaseIterable, Comparable, Sendable {
    case tls10 = "tlsv1"
    case tls11 = "tlsv1.1"
    case tls12 = "tlsv1.2"
    case tls13 = "tlsv1.3"

    package static func < (a: TLSVersionName, b: TLSVersionName) -> Bool { a.rawValue < b.rawValue }
}

/// The CA files and depths of shovels and federation links whose URI names none; nil for the system's CAs.
package struct LinkAuthorities: Hashable, Sendable {
    /// `amqp_client.ssl_options.cacertfile`.
    package var amqp091: String?
    /// `amqp10_client.ssl_options.cacertfile`.
    package var amqp10: String?
    package var amqp091Depth: UInt8?
    package var amqp10Depth: UInt8?

    package init() {}
}
