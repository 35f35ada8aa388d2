import Gateway
import Settings
import Testing

/// Parsing of `rabbitmq.conf` by RabbitMQ's rules, in the encodings that editors produce.
@Suite struct ConfigurationGrammarTests {
    private func pairs(_ text: String) throws -> [String] {
        try ConfigurationFile.parse(text, name: "w.conf").map { "\($0.key)=\($0.value)" }
    }

    private func load(_ text: String) throws -> ServerConfiguration {
        try ServerConfiguration(ConfigurationFile.parse(text, name: "w.conf"))
    }

    // MARK: Values

    @Test(arguments: [
        ("a = abc#1", "abc"), ("a = 60\t# seconds", "60"), ("a\t=\t1\t", "1"), ("a=b=c", "b=c"),
        ("a = \"abc\"", "\"abc\""), ("a = it's", "it's"), ("a = 'x # y' # z", "x # y"), ("a = ''", ""),
        ("a = 'half", "'half"), ("a = '''x # 'y' '''", "x # 'y' "), ("a = '''\nx\ny\n'''", "x\ny"),
        ("a = 'x\ny'", "x\ny"), ("a =", ""), ("a = # b", ""),
    ])
    func endsAValueWhereRabbitMQDoes(text: String, value: String) throws {
        #expect(try pairs(text) == ["a=\(value)"])
        #expect(try pairs("b = 1\n\(text)\nc = 2") == ["b=1", "a=\(value)", "c=2"])
    }

    @Test func backslashEscapesADotInAName() throws {
        let configuration = try load("loopback_users.ops\\.admin = true")
        #expect(configuration.broker.logins.loopbackUsers == ["guest", "ops.admin"])
    }

    @Test func lineNumbersAccountForMultilineValues() throws {
        let settings = try ConfigurationFile.parse("a = '''\n1\n2'''\r\nb = 1", name: "w.conf")
        #expect(settings.map(\.origin) == ["w.conf:1", "w.conf:4"])
    }

    @Test func refusesErlangTermFiles() throws {
        let terms = "%% RabbitMQ's\n\n[\n  {rabbit, [{tcp_listeners, [5673]}]}\n].\n"
        let error = #expect(throws: ConfigurationError.self) { try ConfigurationFile.parse(terms, name: "w.conf") }
        #expect(error?.description.hasPrefix("w.conf: contains Erlang terms") == true)
    }

    @Test func warnsAboutQuotesAndHashesInPasswords() throws {
        let quoted = try load("default_pass = \"abc\"")
        #expect(quoted.firstUser.password == "\"abc\"")
        #expect(quoted.warnings.first?.hasPrefix("w.conf:1: default_pass: double quotes are part of the value") == true)
        let cutAtComment = try load("default_pass = abc#1")
        #expect(cutAtComment.firstUser.password == "abc")
        #expect(cutAtComment.warnings.first?.hasPrefix("w.conf:1: default_pass: a '#' ends the value") == true)
        #expect(try load("default_pass = 'abc#1'  # mine").warnings == [])
        #expect(try load("heartbeat = 60#seconds").warnings == [])
    }

    /// Double quotes and `#` must not change the data directory or the cluster secret of an existing installation.
    @Test func warrenOnlyKeysNumbersAndPathsKeepLenientParsing() throws {
        let configuration = try load(
            """
            data_dir = "/var/lib/a b"
            cluster.secret = a#b
            heartbeat = "30"
            ssl_options.certfile = "/c.pem"
            """)
        #expect(configuration.dataDirectory == "/var/lib/a b" && configuration.peers.secret == "a#b")
        #expect(configuration.broker.heartbeatSeconds == 30 && configuration.tls.certificateFile == "/c.pem")
        #expect(configuration.warnings.count == 1)
    }

    // MARK: Editors

    @Test(arguments: ["\n", "\r", " \t\r\n"])
    func readsAllLineEndings(end: String) {
        var problems: [ConfigurationError] = []
        let text = "heartbeat = 30\(end)cluster_name = b\u{FC}ro\(end)# end"
        let entries = ConfigurationFile.entries(text, name: "w.conf", problems: &problems)
        let values = entries.map { entry in
            guard case .setting(let setting) = entry else { return "" }
            return "\(setting.origin) \(setting.value)"
        }
        #expect(values == ["w.conf:1 30", "w.conf:2 b\u{FC}ro"] && problems.isEmpty)
    }

    @Test func handlesTypographicQuotes() throws {
        let configuration = try load("heartbeat = \u{201C}30\u{201D}\ndefault_pass = \u{2018}abc\u{2019}")
        #expect(configuration.broker.heartbeatSeconds == 30)
        #expect(configuration.warnings.count == 1)
        #expect(configuration.warnings.first?.contains("default_pass: typographic") == true)
    }

    // MARK: Other files

    private func read(_ files: [String: String], _ variables: [String: String] = [:]) -> [String] {
        let reader = ConfigurationReader(
            file: { files[$0].map { .success($0) } ?? .failure(.unreadable) },
            names: { directory in
                files.keys.filter { $0.hasPrefix(directory) }.map { String($0.dropFirst(directory.count)) }
            }, variables: variables)
        var problems: [ConfigurationError] = []
        let settings = reader.settings(of: ["/e/w.conf"], problems: &problems)
        return settings.map { "\($0.key)=\($0.value)" } + problems.map(\.description)
    }

    @Test func readsIncludedFiles() {
        let files = [
            "/e/w.conf": "a = 1\ninclude d/*.conf\ninclude b.txt # once\na = 2", "/e/d/2.conf": "c = 2",
            "/e/d/1.conf": "c = 1", "/e/d/3.off": "c = 3", "/e/b.txt": "b = 1",
        ]
        #expect(read(files) == ["a=1", "c=1", "c=2", "b=1", "a=2"])
        #expect(read(["/e/w.conf": "include x.conf"]) == ["/e/w.conf:1: include x.conf: cannot be read"])
        #expect(read(["/e/w.conf": "include w.conf"]).last?.contains("include each other") == true)
    }

    @Test func substitutesFilesVariablesAndOtherKeys() {
        let files = [
            "/e/w.conf": "default_pass = $(<secret)\ndefault_user = $(USER_NAME)\ncluster_name = x-$( default_user )",
            "/e/secret": "sesame\n",
        ]
        #expect(
            read(files, ["USER_NAME": "ann"]) == ["default_pass=sesame", "default_user=ann", "cluster_name=x-ann"])
        let quoted = read(["/e/w.conf": "ssl_options.certfile = \"$(DIR)/c.pem\""], ["DIR": "/e"])
        #expect(quoted == ["ssl_options.certfile=\"/e/c.pem\""])
        #expect(
            read(["/e/w.conf": "default_user = $(NOBODY)"]).last
                == "/e/w.conf:1: default_user: $(NOBODY): there is no such key and no such environment variable")
        #expect(read(["/e/w.conf": "default_user = $(default_user)"]).last?.contains("circular reference") == true)
    }
}
