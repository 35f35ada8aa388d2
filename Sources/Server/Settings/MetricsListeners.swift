package import Gateway

/// The listeners of `prometheus.*`, which serve all metrics without a login. There are none by default.
package struct MetricsListeners: Sendable {
    package var plain: ListenAddress?
    package var secure: ListenAddress?
    /// As in RabbitMQ, it inherits nothing from `ssl_options`.
    package var tls = TLSOptions(section: "prometheus.ssl")
}

extension ServerConfiguration {
    /// `resolveMetricsListeners` and `resolveRestrictions` read these keys together.
    static let metricsKeys: [String: Parser] = {
        let port: Parser = { _, value in UInt16(value) == nil ? "a number from 0 to 65535" : nil }
        return [
            "prometheus.tcp.port": port, "prometheus.tcp.ip": anyValue, "prometheus.tcp.listener": anyValue,
            "prometheus.ssl.port": port, "prometheus.ssl.ip": anyValue,
        ]
    }()

    mutating func resolveMetricsListeners(_ settings: [Setting]) {
        func value(_ name: String) -> String? { settings.last { $0.key == "prometheus." + name }?.word }
        func address(_ kind: String, usualPort: Int) -> ListenAddress {
            let port = value("\(kind).port").flatMap { Int($0) }
            return ListenAddress(host: value("\(kind).ip") ?? ListenAddress.everywhere, port: port ?? usualPort)
        }
        guard listeners.disabledSections["prometheus"] == nil else { return }
        let isPluginAlone =
            listeners.plugins.contains(EnabledPlugins.metrics)
            && !settings.contains { $0.key.hasPrefix("prometheus.ssl.") }
        if value("tcp.listener") == nil, isPluginAlone || value("tcp.port") ?? value("tcp.ip") != nil {
            metricsListeners.plain = address("tcp", usualPort: 15_692)
        }
        guard value("ssl.port") ?? value("ssl.certfile") != nil else { return }
        do throws(ConfigurationError) {
            warnings += [try metricsListeners.tls.resolveCiphers()].compactMap(\.self)
            try metricsListeners.tls.check(for: "prometheus.ssl")
            metricsListeners.secure = address("ssl", usualPort: 15_691)
        } catch {
            report(closure: "\(errorWithOrigin(error.description)); the listener stays closed")
        }
    }

    /// Keeps metrics listeners closed, with a warning and a failing health check.
    package mutating func closeMetricsListeners(
        because reason: String, where isIncluded: (ListenAddress) -> Bool = { _ in true }
    ) {
        for listener in [\MetricsListeners.plain, \.secure] {
            guard let address = metricsListeners[keyPath: listener], isIncluded(address) else { continue }
            metricsListeners[keyPath: listener] = nil
            report(closure: "\(reason); the metrics listener stays closed (\(address))")
        }
    }
}
