import Settings
import Testing

@Suite struct ReportedSettingTests {
    private func reportedValue(_ key: String, _ value: String) -> String? {
        ReportedSetting(Setting(key: key, value: value, origin: "--set")).value
    }

    @Test(arguments: ["heartbeat", "listeners.tcp.default", "listeners.tcp.12", "log.default.level"])
    func showsListedKeys(key: String) { #expect(reportedValue(key, "7") == "7") }

    @Test(arguments: ["default_pass", "cluster.secrets.1", "auth_http.user_path", "future.pin", "heartbeat.pin"])
    func hidesAllOtherKeys(key: String) { #expect(reportedValue(key, "1234") == nil) }

    @Test func showsBooleansExceptForPasswords() {
        #expect(reportedValue("auth_ldap.use_ssl", "true") == "true")
        #expect(reportedValue("default_pass", "true") == nil)
    }

    @Test(arguments: ["amqp://user:word@host", "name\nword", "name default_pass = word"])
    func hidesASecretEmbeddedInAListedKeysValue(value: String) { #expect(reportedValue("cluster_name", value) == nil) }
}
