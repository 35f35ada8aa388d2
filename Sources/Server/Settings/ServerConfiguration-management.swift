package import Gateway

/// The keys of the management API. Its listeners follow RabbitMQ's rules.
extension ServerConfiguration {
    static let managementKeys: [String: Parser] = [
        "management.tcp.port": { configuration, value in
            configuration.hasPlainManagement = true
            return number(\.management.port, 0...65_535)(&configuration, value)
        },
        "management.tcp.ip": { configuration, value in
            configuration.hasPlainManagement = true
            return text(\.management.host)(&configuration, value)
        },
        "management.ssl.port": { configuration, value in
            guard let port = Int(value), 0...65_535 ~= port else { return "a number from 0 to 65535" }
            configuration.enableHTTPS(port: port)
            return nil
        },
        "management.ssl.ip": { configuration, value in
            guard !value.isEmpty else { return "a non-empty string" }
            configuration.enableHTTPS(host: value)
            return nil
        },
        // Legacy key. `withoutOldNames` renames the related address and TLS keys according to its value.
        "management.listener.ssl": { configuration, value in
            guard let isOn = flag(value) else { return "true or false" }
            if isOn { configuration.enableHTTPS() }
            return nil
        },
        "management.trusted_origins": { configuration, value in
            let origins = value.split { $0 == "," || $0 == " " }.map { String($0) }
            let areOrigins = origins.allSatisfy { origin in
                let parts = origin.split(separator: "/", omittingEmptySubsequences: false)
                return ["http:", "https:"].contains(parts[0].lowercased()) && parts.count == 3 && parts[1].isEmpty
                    && !parts[2].isEmpty
            }
            guard !origins.isEmpty, areOrigins else { return "origins such as https://console.example.com" }
            configuration.managementOptions.trustedOrigins = origins
            return nil
        },
        "management.disable_basic_auth": { configuration, value in
            guard let isOn = flag(value) else { return "true or false" }
            configuration.managementOptions.acceptsBasic = !isOn
            return nil
        },
        // Earlier releases accepted any value, so an invalid one is only reported, by `resolveRestrictions`.
        "management.login_session_timeout": { configuration, value in
            configuration.managementOptions.sessionMinutes = UInt32(value).flatMap { $0 > 0 ? $0 : nil }
            return nil
        },
        "prometheus.return_per_object_metrics": { configuration, value in
            // Only warn, because earlier releases accepted any value.
            if flag(value) == nil { configuration.warnings.append("expected true or false, so it has no effect") }
            configuration.managementOptions.hasPerObjectMetrics = flag(value) == true
            return nil
        },
        "management.history_memory": { configuration, value in
            guard case .absolute(let bytes) = ResourceLimit.absolute(value), bytes == 0 || 1 << 20...1 << 40 ~= bytes
            else { return "a size of at least 1MiB, or 0 to disable the history" }
            configuration.managementOptions.historyMemory = Int(bytes)
            return nil
        },
    ]

    /// Enables HTTPS, by default on RabbitMQ's port.
    private mutating func enableHTTPS(host: String? = nil, port: Int? = nil) {
        secureManagement = ListenAddress(
            host: host ?? secureManagement?.host ?? ListenAddress.everywhere,
            port: port ?? secureManagement?.port ?? 15_671)
    }

    /// The address of the HTTP listener, or nil if only `management.ssl` is configured.
    package var plainManagement: ListenAddress? {
        hasPlainManagement || secureManagement == nil ? management : nil
    }

    /// The management address that the node publishes in the cluster's metadata. Tools on other machines use it, so an
    /// HTTP listener on a loopback address gives way to an HTTPS listener that they can reach.
    package var advertisedManagement: ListenAddress? {
        guard let plain = plainManagement else { return secureManagement }
        guard let secure = secureManagement, plain.isLoopback, !secure.isLoopback else { return plain }
        return secure
    }
}
