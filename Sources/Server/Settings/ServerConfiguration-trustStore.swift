import Gateway

// The keys of RabbitMQ's trust store plugin. They are in effect only if that plugin is enabled.
extension ServerConfiguration {
    private static let directoryKey = "trust_store.directory"
    private static let intervalKey = "trust_store.refresh_interval"

    /// `resolveTrustStore` reads the values.
    static let trustStoreKeys: [String: Parser] = [directoryKey: { _, _ in nil }, intervalKey: { _, _ in nil }]

    /// Applies the trust store to `ssl_options`. Other sections do not inherit it, as in RabbitMQ.
    mutating func resolveTrustStore(_ settings: [Setting], _ problems: inout [ConfigurationError]) {
        let trustStoreSettings = settings.filter { $0.key.hasPrefix("trust_store.") }
        guard listeners.plugins.contains(EnabledPlugins.trustStore) else {
            for setting in trustStoreSettings where ServerConfiguration.trustStoreKeys[setting.key] != nil {
                warnings.append(
                    "\(setting.origin): \(setting.key) has no effect: rabbitmq_trust_store is not in enabled_plugins")
            }
            return
        }
        var options = TrustStoreOptions(directory: dataDirectory + "/trust_store/whitelist")
        var invalidValues: [String] = []
        for setting in trustStoreSettings {
            var expected: String?
            if setting.key == ServerConfiguration.directoryKey {
                options.directory = setting.value
                if setting.value.isEmpty { expected = "a directory" }
            } else if setting.key == ServerConfiguration.intervalKey {
                options.refreshInterval = UInt32(setting.value) ?? 0
                if UInt32(setting.value) == nil { expected = "seconds, 0 for never" }
            } else if setting.key.hasPrefix("trust_store.providers.") {
                let isFile = ["file", "rabbit_trust_store_file_provider"].contains(setting.value)
                if !isFile { expected = "file, because certificates are read only from a directory" }
            }
            if let expected { invalidValues.append("\(setting.origin): \(setting.redactedText): expected \(expected)") }
        }
        tls.trustStore = options
        tls.verifiesPeer = true
        tls.requiresCertificate = true
        // Earlier releases did not recognize the plugin in Erlang syntax, so that form must not prevent the start.
        let plugins = settings.last { $0.key == EnabledPlugins.fileName }?.value ?? ""
        if plugins.split(whereSeparator: { $0 == "," || $0 == " " }).contains(EnabledPlugins.trustStore[...]) {
            problems += invalidValues.map { ConfigurationError($0) }
        } else if let reason = invalidValues.first {
            closeListeners(because: reason) { $0.tls?.trustStore != nil }
        }
    }
}
