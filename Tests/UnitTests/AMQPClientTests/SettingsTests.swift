import AMQPClient
import Testing

@Suite struct SettingsTests {
    @Test func parsesAddresses() throws {
        #expect(
            try ClientSettings(url: "amqp://me:p%40ss@host:5699/%2Fa")
                == ClientSettings(host: "host", port: 5699, user: "me", password: "p@ss", virtualHost: "/a"))
        #expect(try ClientSettings(url: "amqp://guest:guest@127.0.0.1:5672/") == ClientSettings())
        #expect(try ClientSettings(url: "127.0.0.1:5673") == ClientSettings(port: 5673))
        #expect(try ClientSettings(url: "amqp://[::1]:5673") == ClientSettings(host: "::1", port: 5673))
        #expect(try ClientSettings(url: "amqp://[::1]/v") == ClientSettings(host: "::1", virtualHost: "v"))
        #expect(try ClientSettings.list(urls: "a:1,amqp://b").map(\.description) == ["a:1", "b:5672"])
    }

    @Test func parsesEveryFormOfTheURISpecification() throws {
        for url in ["amqp://127.0.0.1:5672/%2F?heartbeat=30", "amqp://127.0.0.1?heartbeat=30", "AMQP://:?heartbeat=30"]
        {
            #expect(try ClientSettings(url: url) == ClientSettings(heartbeat: 30))
        }
        #expect(
            try ClientSettings(url: "amqp://us%65r:p?w@ho%61st:10000/v%2fhost?connection_timeout=9&frame_max=8192")
                == ClientSettings(
                    host: "hoast", port: 10_000, user: "user", password: "p?w", virtualHost: "v/host", frameMax: 8_192,
                    connectTimeoutMilliseconds: 9))
        let list = try ClientSettings.list(urls: "amqp://user:a,,b@one,amqp://two:1,me:pw@three,amqp://x,y:z@four")
        #expect(
            list.map { "\($0.user) \($0.password) \($0)" }
                == ["user a,,b one:5672", "guest guest two:1", "me pw three:5672", "x,y z four:5672"])
        let error = #expect(throws: ClientError.self) { try ClientSettings(url: "amqps://a?cacertfile=/etc/ca.pem") }
        #expect("\(String(describing: error))".contains("cacertfile"))
    }

    @Test(arguments: [
        "amqp://me:pw@one:1,two:2/v", "amqp://me:pw@one:1/v,two:2", "amqp://me:pw@one:1/v; amqp://me:pw@two:2/v",
        "amqp://me:pw@one:1/v amqp://me:pw@two:2/v", " amqp://me:pw@one:1/v, amqp://me:pw@two:2/v,",
    ])
    func listsWorkAsApplicationsWriteThem(_ text: String) throws {
        let list = try ClientSettings.list(urls: text)
        #expect(list.map { "\($0.user) \($0.password) \($0) \($0.virtualHost)" } == ["me pw one:1 v", "me pw two:2 v"])
    }

    @Test(arguments: ["amqp://me:secret@a;b", "amqp://me:1/secret@a", "amqp://me:secret@a/v|amqp://me:secret@b/v"])
    func aRefusalDoesNotQuoteThePassword(_ text: String) {
        let error = #expect(throws: ClientError.self) { try ClientSettings.list(urls: text) }
        #expect(!"\(String(describing: error))".contains("secret"))
    }

    @Test(arguments: [
        "", ",", "a?heartbeat=x", "a?frame_max=1", "http://a", "a:0", "a:70000", "a:x", "a/%2", "a/%zz", ":5672", "[]",
    ])
    func badAddressesAreRefused(_ text: String) {
        #expect(throws: ClientError.self) { try ClientSettings.list(urls: text) }
    }

    @Test func schemeDeterminesTLS() throws {
        let secure = try ClientSettings(url: "amqps://a")
        let tls = try #require(secure.tls)
        #expect(secure.port == 5671)
        #expect(try ClientSettings(url: "amqps://a:1", tls: tls) == ClientSettings(host: "a", port: 1, tls: tls))
        #expect(throws: ClientError.self) { try ClientSettings(url: "amqp://a", tls: tls) }
        #expect(throws: ClientError.self) { try ClientTLS(authorities: "/nowhere.pem") }
    }

    @Test func invalidSettingsAreRefusedBeforeConnecting() async throws {
        let server = try await ScriptedServer()
        let invalidChanges: [(inout ClientSettings) -> Void] = [
            { $0.host = "" }, { $0.port = -1 }, { $0.port = 65_536 }, { $0.frameMax = 0 },
            { $0.connectTimeoutMilliseconds = .min }, { $0.virtualHost = String(repeating: "v", count: 256) },
        ]
        for change in invalidChanges {
            var settings = server.address
            change(&settings)
            let error = await #expect(throws: ClientError.self) { try await AMQPConnection.connect(settings) }
            if case .invalid = error {} else { Issue.record("\(String(describing: error))") }
        }
        await #expect(throws: ClientError.invalid("no address was given")) {
            try await RecoveringConnection.connect(to: [])
        }
        await server.stop()
    }

    @Test func maximumSettingsDoNotOverflow() async throws {
        let server = try await ScriptedServer()
        let settings = ClientSettings(
            port: server.port, heartbeat: .max, frameMax: .max, connectTimeoutMilliseconds: .max,
            replyTimeoutMilliseconds: .max, maximumBodySize: .max)
        let connection = try await RecoveringConnection.connect(to: [settings], retryMilliseconds: .max ... .max)
        #expect(try await connection.openChannel().get("q") == nil)
        await connection.close()
        await server.stop()
    }
}
