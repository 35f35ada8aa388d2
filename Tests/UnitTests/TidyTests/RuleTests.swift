import Testing

/// Runs each rule on input that it must reject, because a rule that detects nothing would always pass.
@Suite struct RuleTests {
    private func file(_ path: String, _ text: String) -> SourceFile {
        SourceFile(module: String(path.split(separator: "/")[2]), path: path, text: text)
    }

    @Test(arguments: [
        ("Sources/Base/Primitives/X.swift", "import Foundation"),
        ("Sources/Base/Primitives/X.swift", "public import AMQP"),
        ("Sources/Machines/Raft/X.swift", "import NIOCore"),
        ("Sources/Machines/Raft/X.swift", "@preconcurrency import Dispatch"),
        ("Sources/Machines/QuorumQueue/X.swift", "import Raft\nimport QueueClient"),
        ("Sources/Machines/Topology/X.swift", "    import Glibc"),
        ("Sources/Clustering/LogStore/X.swift", "import struct Glibc.timespec"),
        ("Sources/Clustering/PeerLink/X.swift", "package import NIOCore"),
        ("Sources/Clustering/Replication/X.swift", "import Logging"),
        ("Sources/Clustering/Replication/Shell/X.swift", "import Gateway"),
        ("Sources/Broker/Gateway/X.swift", "import Management"),
        ("Sources/Clients/AMQPClient/X.swift", "import Gateway"),
        ("Sources/Adapters/MQTTServer/X.swift", "import AMQPServer"),
        ("Sources/Broker/Links/X.swift", "import AMQPServer"),
        ("Sources/Broker/Gateway/Shell/X.swift", "import NIOSSL"),
        ("Sources/Broker/Links/X.swift", "import Networking"),
        ("Sources/Formats/StreamProtocol/X.swift", "import StreamLog"),
        ("Sources/Clients/Bench/X.swift", "import QuorumQueue"),
        ("Sources/Broker/Gateway/X.swift", "import Replication"),
        ("Sources/Broker/Links/X.swift", "import LogStore"),
        ("Sources/Adapters/MQTTServer/X.swift", "import QueueHost"),
        ("Sources/Adapters/AMQPServer/X.swift", "import GatewayHost"),
        ("Sources/Unknown/Unknown/X.swift", "import Primitives"),
    ])
    func reportsForbiddenImports(_ path: String, _ text: String) {
        #expect(Rules.allowedImports(file(path, text)).count == 1)
    }

    @Test(arguments: [
        ("Sources/Base/Primitives/X.swift", "import CPlatform"),
        ("Sources/Machines/Topology/X.swift", "internal import CCrypto\npublic import Primitives"),
        ("Sources/Clustering/LogStore/Shell/X.swift", "import Glibc\nimport Primitives"),
        ("Sources/Clustering/Replication/X.swift", "import HeapModule\nimport class Raft.RaftCore"),
        ("Sources/Machines/Raft/X.swift", "// import NIOCore\nlet text = \"what to import Foundation for\""),
        ("Sources/Programs/warren/X.swift", "import ArgumentParser\nimport Gateway"),
        ("Sources/Broker/GatewayHost/X.swift", "import Gateway\nimport Replication"),
    ])
    func acceptsAllowedImports(_ path: String, _ text: String) {
        #expect(Rules.allowedImports(file(path, text)) == [])
    }

    @Test func reportsImpureNamesInPureModules() {
        let text = """
            let a = Int.random(in: 0..<3)
            let b = Int.random(in: 0..<3, using: &generator)
            // ContinuousClock
            let c = ContinuousClock().now
            """
        #expect(Rules.purity(file("Sources/Machines/Raft/X.swift", text)).map(\.line) == [1, 4])
        #expect(Rules.purity(file("Sources/Clustering/LogStore/X.swift", text)).map(\.line) == [1, 4])
        #expect(Rules.purity(file("Sources/Clustering/LogStore/Shell/X.swift", text)) == [])
        #expect(Rules.purity(file("Sources/Server/Management/X.swift", text)) == [])
    }

    @Test func reportsAMQPWireNamesInProtocolNeutralModules() {
        let text = """
            func a() throws(AMQPError) {}
            let b = QueueDeclaration(BasicProperties(), HTTPRequest.Method.get)  // QueueDeclare
            let c = QueueDeclareOk.id
            let d: [FrameType] = []
            """
        #expect(Rules.protocolNeutrality(file("Sources/Broker/Gateway/X.swift", text)).map(\.line) == [1, 3, 4])
        #expect(Rules.protocolNeutrality(file("Sources/Server/Management/X.swift", text)).count == 3)
        #expect(Rules.protocolNeutrality(file("Sources/Adapters/AMQPServer/X.swift", text)) == [])
    }

    @Test func reportsForcedTriesAndCasts() {
        let text = "let a = try! f()\nlet b = try? f()\nlet c = d as! Int  // so\n// try!"
        #expect(Rules.force(file("Sources/Machines/Raft/X.swift", text)).map(\.line) == [1, 3])
    }

    @Test func reportsUnconditionalTestHooks() {
        let text = """
            guard !planted(.blindVote) else { return }
            planted.activeBug = bug
            #if TEST_HOOKS
                #if os(Linux)
                    let a = Sabotage(kind)
                #endif
                let b = Sabotage(kind)
            #else
                let c = Sabotage(kind)
            #endif
            shard.plant(bug)
            """
        #expect(Rules.testHooks(file("Sources/Broker/Gateway/X.swift", text)).map(\.line) == [2, 9, 11])
        #expect(Rules.testHooks(file("Sources/Programs/Simulation/X.swift", text)) == [])
    }

    @Test func reportsOldLevelsOutsideTheRules() {
        let text = """
            if topology.featureLevel > .first {}
            if featureLevel.rawValue >= 12 {}
            let level = FeatureLevel(known: 13)
            if machine.version < 7 {}
            if featureLevel >= .floor, FeatureLevel(known: 15) > level, version >= 9 {}
            """
        #expect(Rules.oldRules(file("Sources/Clustering/QueueHost/X.swift", text)).map(\.line) == [1, 2, 3, 4])
        #expect(Rules.oldRules(file("Sources/Machines/QuorumQueue/QueueBehaviour.swift", text)) == [])
    }

    @Test func reportsLongLines() {
        let text = [119, 120, 121].map { String(repeating: "ü", count: $0) }.joined(separator: "\n")
        #expect(Rules.width(file("Sources/Machines/Raft/X.swift", text)).map(\.line) == [3])
        #expect(Rules.width(file("Sources/Formats/AMQP/X+generated.swift", text)) == [])
    }

    @Test func reportsToDoComments() {
        let text = "let a = 1\n// FIX" + "ME later"
        #expect(Rules.toDoComments(file("Sources/Machines/Raft/X.swift", text)).map(\.line) == [2])
    }

    private var targets: LinkTargets {
        let core = """
            public struct Core {
                public init?(seed: Int, at place: Int = min(1, 2)) {}
                func propose<T>(_ entry: Pair<T, T>, into ready: inout Ready, then: (_ a: Int, _ b: Int) -> Void) {}
                subscript(index: Int, or other: Int) -> Int { 0 }
                var term: Int { 0 }
            }
            extension Core { enum Role { case leader, follower(Int, of: Node) } }
            """
        let pages = [
            Page(path: "Sources/Machines/Raft/Raft.docc/Raft.md", text: "# Raft\n## Own"),
            Page(path: "Sources/Machines/Raft/Raft.docc/Members.md", text: "## Who's in, `now`\n```\n# Code\n```"),
            Page(path: "Sources/Formats/AMQP/AMQP.docc/Frames.md", text: ""),
        ]
        let sources = [
            file("Sources/Machines/Raft/X.swift", core), file("Sources/Formats/AMQP/X.swift", "struct Frame {}"),
        ]
        return LinkTargets(
            pages: pages, symbols: Set(sources.flatMap { Declarations($0).symbols } + ["Raft", "AMQP"]),
            exists: { path in path == "Tests/run" || pages.contains { $0.path == path } })
    }

    @Test(arguments: [
        "[a](Gone.md)", "[a](Members.md#gone)", "[a](Members.md#code)", "[a](#gone)", "[a](../../../../../Tests/run)",
        "<doc:Gone>", "<doc:Frames>", "<doc:Members#Gone>", "[a](doc:Gone)", "``Gone``", "``Frame``", "``term``",
        "``Core/gone``", "``Core/propose(_:into:)``", "``Core/propose(entry:into:then:)``", "``Core/term()``",
        "``Core/Role/follower(of:)``", "`code` and ` ``` ` before ``Gone``", "- a list\n    goes on with ``Gone``",
    ])
    func reportsBrokenLinks(_ text: String) {
        #expect(Rules.links(Page(path: "Sources/Machines/Raft/Raft.docc/Raft.md", text: text), to: targets).count == 1)
    }

    @Test(arguments: [
        "[a](Members.md#whos-in-now)", "[a](#own)", "[a](../../../Formats/AMQP/AMQP.docc/Frames.md)",
        "[a](../../../../Tests/run)",
        "[a](https://swift.org)", "<doc:Members>", "<doc:Members#Whos-in-now>", "``AMQP``", "``AMQP/Frame``",
        "``Core/init(seed:at:)``", "``Core/propose(_:into:then:)``", "``Core/subscript(_:or:)``",
        "``Core/Role/leader``",
        "``Core/Role/follower(_:of:)``", "``Core/term-swift.property``",
    ])
    func acceptsValidLinks(_ text: String) {
        let page = Page(path: "Sources/Machines/Raft/Raft.docc/Raft.md", text: text)
        #expect(page.links.count == 1)
        #expect(Rules.links(page, to: targets) == [])
    }

    @Test func ignoresLinksInCode() {
        let text = "`[a](b)` and `<doc:C>`\n\n    [a](b)\n    ``D``\n```swift\nlist[0](e)\n```"
        #expect(Page(path: "README.md", text: text).links.isEmpty)
    }

    @Test func checksLinksInDocComments() {
        let text = "/// ``term`` and ``Role/leader``\nlet a = \"``Gone``\"\n    /// ``propose(_:)``"
        let page = Page(commentsOf: file("Sources/Machines/Raft/Y.swift", text))
        #expect(
            Rules.links(page, to: targets).map(\.description) == [
                "Sources/Machines/Raft/Y.swift:3: there is no propose(_:), but Raft/Core/propose(_:into:then:)"
            ])
    }
}
