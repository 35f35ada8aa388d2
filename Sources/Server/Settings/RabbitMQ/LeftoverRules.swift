/// The settings to skip in a source that may be left over from a migration. Nobody may expect it to be read, so
/// reading it must not open a node to more clients, or change its identity or its definitions.
enum LeftoverRules {
    private static let skippedKeys: [KeyPattern] = [
        "load_definitions", "definitions.*", "cluster_formation.*", "cluster_name", "node*", "data_dir",
        "enabled_plugins", "*.default_user", "*.default_pass", "anonymous_login_*", "shovel.static.*",
    ]

    private static let permissiveValues: [(keys: KeyPattern, value: String)] = [
        ("loopback_users.*", "false"), ("auth_*verify", "verify_none"), ("*.verify_aud", "false"),
        ("*.server_name_indication", "none"), ("*.ssl_cert_login", "true"), ("*.implicit_connect", "true"),
    ]

    private static let protocolSections = ["mqtt", "stomp", "stream", "web_amqp", "web_mqtt", "web_stomp"]

    /// - Parameter plugins: the value of `enabled_plugins`.
    static func skips(_ imported: ImportedSetting, plugins: String) -> Bool {
        // A longer chain that still has the internal backend restricts nobody, and only admits further users.
        let hasInternal = imported.settings.contains { $0.key.last?.isNumber == true && $0.value == "internal" }
        if imported.key.hasSuffix("auth_backends"), hasInternal, imported.settings.count > 1 { return true }
        return imported.settings.contains { skips($0, plugins: plugins) }
    }

    private static func skips(_ setting: Setting, plugins: String) -> Bool {
        if permissiveValues.contains(where: { $0.keys.matches(setting.key) && $0.value == setting.value }) {
            return true
        }
        if setting.value == "none" { return false }
        let section = String(setting.key.prefix { $0 != "." })
        if protocolSections.contains(section), setting.key.contains(".listeners.") || setting.key.hasSuffix(".port") {
            return !plugins.contains("_" + section)
        }
        return skippedKeys.contains { $0.matches(setting.key) }
    }
}
