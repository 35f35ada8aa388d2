// swift-tools-version: 6.2
import PackageDescription

/// `Tests/fuzz` names libFuzzer's archive; everything of ours is then instrumented for it.
let fuzzer = Context.environment["WARREN_FUZZER"]
let instrumentation: [SwiftSetting] = fuzzer == nil ? [] : [.unsafeFlags(["-sanitize=fuzzer"])]
/// Exclusivity checks at run time take a third of a message's instructions. The sanitizer builds keep them, and run
/// the same tests.
let exclusivity: [SwiftSetting] =
    Context.environment["WARREN_CHECK_ACCESSES"] == nil
    ? [.unsafeFlags(["-enforce-exclusivity=unchecked"], .when(configuration: .release))] : []
/// `Cluster/package` compiles the server without planted bugs and sabotage. Every other build has these test hooks.
let testHooks: [SwiftSetting] = Context.environment["WARREN_NO_TEST_HOOKS"] == nil ? [.define("TEST_HOOKS")] : []
/// `Cluster/build` makes a quick build, in which only the message path is optimized, or a demo build, which is a quick
/// build with only the `hottest` modules optimized.
let isQuickBuild = Context.environment["WARREN_QUICK_BUILD"] != nil
let isDemoBuild = Context.environment["WARREN_DEMO_BUILD"] != nil
let buildKind: [SwiftSetting] =
    (isQuickBuild ? [.define("QUICK_BUILD")] : []) + (isDemoBuild ? [.define("DEMO_BUILD")] : [])
let settings: [SwiftSetting] =
    instrumentation + exclusivity + testHooks + buildKind + [
        .enableUpcomingFeature("ExistentialAny"),
        .enableUpcomingFeature("InternalImportsByDefault"),
        .enableUpcomingFeature("MemberImportVisibility"),
    ]

/// The default for tests: optimizing them takes longer than it saves, except where models run for millions of steps.
let unoptimized: [SwiftSetting] = [
    .unsafeFlags(["-Onone", "-no-emit-module-separately-wmo"], .when(configuration: .release))
]
/// For modules that no message passes through. Their `assert`s stay disabled, as in any release build.
let offMessagePath: [SwiftSetting] =
    isQuickBuild ? [.unsafeFlags(["-Onone", "-assert-config", "Release", "-no-emit-module-separately-wmo"])] : []
let optimized: [SwiftSetting] = isDemoBuild ? offMessagePath : []
/// For the modules and models that gain the most speed for each second of the optimizer.
let hottest: [SwiftSetting] = []

/// `Cluster/package` links the simulator of a quick build statically. SwiftPM's `--static-swift-stdlib` would compile
/// every module again. The libraries are those that only the static Foundation needs.
let staticSimulator: [LinkerSetting] =
    Context.environment["WARREN_STATIC_SIMULATOR"] == nil
    ? []
    : [.unsafeFlags(["-static-stdlib"])]
        + ["_FoundationCShims", "_FoundationCollections", "_FoundationICU", "CoreFoundation", "swiftSynchronization"]
        .map { .linkedLibrary($0) }

let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioLocks: Target.Dependency = .product(name: "NIOConcurrencyHelpers", package: "swift-nio")
let nioEmbedded: Target.Dependency = .product(name: "NIOEmbedded", package: "swift-nio")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let nioWebSocket: Target.Dependency = .product(name: "NIOWebSocket", package: "swift-nio")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let hashTrees: Target.Dependency = .product(name: "HashTreeCollections", package: "swift-collections")
let hummingbird: Target.Dependency = .product(name: "Hummingbird", package: "hummingbird")
let hummingbirdCore: Target.Dependency = .product(name: "HummingbirdCore", package: "hummingbird")
let subprocess: Target.Dependency = .product(name: "Subprocess", package: "swift-subprocess")
let system: Target.Dependency = .product(name: "SystemPackage", package: "swift-system")
let histogram: Target.Dependency = .product(name: "Histogram", package: "hdrhistogram-swift")
let argumentParser: Target.Dependency = .product(name: "ArgumentParser", package: "swift-argument-parser")
let lifecycle: Target.Dependency = .product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let signals: Target.Dependency = .product(name: "UnixSignals", package: "swift-service-lifecycle")

func module(
    _ name: String, _ dependencies: [Target.Dependency], exclude: [String] = [], _ compiled: [SwiftSetting] = optimized
) -> Target {
    .target(name: name, dependencies: dependencies, exclude: exclude, swiftSettings: settings + compiled)
}

func tests(
    _ name: String, _ dependencies: [Target.Dependency], exclude: [String] = [],
    _ compiled: [SwiftSetting] = unoptimized
) -> Target {
    .testTarget(name: name, dependencies: dependencies, exclude: exclude, swiftSettings: settings + compiled)
}

let package = Package(
    name: "warren",
    products: [
        .library(name: "AMQPClient", targets: ["AMQPClient", "AMQP", "Primitives"]),
        .executable(name: "warren-simulator", targets: ["Simulator"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-nio", from: "2.101.2"),
        .package(url: "https://github.com/apple/swift-nio-ssl", from: "2.37.0"),
        .package(url: "https://github.com/apple/swift-log", from: "1.16.2"),
        .package(url: "https://github.com/apple/swift-argument-parser", from: "1.8.2"),
        .package(url: "https://github.com/apple/swift-collections", from: "1.6.0"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle", from: "2.13.0"),
        // Without the trait that has swift-configuration compiled.
        .package(url: "https://github.com/hummingbird-project/hummingbird", from: "2.28.1", traits: ["FullFoundation"]),
        .package(url: "https://github.com/HdrHistogram/hdrhistogram-swift", from: "0.2.0"),
        .package(url: "https://github.com/swiftlang/swift-subprocess", from: "1.0.2", traits: []),
        .package(url: "https://github.com/apple/swift-system", from: "1.8.1"),
    ],
    swiftLanguageModes: [.v6]
)

@MainActor func add(folder: String, _ targets: [Target]) {
    for target in targets { target.path = "\(folder)/\(target.name)" }
    package.targets += targets
}

// A module imports only from its own layer and the layers before it. TidyTests checks that.
add(
    folder: "Sources/Base",
    [
        .systemLibrary(name: "CLZ4", pkgConfig: "liblz4", providers: [.apt(["liblz4-dev"])]),
        .systemLibrary(name: "CPCRE2", pkgConfig: "libpcre2-8", providers: [.apt(["libpcre2-dev"])]),
        .systemLibrary(name: "CCrypto", pkgConfig: "libcrypto", providers: [.apt(["libssl-dev"])]),
        .target(name: "CHeap"),
        .target(name: "CLDAP"),
        .target(name: "CPlatform"),
        .target(name: "CRelease"),
        .target(name: "CResolver"),
        module("Primitives", ["CLZ4", "CPlatform"], hottest),
        module("Networking", ["Primitives", nioCore, nioPosix, nioSSL, nioHTTP1], offMessagePath),
    ])

add(
    folder: "Sources/Formats",
    [
        module("AMQP", ["Primitives"], exclude: ["Generator"], hottest),
        module("AMQP10", ["Primitives"]),
        module("MQTT", ["Primitives"]),
        module("Messages", ["AMQP", "AMQP10", "MQTT", "Primitives"]),
        module("STOMP", ["Primitives"]),
        module("StreamProtocol", ["Primitives"]),
        module("ManagementFormat", ["Primitives"]),
    ])

add(
    folder: "Sources/Machines",
    [
        module("Raft", ["Primitives"], hottest),
        module("StreamLog", ["CLZ4", "Primitives", "StreamProtocol"]),
        module("QuorumQueue", ["Primitives", "StreamLog", heap], hottest),
        module("QueueClient", ["Primitives", "QuorumQueue", "StreamLog"], hottest),
        module("MQTTStore", ["MQTT", "Primitives", heap]),
        module("Topology", ["CCrypto", "CPCRE2", "Primitives", hashTrees]),
        module("NodeTypes", ["Primitives", "StreamLog", "Topology"]),
    ])

add(
    folder: "Sources/Clustering",
    [
        module("LogStore", ["CPlatform", "Primitives"], hottest),
        module("PeerLink", ["CCrypto", "CPlatform", "NodeTypes", "Primitives", logging, nioCore, nioPosix]),
        module(
            "Replication",
            [
                "LogStore", "NodeTypes", "PeerLink", "Primitives", "Raft", "Topology", heap, nioCore, nioLocks,
                nioPosix, logging,
            ]),
        module(
            "QueueHost",
            [
                "LogStore", "Messages", "NodeTypes", "Primitives", "QueueClient", "QuorumQueue", "Replication",
                "StreamLog", "Topology",
            ]),
        module("MQTTHost", ["LogStore", "MQTT", "MQTTStore", "NodeTypes", "Primitives", "Replication", "Topology"]),
        module("Discovery", ["CCrypto", "CResolver", "PeerLink", logging], offMessagePath),
    ])

add(
    folder: "Sources/Broker",
    [
        module(
            "Gateway",
            [
                "AMQP", "AMQP10", "CCrypto", "CRelease", "Messages", "NodeTypes", "Primitives", "QueueClient",
                "QuorumQueue", "StreamLog", "StreamProtocol", "Topology", logging,
            ]),
        module(
            "DeadLetters",
            [
                "AMQP", "Gateway", "Messages", "NodeTypes", "Primitives", "QueueClient", "QuorumQueue", "Topology",
                logging,
            ]),
        module("Editing", ["AMQP", "Gateway", "Messages", "Primitives", "QueueClient", "QuorumQueue", "Topology"]),
        module("Loops", ["Gateway", "NodeTypes", "Primitives", "QueueClient", "QuorumQueue", "Topology", logging]),
        module(
            "GatewayHost",
            [
                "DeadLetters", "Editing", "Gateway", "Loops", "NodeTypes", "Primitives", "QueueClient", "QueueHost",
                "Replication", "Topology", logging,
            ]),
        module(
            "Links",
            ["AMQP", "AMQP10", "Gateway", "Messages", "Primitives", "StreamProtocol", "Topology", logging]),
        module(
            "Authentication",
            [
                "CCrypto", "CLDAP", "Gateway", "ManagementFormat", "Networking", "Primitives", "Topology", nioCore,
                nioHTTP1, nioPosix, logging,
            ],
            offMessagePath),
    ])

add(
    folder: "Sources/Adapters",
    [
        module(
            "AMQPServer",
            ["AMQP", "Gateway", "Messages", "Primitives", "QuorumQueue", "Topology", logging]),
        module(
            "AMQP10Server",
            ["AMQP", "AMQP10", "Gateway", "Messages", "Primitives", "QuorumQueue", "Topology", logging]),
        module("STOMPServer", ["AMQP", "CCrypto", "Gateway", "Primitives", "STOMP", "Topology", logging]),
        module(
            "MQTTServer",
            [
                "AMQP", "Gateway", "MQTT", "MQTTStore", "Messages", "NodeTypes", "Primitives", "QuorumQueue",
                "Topology", logging,
            ]),
        module(
            "StreamServer",
            ["AMQP", "Gateway", "Messages", "Primitives", "StreamLog", "StreamProtocol", "Topology", logging]),
    ])

add(
    folder: "Sources/Server",
    [
        module(
            "Settings",
            [
                "Authentication", "Discovery", "Gateway", "LogStore", "PeerLink", "Primitives", "QuorumQueue",
                "Replication", "Topology",
            ],
            offMessagePath),
        module(
            "NodeRuntime",
            [
                "CCrypto", "CPlatform", "Gateway", "GatewayHost", "Links", "LogStore", "Loops", "MQTTHost", "MQTTStore",
                "Networking", "NodeTypes", "PeerLink", "Primitives", "QueueHost", "Replication", "StreamLog",
                "Topology", logging, nioCore, nioPosix, nioSSL, nioHTTP1, nioWebSocket,
            ]),
        module("History", ["Primitives"]),
        .target(name: "CConsoleFiles", exclude: ["CConsoleFiles.docc", "Files"]),
        module(
            "Management",
            [
                "AMQP", "Authentication", "CConsoleFiles", "CHeap", "Editing", "Gateway", "GatewayHost", "History",
                "Links", "LogStore", "MQTT", "MQTTHost", "MQTTServer", "MQTTStore", "ManagementFormat", "Messages",
                "NodeRuntime", "NodeTypes", "PeerLink", "Primitives", "QueueHost", "QuorumQueue", "Raft", "Replication",
                "StreamLog", "StreamProtocol", "Topology", logging, nioCore, nioPosix, nioHTTP1, hummingbird,
                hummingbirdCore,
            ], offMessagePath),
    ])

add(
    folder: "Sources/Clients",
    [
        module("AMQPClient", ["AMQP", "Networking", "Primitives", nioCore, nioPosix, nioSSL]),
        module(
            "Bench",
            [
                "AMQP", "AMQP10", "AMQPClient", "MQTT", "ManagementFormat", "Networking", "Primitives", "STOMP",
                "StreamProtocol", nioCore, nioPosix, histogram,
            ]),
        module(
            "FaultProbes",
            [
                "AMQP", "AMQPClient", "Bench", "LocalCluster", "MQTT", "ManagementClient", "ManagementFormat",
                "Primitives", nioCore, nioPosix, subprocess, system,
            ],
            offMessagePath),
        module(
            "ManagementClient",
            ["ManagementFormat", "Networking", "Primitives", "StreamLog", "Topology", nioCore, nioHTTP1, nioPosix],
            offMessagePath),
        module(
            "Migration",
            [
                "ManagementClient", "ManagementFormat", "Networking", "Primitives", "StreamLog", "StreamProtocol",
                "Topology", nioCore, nioPosix,
            ], offMessagePath),
        module("ClientObserver", ["AMQP", "Primitives"]),
        module(
            "LocalCluster",
            [
                "AMQP", "CCrypto", "ClientObserver", "ManagementClient", "ManagementFormat", "Primitives", nioCore,
                nioPosix,
            ],
            offMessagePath),
        module(
            "ChaosRun",
            [
                "Bench", "ClientObserver", "FaultProbes", "LocalCluster", "ManagementClient", "ManagementFormat",
                "Primitives",
            ],
            offMessagePath),
    ])

add(
    folder: "Sources/Programs",
    [
        module("SimulatorArguments", ["Primitives", argumentParser], offMessagePath),
        .executableTarget(
            name: "warren",
            dependencies: [
                "AMQP10Server", "AMQPClient", "AMQPServer", "Authentication", "Bench", "CPlatform", "ChaosRun",
                "Discovery",
                "FaultProbes", "Gateway", "GatewayHost", "Links", "LocalCluster", "LogStore", "MQTTHost", "MQTTServer",
                "MQTTStore", "Management", "ManagementClient", "ManagementFormat", "Migration", "NodeRuntime",
                "PeerLink", "Primitives", "QueueHost", "QuorumQueue", "Replication", "STOMPServer", "Settings",
                "SimulatorArguments", "StreamLog", "StreamServer", "Topology", logging, nioCore, nioPosix, hummingbird,
                hummingbirdCore, argumentParser, lifecycle, signals,
            ], swiftSettings: settings + offMessagePath),
        module(
            "Simulation",
            [
                "AMQP", "AMQP10", "AMQP10Server", "AMQPServer", "Editing", "Gateway", "GatewayHost", "Links",
                "LogStore", "Loops", "MQTT", "MQTTHost", "MQTTServer", "MQTTStore", "ManagementFormat", "Messages",
                "NodeTypes", "PeerLink", "Primitives", "QueueClient", "QueueHost", "QuorumQueue", "Raft", "Replication",
                "STOMP", "STOMPServer", "StreamLog", "StreamProtocol", "StreamServer", "Topology", logging,
            ]),
        .executableTarget(
            name: "Simulator",
            dependencies: ["Gateway", "Primitives", "Simulation", "SimulatorArguments", argumentParser],
            swiftSettings: settings + offMessagePath, linkerSettings: staticSimulator),
    ])

package.targets += [
    .target(
        name: "FuzzTargets",
        dependencies: [
            "AMQP", "AMQP10", "Authentication", "Gateway", "Links", "LogStore", "MQTT", "MQTTServer", "MQTTStore",
            "ManagementFormat", "Messages", "Networking", "NodeTypes", "PeerLink", "Primitives", "QueueClient",
            "QuorumQueue", "Raft", "Replication", "STOMP", "Settings", "StreamLog", "StreamProtocol", "Topology",
        ], path: "Tests/Tools/FuzzTargets", swiftSettings: settings + optimized),
    .target(
        name: "TestSeeds", dependencies: ["Primitives"], path: "Tests/Tools/TestSeeds", swiftSettings: settings),
    .executableTarget(
        name: "cost",
        dependencies: [
            "AMQP", "AMQP10", "AMQP10Server", "AMQPServer", "CHeap", "DeadLetters", "Gateway", "GatewayHost",
            "LogStore", "NodeRuntime", "NodeTypes", "PeerLink", "Primitives", "QueueClient", "QueueHost", "QuorumQueue",
            "Replication", "Topology", logging, nioCore, nioEmbedded,
        ], path: "Tests/Tools/CostDriver", exclude: ["baseline", "growth.sh"], swiftSettings: settings),
    // It sees what another package would.
    .executableTarget(
        name: "client-example", dependencies: ["AMQP", "AMQPClient", "Primitives"], path: "Tests/Tools/ClientExample",
        packageAccess: false, swiftSettings: settings),
]

add(
    folder: "Tests/UnitTests",
    [
        tests("AMQPTests", ["AMQP", "Primitives"]),
        tests("AMQP10Tests", ["AMQP10", "Primitives"]),
        tests("AMQPClientTests", ["AMQPClient", "AMQP", "Primitives", nioCore, nioPosix, nioEmbedded]),
        tests("AuthenticationTests", ["Authentication", "Gateway", "Primitives", "Topology"]),
        tests("BenchTests", ["AMQPClient", "Bench", "FaultProbes", "LocalCluster", "ManagementFormat", "Primitives"]),
        tests(
            "BrokerTests",
            [
                "AMQP", "AMQPServer", "Editing", "Gateway", "GatewayHost", "LogStore", "Loops", "Messages",
                "NodeRuntime", "NodeTypes", "PeerLink", "Primitives", "QueueClient", "QueueHost", "QuorumQueue", "Raft",
                "Replication", "STOMP", "STOMPServer", "Topology", logging, nioCore, nioPosix, nioEmbedded,
            ]),
        tests("SettingsTests", ["Settings", "Gateway", "LogStore", "Primitives", "Replication", "Topology"]),
        tests("DiscoveryTests", ["Discovery", "PeerLink"]),
        tests("FuzzTests", ["FuzzTargets"], exclude: ["Corpus"]),
        tests("HistoryTests", ["History", "Primitives"]),
        tests("LinksTests", ["AMQP", "AMQP10", "Links", "Networking", "Primitives", "Topology"]),
        tests(
            "LocalClusterTests", ["AMQP", "ChaosRun", "ClientObserver", "FaultProbes", "LocalCluster", "Primitives"]),
        tests("LogStoreTests", ["LogStore", "Primitives", "TestSeeds"], hottest),
        tests(
            "ManagementTests",
            [
                "AMQP", "Gateway", "History", "LogStore", "Management", "ManagementClient", "ManagementFormat",
                "NodeRuntime", "NodeTypes", "PeerLink", "Primitives", "QueueHost", "Replication", "Topology", logging,
                nioCore, nioPosix, nioEmbedded, nioHTTP1,
            ]),
        tests("MessagesTests", ["AMQP", "AMQP10", "MQTT", "Messages", "Primitives"]),
        tests("MigrationTests", ["ManagementClient", "ManagementFormat", "Migration", "Primitives", "StreamLog"]),
        tests("MQTTTests", ["MQTT", "Primitives"]),
        tests("MQTTStoreTests", ["MQTT", "MQTTStore", "Primitives"]),
        tests("PeerLinkTests", ["NodeTypes", "PeerLink", "Primitives", logging, nioCore, nioPosix]),
        tests("PrimitivesTests", ["Primitives"]),
        tests("QueueClientTests", ["QueueClient", "QuorumQueue", "Primitives"]),
        tests("QuorumQueueTests", ["QuorumQueue", "Primitives", "StreamLog", "TestSeeds"], hottest),
        tests("RaftTests", ["Raft", "Primitives", "TestSeeds"], exclude: ["Scripts"], hottest),
        tests(
            "ReplicationTests",
            [
                "LogStore", "NodeTypes", "PeerLink", "Primitives", "QueueClient", "QueueHost", "QuorumQueue", "Raft",
                "Replication", "Topology", nioCore, nioPosix, logging,
            ]),
        tests("SimulationTests", ["Simulation", "SimulatorArguments", "Primitives", "TestSeeds"]),
        tests("STOMPTests", ["STOMP", "Primitives"]),
        tests("StreamLogTests", ["StreamLog", "Primitives"]),
        tests("StreamProtocolTests", ["StreamProtocol", "Primitives"]),
        tests("TidyTests", []),
        tests("TopologyTests", ["Topology", "Primitives"]),
    ])

if let fuzzer {
    package.targets.append(
        .executableTarget(
            name: "fuzz", dependencies: ["FuzzTargets"], path: "Tests/Tools/FuzzDriver", swiftSettings: settings,
            linkerSettings: [.unsafeFlags([fuzzer]), .linkedLibrary("stdc++"), .linkedLibrary("m")]))
}

// Building tests builds every target of a package. `Tests/unit` and `Cluster/build --only` list the targets that they
// want, and all that those do not need is left out.
if let only = Context.environment["WARREN_TEST_TARGET"] {
    var needed: Set<String> = []
    var pending = only.split(separator: ",").map(String.init)
    while let name = pending.popLast() {
        guard needed.insert(name).inserted else { continue }
        guard let target = package.targets.first(where: { $0.name == name }) else {
            fatalError("error: Package.swift has no target '\(name)'")
        }
        for case .byNameItem(let dependency, _) in target.dependencies { pending.append(dependency) }
    }
    package.targets.removeAll { !needed.contains($0.name) }
    package.products.removeAll { $0.name != "warren-simulator" || !needed.contains("Simulator") }
}
