/// RabbitMQ's `enabled_plugins` file, which holds one Erlang list such as `[rabbitmq_management,rabbitmq_stomp].`
package enum EnabledPlugins {
    package static let fileName = "enabled_plugins"

    /// Returns the setting that the file stands for, or nil if it names no plugin.
    package static func setting(_ bytes: [UInt8], origin: String) -> Setting? {
        let text = String(decoding: ConfigurationText.utf8(bytes) ?? [], as: UTF8.self)
        let names = text.split(whereSeparator: \.isNewline).flatMap { line in
            line.prefix { $0 != "%" }.split { !$0.isLetter && !$0.isNumber && $0 != "_" }
        }
        return names.isEmpty ? nil : Setting(key: fileName, value: names.joined(separator: ","), origin: origin)
    }
}
