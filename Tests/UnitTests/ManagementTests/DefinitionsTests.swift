import AMQP
import Foundation
import Gateway
import Management
import ManagementFormat
import Primitives
import Testing
import Topology

/// Import and export of definitions without a cluster.
/// `Tests/Clients/Migration/test_definitions.py` tests them with one.
@Suite struct DefinitionsTests {
    private func read(_ text: String, into vhost: String? = nil) throws -> ImportedDefinitions {
        try ImportedDefinitions(Data(text.utf8), into: vhost, by: "alice")
    }

    /// The changes of each import stage, without their item descriptions.
    private func changes(_ text: String, into vhost: String? = nil) throws -> [[DefinitionStep.Change]] {
        try read(text, into: vhost).stages.map { $0.map(\.change) }
    }

    private func refusals(_ text: String) throws -> [String] { try read(text).refusals.map(\.description) }

    /// Applies the definitions as metadata commands from one node.
    private func apply(_ definitions: ImportedDefinitions, to topology: inout Topology) throws {
        for step in definitions.stages.joined() {
            let command: TopologyCommand
            switch step.change {
            case .put(let fixed): command = fixed
            case .user(let user): command = .putUser(user)
            case .virtualHost(let name, let item):
                command = .putVirtualHost(
                    try VirtualHostRecord(name, definition: item, topology.virtualHost(name)))
            case .queue(let queue):
                command = .declareQueue(
                    QueueDeclaration(
                        vhost: queue.vhost, name: queue.name, durable: queue.durable, autoDelete: queue.autoDelete,
                        arguments: TopologyArguments(queue.arguments),
                        placement: .quorum(members: [NodeID(1)], preferredLeader: NodeID(1)), user: queue.user))
            }
            let index = topology.lastApplied.rawValue + 1
            var writer = ByteWriter()
            TopologyRequest(
                id: TopologyRequestID(node: NodeID(1), incarnation: Incarnation(1), counter: index), command: command
            ).encode(into: &writer)
            let applied = writer.withUnsafeBytes {
                topology.apply(
                    Entry(
                        kind: .commands, group: .topology, index: LogIndex(index), term: Term(1), timestamp: .zero,
                        headers: $0, bodies: UnsafeRawBufferPointer(start: nil, count: 0)))
            }
            switch applied.first?.outcome {
            case .done?, .queue?, .exchange?: continue
            case let other: Issue.record("\(step.item): \(String(describing: other))")
            }
        }
    }

    private func topology(_ text: String) throws -> Topology {
        var topology = Topology()
        try apply(read(text), to: &topology)
        return topology
    }

    private static let everything = #"""
        {"users":[{"name":"u","password_hash":"9/1i+jKFRpbTRV1PtRnzFFYibT3cEpP92JeZ8YKGtflf4e/u","tags":"a, b",
            "limits":{"max-channels":7}}],
         "vhosts":[{"name":"v","metadata":{"description":"ours","tags":[],"default_queue_type":"classic"}},
            {"name":"w","limits":[]}],
         "permissions":[{"user":"u","vhost":"v","configure":"","write":"^a","read":".*"}],
         "topic_permissions":[{"user":"u","vhost":"v","exchange":"e","write":"a","read":"b"}],
         "parameters":[{"vhost":"v","component":"vhost-limits","name":"limits","value":{"max-queues":5}},
            {"vhost":"v","component":"operator_policy","name":"o",
             "value":{"pattern":"^","definition":{"max-length":3},"apply-to":"queues","priority":2}}],
         "global_parameters":[{"name":"g","value":{"a":[1,null]}},{"name":"internal_cluster_id","value":"x"}],
         "policies":[{"vhost":"v","name":"p","pattern":"^q","definition":{"ha-mode":"all","max-length":9}}],
         "queues":[{"vhost":"v","name":"q","durable":true,"auto_delete":false,"arguments":{"x-expires":5000}},
            {"vhost":"v","name":"amq.gen-1","arguments":{}}],
         "exchanges":[{"vhost":"v","name":"e","type":"topic","internal":true,"arguments":{"alternate-exchange":"f"}},
            {"vhost":"v","name":"amq.topic","type":"topic"}],
         "bindings":[{"vhost":"v","source":"e","destination":"q","destination_type":"queue","routing_key":"k",
             "arguments":{"n":1}},
            {"vhost":"v","source":"","destination":"q","destination_type":"queue","routing_key":"q"},
            {"vhost":"v","source":"amq.topic","destination":"e","destination_type":"exchange","arguments":[]},
            {"vhost":"v","source":"e","destination":"amq.gen-1","destination_type":"queue","routing_key":"#"}]}
        """#

    @Test func importAndExportRoundTrip() throws {
        let first = try topology(DefinitionsTests.everything)
        let document = DefinitionsDocument.cluster(first, name: "c")
        #expect(document["users"]?.array?.first?["limits"] == .object(["max-channels": .integer(7)]))
        #expect(document["vhosts"]?.array?.first?["description"] == "ours")
        #expect(document["vhosts"]?.array?.first?["default_queue_type"] == "classic")
        #expect(document["vhosts"]?.array?.first?["limits"] == .object(["max-queues": .integer(5)]))
        #expect(document["global_parameters"]?.array?.count == 1)
        #expect(document["policies"]?.array?.first?["definition"] == .object(["max-length": .integer(9)]))
        for (section, names) in [("queues", ["q"]), ("exchanges", ["e"]), ("parameters", ["o", "limits"])] {
            #expect(document[section]?.array?.compactMap { $0["name"]?.string } == names)
        }
        #expect(document["bindings"]?.array?.count == 2)
        // Import the export into a new cluster, then into that cluster again.
        var second = try topology("\(document)")
        #expect(DefinitionsDocument.cluster(second, name: "c") == document)
        try apply(read("\(document)"), to: &second)
        #expect(DefinitionsDocument.cluster(second, name: "c") == document)
    }

    @Test func virtualHostExportCanBeImportedIntoAnother() throws {
        var topology = try topology(DefinitionsTests.everything)
        let record = try #require(topology.virtualHost("v"))
        let document = DefinitionsDocument.virtualHost(record, topology)
        #expect(document["original_vhost_name"] == "v" && document["users"] == nil)
        for section in ["queues", "exchanges", "bindings", "policies", "parameters"] {
            let items = try #require(document[section]?.array)
            #expect(!items.isEmpty && items.allSatisfy { $0["vhost"] == nil })
        }
        try apply(read("\(document)", into: "w"), to: &topology)
        let copy = DefinitionsDocument.virtualHost(try #require(topology.virtualHost("w")), topology)
        for section in ["queues", "exchanges", "bindings", "policies", "parameters", "limits"] {
            #expect(copy[section] == document[section])
        }
        #expect(try refusals("\(document)").allSatisfy { $0.contains("no virtual host is given") })
    }

    /// If the policy were dropped, a lower-priority policy that it overrode would begin to apply.
    @Test func mirroringOnlyPolicyIsImportedWithAnEmptyDefinition() throws {
        let text = #"{"policies":[{"vhost":"v","name":"ha","pattern":"^","definition":{"ha-mode":"all"}}]}"#
        let record = PolicyRecord(kind: .user, vhost: "v", name: "ha", pattern: "^", definition: [:])
        #expect(try changes(text) == [[.put(.putPolicy(record))]])
    }

    @Test func virtualHostKeepsFieldsThatTheImportOmits() throws {
        let item: JSON = ["name": "v", "metadata": ["default_queue_type": "undefined"]]
        let current = VirtualHostRecord(name: "v", text: "ours", defaultQueueType: "classic")
        #expect(try VirtualHostRecord("v", definition: item, current) == current)
    }

    @Test func firstUserWithPermissionsBecomesTheInitialUser() throws {
        let initialUser = try #require(try read(DefinitionsTests.everything).initialUser)
        #expect(initialUser.vhost == "v" && initialUser.user.name == "u" && initialUser.write == "^a")
        #expect(try read(#"{"users":[{"name":"u","password_hash":"","tags":[]}]}"#).initialUser == nil)
    }

    @Test(arguments: [
        (#"{"queues":{}}"#, "'queues' must be a list"),
        (
            #"{"users":[{"name":"u","password_hash":"AAAA","hashing_algorithm":"mine","tags":[]}]}"#,
            "user 'u': password_hash is not a base64-encoded salt and digest for mine"
        ),
        (#"{"vhosts":[{"name":"v","default_queue_type":"stone"}]}"#, "vhost 'v': stone is not a valid queue type"),
        (
            #"{"vhosts":[{"name":"v","limits":{"max-stones":1}}]}"#,
            "vhost 'v': Validation failed: Unrecognised terms [{<<\"max-stones\">>,1}] in limits"
        ),
        (
            #"{"permissions":[{"user":"u","vhost":"v","configure":"(","write":"","read":""}]}"#,
            "permissions of user 'u' in vhost 'v': 'configure' is not a valid regular expression: ("
        ),
        (
            #"{"policies":[{"vhost":"v","name":"p","pattern":"","definition":{"max-length":-1}}]}"#,
            "policy 'p' in vhost 'v': Validation failed: -1 is not a valid maximum length"
        ),
        (
            #"{"exchanges":[{"vhost":"v","name":"e","type":"x-stone"}]}"#,
            "exchange 'e' in vhost 'v': unknown exchange type 'x-stone'"
        ),
        (
            #"{"queues":[{"vhost":"v","name":"q","durable":"perhaps"}]}"#,
            "queue 'q' in vhost 'v': 'durable' must be true or false"
        ),
        (
            #"{"queues":[{"vhost":"v","name":"q","arguments":"none"}]}"#,
            "queue 'q' in vhost 'v': 'arguments' must be an object"
        ),
        (
            #"{"bindings":[{"vhost":"v","source":"e","destination":"q","destination_type":"stone"}]}"#,
            "binding from exchange 'e' to stone 'q' in vhost 'v': unknown destination_type 'stone'"
        ),
    ])
    func refusesInvalidItems(text: String, reason: String) throws { #expect(try refusals(text) == [reason]) }

    @Test func reportsAllInvalidItemsAndImportsTheRest() throws {
        let text = #"""
            {"users":[{"name":"u","password_hash":"AAAA","hashing_algorithm":"mine","tags":["a"]}],
             "vhosts":[{"name":"v","default_queue_type":"stone","description":"ours"}],
             "exchanges":[{"vhost":"v","name":"e","type":"x-stone"},{"vhost":"v","name":"f","type":"fanout"}],
             "policies":[{"vhost":"v","name":"p","pattern":"","definition":{"max-length":-1,"expires":9}}]}
            """#
        #expect(try refusals(text).count == 4)
        let policy = PolicyRecord(kind: .user, vhost: "v", name: "p", pattern: "", definition: ["expires": .int(9)])
        #expect(
            try changes(text) == [
                [.user(UserRecord(name: "u", passwordHash: nil, tags: ["a"]))],
                [.virtualHost("v", ["description": "ours"])],
                [
                    .put(
                        .declareExchange(
                            ExchangeRecord(vhost: "v", name: "f", type: .fanout, durable: true, user: "alice"))),
                    .put(.putPolicy(policy)),
                ],
            ])
    }

    /// Items of other plugins and other versions are exported as they were imported.
    @Test func unsupportedItemsArePreserved() throws {
        let text = #"""
            {"vhosts":[{"name":"v","metadata":{"description":"","tags":["a"],"protected_from_deletion":true}}],
             "parameters":[{"vhost":"v","component":"backup","name":"s","value":{"src-uri":"amqp://","n":[1,null,{}]}},
                {"vhost":"v","component":"exchange-delete-in-progress","name":"x","value":""}],
             "policies":[{"vhost":"v","name":"f","pattern":"^f","apply-to":"exchanges","priority":1,
                "definition":{"federation-upstream-set":"all"}}],
             "quotas":[{"name":"q","most":1.5}]}
            """#
        let read = try read(text)
        #expect(read.refusals.isEmpty)
        #expect(
            read.warnings == [
                "vhost 'v': protected_from_deletion has no effect in Warren",
                "parameter 's' in vhost 'v': the component backup has no effect in Warren",
            ])
        var topology = try topology(text)
        let inputJSON = try JSONText.value(in: text)
        let document = DefinitionsDocument.cluster(topology, name: "c")
        #expect(document["quotas"] == inputJSON["quotas"])
        #expect(document["policies"] == inputJSON["policies"])
        #expect(document["parameters"]?.array?.first == inputJSON["parameters"]?.array?.first)
        #expect(document["parameters"]?.array?.count == 1 && document["global_parameters"] == [])
        #expect(document["vhosts"]?.array?.first?["tags"] == ["a"])
        #expect(document["vhosts"]?.array?.first?["metadata"]?["protected_from_deletion"] == true)
        try apply(self.read("\(document)"), to: &topology)
        #expect(DefinitionsDocument.cluster(topology, name: "c") == document)
        let removals = KeptDefinitions(in: topology).removal(of: "v")
        #expect(removals.count == 2)
    }

    @Test func linksAreImportedLastAndAnInvalidLinkIsKeptWithANote() throws {
        let read = try read(
            #"""
            {"parameters":[
              {"vhost":"v","component":"shovel","name":"good","paused":true,
               "value":{"src-uri":"amqp://","src-queue":"a","dest-uri":"amqp://host"}},
              {"vhost":"v","component":"federation-upstream","name":"bad","value":{"uri":"http://u:secret@h"}}]}
            """#)
        #expect(read.stages.isEmpty && read.refusals.isEmpty)
        #expect(read.links.map(\.id.name) == ["good", "bad"])
        #expect(read.links.map(\.isValid) == [true, false] && read.links.map(\.isPaused) == [true, false])
        let note = try #require(read.warnings.first)
        #expect(read.warnings.count == 1 && note.hasPrefix("parameter 'bad' in vhost 'v': has no effect in Warren: "))
        #expect(!note.contains("secret"))
    }

    @Test(arguments: [
        (#"{"Queues":[{"vhost":"v","name":"q"}]}"#, "did you mean 'queues'?"),
        (#"{"queues":[{"vhost":"v","name":"q","autoDelete":true}]}"#, "did you mean 'auto_delete'?"),
        (#"{"topic_permissions":[{"vhost":"v","user":"u","Write":""}]}"#, "did you mean 'write'?"),
    ])
    func anotherSpellingOfAFieldCannotBeSkipped(text: String, reason: String) {
        let error = #expect(throws: (any Error).self) { try read(text) }
        #expect(error.map { "\($0)".contains(reason) } == true)
    }

    @Test(arguments: [("name", #"{"vhost":"v","name":1}"#), ("vhost", #"{"vhost":7,"name":"q"}"#)])
    func anotherTypeOfAFieldIsRefused(field: String, queue: String) throws {
        let read = try read(#"{"queues":[\#(queue)]}"#)
        #expect(read.stages.isEmpty && "\(read.refusals)".contains("'\(field)' must be a string"))
    }

    @Test func unknownFieldsAreReported() throws {
        #expect(
            try read(#"{"queues":[{"vhost":"v","name":"q","durabel":false}]}"#).unknownFields == ["'durabel' of queues"]
        )
    }

    @Test func findsTheFileInAMultipartForm() throws {
        let form = try #require(MultipartForm(contentType: "multipart/form-data; boundary=\"--x y\""))
        let body = Data(
            """
            ----x y\r\nContent-Disposition: form-data; name="redirect"\r\n\r\n/\r
            ----x y\r\ncontent-disposition: form-data; name="file"; filename="a.json"\r
            Content-Type: application/json\r\n\r\n{"a":\r\n\r\n1}\r\n----x y--\r\n
            """.utf8)
        #expect(form.field("file", in: body) == Data("{\"a\":\r\n\r\n1}".utf8))
        #expect(form.field("redirect", in: body) == Data("/".utf8))
        #expect(form.field("other", in: body) == nil)
        #expect(form.field("file", in: body.prefix(120)) == nil)
        #expect(MultipartForm(contentType: "application/json") == nil)
        #expect(MultipartForm(contentType: "multipart/form-data") == nil)
    }
}
