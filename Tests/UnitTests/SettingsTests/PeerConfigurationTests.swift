import Gateway
import Settings
import Testing

@Suite struct PeerConfigurationTests {
    private func load(_ lines: [String]) throws -> ServerConfiguration {
        try ServerConfiguration(ConfigurationFile.parse(lines.joined(separator: "\n"), name: "w.conf"))
    }

    @Test func collectsPeerSecretsWithThePrimaryFirst() throws {
        let both = try load(["cluster.secrets.2 = c", "cluster.secret = a", "cluster.secrets.1 = b"])
        #expect(both.peerSecrets(file: nil) == ["a", "b", "c"])
        #expect(both.peerSecrets(file: "new\r\n old \n\n") == ["new", "old", "b", "c"])
        #expect(try load([]).peerSecrets(file: nil).isEmpty)
        #expect(try load([]).peerSecrets(file: "\n").isEmpty)
    }

    private static let certificate = ["certfile", "keyfile", "cacertfile"].map { "cluster.ssl_options.\($0) = x.pem" }

    /// Incomplete TLS settings must not fall back on a generated certificate.
    @Test func refusesIncompletePeerTLSSettings() throws {
        #expect(try load(PeerConfigurationTests.certificate).hasPeerCertificate && !load([]).hasPeerCertificate)
        for missing in 0..<3 {
            var lines = PeerConfigurationTests.certificate
            lines.remove(at: missing)
            #expect(throws: ConfigurationError.self) { try load(lines) }
        }
        #expect(throws: ConfigurationError.self) { try load(["cluster.ssl_options.verify = verify_none"]) }
    }

    /// A mistyped line may hold a password.
    @Test func errorsShowNoSecret() throws {
        for line in ["default_pass hunter2", "cluster.secret: hunter2"] {
            let inFile = #expect(throws: ConfigurationError.self) { try load([line]) }
            let argument = #expect(throws: ConfigurationError.self) { try ConfigurationFile.argument(line) }
            for text in [inFile, argument].map({ $0?.description ?? "" }) {
                #expect(text.contains(line.prefix(12)) && !text.contains("hunter2"))
            }
        }
    }

    @Test func descriptionsShowNoSecret() throws {
        let configuration = try load([
            "default_pass = hunter2", "cluster.secret = hunter2", "cluster.secrets.1 = hunter2",
            "ssl_options.password = hunter2", "ssl_options.certfile = c.pem",
        ])
        #expect("\(configuration.tls)" == "ssl_options: c.pem")
        var dumpText = "\(configuration) \(String(reflecting: [configuration]))"
        dump(configuration, to: &dumpText)
        dump(configuration.tls, to: &dumpText)
        #expect(!dumpText.contains("hunter2"))
    }
}
