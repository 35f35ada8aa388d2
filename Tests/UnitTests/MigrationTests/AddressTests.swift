import ManagementClient
import ManagementFormat
import Migration
import Testing

@Suite struct AddressTests {
    private func listeners(_ rows: [(node: String, name: String, address: String, port: Int64)]) -> Listeners {
        let items = rows.map { row -> JSON in
            [
                "node": .string(row.node), "protocol": .string(row.name), "ip_address": .string(row.address),
                "port": .integer(row.port),
            ]
        }
        return Listeners(overview: ["node": "rabbit@a", "listeners": .array(items)])
    }

    private func derivedAddresses(_ listeners: Listeners, from url: String) throws -> [String] {
        listeners.amqpAddresses(
            management: try #require(NodeAddress(url)), user: "u", password: "p", verifiesPeer: true
        )
        .map(\.description)
    }

    @Test func aLoginIsDecodedAndEncodedAgain() throws {
        let url = try #require(LoginURL("amqps://ad%6Din:p%40ss/w:rd@[::1]?cacertfile=/ca.pem"))
        let address = try #require(SourceAddress(url, user: "other", password: "other"))
        #expect(address.uri(vhost: "/") == "amqps://admin:p%40ss%2Fw%3Ard@[::1]:5671/%2F?cacertfile=/ca.pem")
        #expect("\(address)" == "amqps://[::1]:5671")
    }

    @Test(arguments: ["", "http://u:p%4@h", "http://u:p@", "http://u:12,34@h", "amqp://a,"])
    func invalidURLsAreRefused(text: String) { #expect(LoginURL.list(text) == nil) }

    @Test(arguments: ["amqp://h/vhost", "http://h", "amqp://h:0"])
    func urisWithAVirtualHostOtherSchemeOrInvalidPortAreNotSourceAddresses(text: String) throws {
        #expect(SourceAddress(try #require(LoginURL(text)), user: "u", password: "p") == nil)
    }

    @Test func credentialsAreRemovedFromText() {
        #expect("cannot use 'amqps://u:p@ss@h/v?password=key' now".withoutCredentials == "cannot use 'amqps://h/v now")
    }

    @Test func addressesAreDerivedFromTheListeners() throws {
        let cluster = listeners([
            ("rabbit@a", "amqp", "::", 5_672), ("rabbit@a", "http", "::", 15_672), ("rabbit@b", "amqp", "::", 5_672),
            ("rabbit@b", "http", "::", 15_672), ("rabbit@c", "amqp", "10.0.0.3", 5_673),
            ("rabbit@d", "amqp", "127.0.0.1", 5_672),
        ])
        #expect(
            try derivedAddresses(cluster, from: "a.example:15672")
                == ["amqp://a.example:5672", "amqp://b:5672", "amqp://10.0.0.3:5673"])
        #expect(try derivedAddresses(cluster, from: "proxy.example:80").first == "amqp://a:5672")
        let others = cluster.managementAddresses(beside: try #require(NodeAddress("a.example")))
        #expect(others.map { "\($0.node) \($0.address)" } == ["rabbit@b http://b:15672"])
    }

    @Test func anEncryptedManagementAddressSelectsEncryptedListeners() throws {
        let cluster = listeners([("rabbit@a", "amqp", "::", 5_672), ("rabbit@a", "amqp/ssl", "10.0.0.1", 5_671)])
        #expect(try derivedAddresses(cluster, from: "https://proxy.example") == ["amqps://a:5671"])
        #expect(try derivedAddresses(cluster, from: "http://proxy.example") == ["amqp://a:5672"])
    }

    @Test func warrenRecognizesItsOwnAddress() {
        #expect(listeners([("warren@w", "amqp", "::", 5_681)]).accepts(rabbitMQAddress, hosts: []))
        #expect(!listeners([("warren@w", "amqp", "127.0.0.2", 5_681)]).accepts(rabbitMQAddress, hosts: []))
        #expect(!listeners([("warren@w", "amqp", "::", 5_672)]).accepts(rabbitMQAddress, hosts: []))
    }
}
