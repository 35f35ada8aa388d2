import ManagementClient
import Testing

@Suite struct ClientEnvironmentTests {
    private func environment(own: String = "https://a,https://b", node: String = "", user: String? = nil)
        -> ClientEnvironment
    {
        ClientEnvironment(
            ["WARREN_NODE": own, "WARREN_USER": "ops", "WARREN_PASSWORD_FILE": "file"],
            givenNodes: node.isEmpty ? nil : NodeAddress.list(node), givenUser: user)
    }

    @Test(arguments: ["", "https://b:15671/"])
    func loginFromTheEnvironmentIsUsedForItsListedNodes(node: String) {
        let resolvedEnvironment = environment(node: node)
        #expect(
            resolvedEnvironment.user == "ops" && resolvedEnvironment.passwordFile == "file"
                && !resolvedEnvironment.withholdsLogin)
    }

    @Test(arguments: ["https://c", "https://a,https://c", "http://a:15671", "https://a:1"])
    func loginFromTheEnvironmentIsWithheldFromOtherNodes(node: String) {
        let resolvedEnvironment = environment(node: node)
        #expect(
            resolvedEnvironment.user == nil && resolvedEnvironment.passwordFile == nil
                && resolvedEnvironment.withholdsLogin)
    }

    @Test func onlyAnUnsetListAllowsEveryNode() {
        #expect(environment(own: "", node: "c").passwordFile == "file")
        #expect(environment(own: "not valid", node: "c").passwordFile == nil)
    }

    @Test func anotherUserDoesNotGetThePassword() {
        #expect(environment(user: "ops").passwordFile == "file")
        #expect(environment(user: "guest").passwordFile == nil)
    }
}
