/// RabbitMQ's `enabled_plugins` file, which holds one Erlang list such as `[rabbitmq_management,rabbitmq_stomp].`
package enum EnabledPlugins {
    package static let fileName = "enabled_plugins"
    static let trustStore = "rabbitmq_trust_store"
    package static let events = "rabbitmq_event_exchange"
    package static let metrics = "rabbitmq_prometheus"

    /// The plugins whose features Warren provides, whether they are always on or have to be enabled.
    package static let served = [
        "amqp1_0", "auth_backend_cache", "auth_backend_http", "auth_backend_ldap", "auth_backend_oauth2",
        "auth_mechanism_ssl", "consistent_hash_exchange", "delayed_message_exchange", "event_exchange",
        "exchange_federation", "federation", "federation_common", "federation_management", "federation_prometheus",
        "management", "management_agent", "mqtt", "peer_discovery_common", "peer_discovery_k8s", "prometheus",
        "queue_federation",
        "random_exchange", "recent_history_exchange", "shovel", "shovel_management", "shovel_prometheus", "stomp",
        "stream", "stream_common", "stream_management", "trust_store", "web_amqp", "web_dispatch", "web_mqtt",
        "web_mqtt_examples", "web_stomp", "web_stomp_examples",
    ].map { "rabbitmq_" + $0 }

    /// The plugins that have an effect only once they are enabled.
    package static let optional = [
        "mqtt", "stomp", "stream", "stream_management", "trust_store", "web_amqp", "web_mqtt", "web_mqtt_examples",
        "web_stomp", "web_stomp_examples",
    ].map { "rabbitmq_" + $0 }

    package static func warning(for name: String) -> String? {
        guard !served.contains(name) else { return nil }
        if name == "rabbitmq_message_deduplication" {
            return "the plugin \(name) has no effect: queues deduplicate without it, and Warren lacks its exchange type"
        }
        let hint = meant(by: name).map { "; did you mean \($0)?" }
        return "the plugin \(name) has no effect\(hint ?? ": Warren lacks it")"
    }

    /// Returns the plugin that a misspelt name means. `rabbitmq_top` is a real plugin, not a typo of `rabbitmq_stomp`.
    static func meant(by name: String) -> String? {
        served.contains(name) || name == "rabbitmq_top" ? nil : name.nearest(of: served)
    }

    /// Returns the names in an Erlang list, or in a list with only commas or spaces. Comments name no plugin.
    package static func names(in text: String) -> [String] {
        text.split(whereSeparator: \.isNewline).flatMap { line in
            line.prefix { !"%#/".contains($0) }.split { !$0.isLetter && !$0.isNumber && $0 != "_" && $0 != "-" }
        }.map { String($0) }
    }

    /// Returns the setting that the file stands for, or nil if it names no plugin.
    package static func setting(_ text: String, origin: String) -> Setting? {
        let names = names(in: text)
        return names.isEmpty ? nil : Setting(key: fileName, value: names.joined(separator: ","), origin: origin)
    }
}
