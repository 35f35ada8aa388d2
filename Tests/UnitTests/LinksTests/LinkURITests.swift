import Links
import Networking
import Primitives
import Testing
import Topology

@Suite struct LinkURITests {
    @Test func readsEveryPart() throws {
        let uri = try LinkURI(
            parsing: "AMQP://us%65r:p%40ss:w%2Frd@example.org:5000/a%2Fb?heartbeat=3&frame_max=8192"
                + "&connection_timeout=250&channel_max=7&colour=blue&flag")
        #expect(uri.host == "example.org" && uri.port == 5000 && uri.vhost == "a/b" && uri.tls == nil)
        #expect(uri.user == "user" && uri.password == "p@ss:w/rd")
        #expect(uri.heartbeat == 3 && uri.frameMax == 8192 && uri.connectionTimeout == .milliseconds(250))
        #expect("\(uri)" == "amqp://example.org:5000/a%2Fb")
    }

    @Test(
        arguments: [
            ("amqp://", nil), ("amqp:///", nil), ("amqp:///%2f", "/"), ("amqps:///v", "v"), ("amqp://me@/v", "v"),
            ("amqp://?heartbeat=1", nil),
        ] as [(String, String?)])
    func withoutHostMeansThisCluster(text: String, vhost: String?) throws {
        let uri = try LinkURI(parsing: text)
        #expect(uri.host == nil && uri.tls == nil && uri.vhost == vhost)
    }

    @Test(arguments: [
        ("amqp://h", "h", 5672), ("amqps://h:", "h", 5671), ("amqp://[::1]", "::1", 5672),
        ("amqp://u:p@[fe80::1%25eth0]:1/v", "fe80::1%eth0", 1), ("amqp://me@example.org:p@ss@h_1:65535", "h_1", 65535),
    ])
    func readsAddresses(text: String, host: String, port: Int) throws {
        let uri = try LinkURI(parsing: text)
        #expect(uri.host == host && uri.port == port)
    }

    @Test func readsTLSOptions() throws {
        let uri = try LinkURI(
            parsing: "amqps://h?cacertfile=/a%20b&certfile=/c&keyfile=/k&password=s=1&verify=verify_none&depth=2"
                + "&server_name_indication=other&fail_if_no_peer_cert=true&auth_mechanism=external")
        let tls = try #require(uri.tls)
        #expect(
            [tls.authorityFile, tls.certificateFile, tls.keyFile, tls.keyPassword] == ["/a b", "/c", "/k", "s=1"])
        #expect(!tls.verifiesPeer && tls.serverName == "other" && uri.usesExternalLogin)
        #expect(uri.password == nil && uri.redacted == "amqps://h")
        #expect(try LinkURI(parsing: "amqps://h").tls?.verifiesPeer == true)
        let unnamed = try LinkURI(parsing: "amqps://h?server_name_indication=disable").tls
        #expect(unnamed?.sendsServerName == false && unnamed?.verifiesHostName == false)
    }

    @Test(arguments: [
        "", "secret", "http://u:secret@h", "amqp:/u:secret@h", "u:secret@h", "amqp://u:secret", "amqp://:5672",
        "amqp://u:12/secret@h", "amqp://u:12?secret@h", "amqp://u:x@secret/y@h", "amqp://u:secret%@h",
        "amqp://u:secret%+1@h", "amqp://u:secret%00@h", "amqp://u:secret%ff@h", "amqp://u:secret@h\n", "amqp://h:0",
        "amqp://h:65536", "amqp://h/a/b", "amqp://[::1", "amqp://[::1]x", "amqp://[]", "amqp://a b",
        "amqp://h?heartbeat=secret", "amqp://h?heartbeat=65536", "amqp://h?frame_max=1", "amqp://h?username=secret",
        "amqp://h?auth_mechanism=secret", "amqps://h?verify=secret", "amqps://h?keyfile=/k", "amqps://h?certfile=",
        "amqps://h?password=x@secret", "amqp://u:secret@a,amqp://u:secret@b",
        "amqp://h/" + String(repeating: "v", count: 256),
    ])
    func refusesWithoutShowingTheURI(text: String) {
        let error = #expect(throws: InvalidDefinition.self) { try LinkURI(parsing: text) }
        #expect(error?.description.contains("secret") == false)
        #expect(TopologyValue.table(["uri": .string(text)]).redactingURIs == .table(["uri": .string("(invalid URI)")]))
    }

    @Test func readsLists() throws {
        #expect(try LinkURI.list(.string("amqp://a"), key: "uri").map(\.host) == ["a"])
        #expect(
            try LinkURI.list(.list([.string("amqp://a"), .string("amqp://")]), key: "uri").map(\.host) == ["a", nil])
        for value in [TopologyValue.list([]), .int(1), .list([.string("amqp://a"), .string("b")])] {
            #expect(throws: InvalidDefinition.self) { try LinkURI.list(value, key: "uri") }
        }
    }

    @Test func redactsShovelsAndUpstreamSets() {
        func value(_ uri: String) -> TopologyValue {
            .list([.table(["src-uri": .list([.string(uri)]), "dest-uri": .string(uri), "src-queue": .string("a@b")])])
        }
        #expect(value("amqps://u:p@ss@h/v?password=k").redactingURIs == value("amqps://h/v"))
    }
}
