/// RabbitMQ's `enabled_plugins` file, which holds one Erlang list such as `[rabbitmq_management,rabbitmq_stomp].`
package enum EnabledPlugins {
    package static let fileName = "enabled_plugins"

    private static let served = [
        "rabbitmq_stomp", "rabbitmq_web_stomp", "rabbitmq_web_stomp_examples", "rabbitmq_web_amqp", "rabbitmq_stream",
        "rabbitmq_stream_management", "rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_federation",
        "rabbitmq_federation_management", "rabbitmq_mqtt", "rabbitmq_web_mqtt", "rabbitmq_web_mqtt_examples",
        "rabbitmq_amqp1_0", "rabbitmq_trust_store",
    ]

    /// Returns a warning for a misspelt name. Most other plugins are built in, or do not affect clients.
    static func warning(for name: String) -> String? {
        guard !served.contains(name) else { return nil }
        return name.nearest(of: served).map { "the plugin \(name) has no effect; did you mean \($0)?" }
    }

    /// Returns the setting that the file stands for, or nil if it names no plugin.
    package static func setting(_ bytes: [UInt8], origin: String) -> Setting? {
        let text = String(decoding: ConfigurationText.utf8(bytes) ?? [], as: UTF8.self)
        let names = text.split(whereSeparator: \.isNewline).flatMap { line in
            line.prefix { $0 != "%" }.split { !$0.isLetter && !$0.isNumber && $0 != "_" && $0 != "-" }
        }
        return names.isEmpty ? nil : Setting(key: fileName, value: names.joined(separator: ","), origin: origin)
    }
}
