import Gateway

/// The keys of TLS, which are the same in each section.
extension ServerConfiguration {
    private typealias Options = Path<TLSOptions>

    private static let sections: [(name: String, options: Options)] = [
        ("ssl_options", \.tls), (managementTLSSection, \.managementTLS), ("cluster.ssl_options", \.peerTLS),
        ("web_stomp.ssl", \.listeners.webSTOMP.tls), ("web_amqp.ssl", \.listeners.webAMQP.tls),
        ("web_mqtt.ssl", \.listeners.webMQTT.tls), ("prometheus.ssl", \.metricsListeners.tls),
    ]

    static let managementTLSSection = "management.ssl"

    static let tlsKeys: [String: Parser] = {
        var keys: [String: Parser] = [
            "amqp_client.ssl_options.cacertfile": optionalText(\.linkAuthorities.amqp091),
            "amqp10_client.ssl_options.cacertfile": optionalText(\.linkAuthorities.amqp10),
            "amqp_client.ssl_options.depth": depth(\.linkAuthorities.amqp091Depth),
            "amqp10_client.ssl_options.depth": depth(\.linkAuthorities.amqp10Depth),
        ]
        for (name, options) in sections {
            keys["\(name).cacertfile"] = file(options, \.authorityFile)
            keys["\(name).certfile"] = file(options, \.certificateFile)
            keys["\(name).keyfile"] = file(options, \.keyFile)
            keys["\(name).password"] = password { $0[keyPath: options].password = $1 }
            // Nodes always verify each other.
            if name == "cluster.ssl_options" { continue }
            keys["\(name).verify"] = { configuration, value in
                guard ["verify_peer", "verify_none"].contains(value) else { return "verify_peer or verify_none" }
                configuration[keyPath: options].verifiesPeer = value == "verify_peer"
                return nil
            }
            // Earlier releases accepted any value, so an invalid one is only reported, by `resolveRestrictions`.
            keys["\(name).depth"] = { configuration, value in
                if let depth = UInt8(value) { configuration[keyPath: options].depth = depth }
                return nil
            }
            keys["\(name).fail_if_no_peer_cert"] = { configuration, value in
                guard let isOn = flag(value) else { return "true or false" }
                configuration[keyPath: options].requiresCertificate = isOn
                return nil
            }
        }
        return keys
    }()

    private static func depth(_ path: Path<UInt8?>) -> Parser {
        { configuration, value in
            configuration[keyPath: path] = UInt8(value)
            return UInt8(value) == nil ? "a number from 0 to 255" : nil
        }
    }

    private static func file(
        _ options: Options, _ path: any WritableKeyPath<TLSOptions, String?> & Sendable
    ) -> Parser {
        { configuration, value in
            configuration[keyPath: options][keyPath: path] = value
            return value.isEmpty ? "a non-empty string" : nil
        }
    }

    /// The prefixes of the numbered TLS keys, for spelling suggestions and environment lookups.
    static let tlsLists = sections.flatMap { ["\($0.name).versions.", "\($0.name).ciphers."] }

    /// Returns the parser for `versions.N` or `ciphers.N`. The first configured element replaces the default list.
    static func tlsListParser(_ key: String) -> Parser? {
        for (name, options) in sections {
            if isNumbered(key, "\(name).versions.") {
                return { configuration, value in
                    guard let version = TLSVersionName(rawValue: value) else {
                        return TLSVersionName.allCases.map(\.rawValue).joined(separator: ", ")
                    }
                    if !configuration[keyPath: options].hasVersions { configuration[keyPath: options].versions = [] }
                    configuration[keyPath: options].hasVersions = true
                    configuration[keyPath: options].versions.insert(version)
                    return nil
                }
            }
            if isNumbered(key, "\(name).ciphers.") {
                return { configuration, value in
                    // Other characters would be interpreted as operators of an OpenSSL cipher string.
                    guard !value.isEmpty, value.allSatisfy({ $0.isLetter || $0.isNumber || "-_".contains($0) }) else {
                        return "an OpenSSL cipher suite name, such as ECDHE-RSA-AES256-GCM-SHA384"
                    }
                    configuration[keyPath: options].configuredCiphers.append(value)
                    return nil
                }
            }
        }
        return nil
    }

    private static func isNumbered(_ key: String, _ list: String) -> Bool {
        key.hasPrefix(list) && key.count > list.count
    }
}
