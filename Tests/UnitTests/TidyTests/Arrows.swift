/// A layer, which is a folder of `Sources`. The cases are ordered from the lowest layer up.
enum Layer: Comparable, CaseIterable {
    case base, formats, machines, clustering, broker, adapters, server, clients, programs

    /// The layer of a file or folder, by its path from the repository's root.
    init?(path: String) {
        let folder = path.split(separator: "/").dropFirst().first?.lowercased()
        guard let layer = Layer.allCases.first(where: { "\($0)" == folder }) else { return nil }
        self = layer
    }

    /// No adapter imports another, and clients use a broker only through its protocols. The broker and the adapters do
    /// not import `Clustering`, so that they compile in parallel with it; `GatewayHost` is the exception.
    func mayImport(_ other: Layer) -> Bool {
        switch self {
        case .broker: other <= self && other != .clustering
        case .adapters: other < self && other != .clustering
        case .clients: other == self || other < .clustering
        default: other <= self
        }
    }
}

/// Which modules and libraries each module may import.
enum Arrows {
    static let layers: [String: Layer] = ((try? Repository.this.targets(in: "Sources")) ?? [])
        .reduce(into: [:]) { $0[$1.name] = Layer(path: $1.path) }

    /// The only modules of ours that each client may import. Their layer alone would also allow the state machines.
    static let clientImports: [String: Set<String>] = [
        "Networking": ["Primitives"],
        "AMQPClient": ["Primitives", "AMQP", "Networking"],
        "ManagementClient": ["Networking", "Primitives", "StreamLog", "Topology", "ManagementFormat"],
        "Migration": [
            "Networking", "Primitives", "StreamLog", "StreamProtocol", "Topology", "ManagementFormat",
            "ManagementClient",
        ],
        "Bench": [
            "Primitives", "ManagementFormat", "AMQP", "AMQP10", "AMQPClient", "MQTT", "Networking", "STOMP",
            "StreamLog", "StreamProtocol",
        ],
        "FaultProbes": [
            "Primitives", "ManagementClient", "ManagementFormat", "AMQP", "AMQPClient", "Bench", "LocalCluster", "MQTT",
        ],
        "ClientObserver": ["AMQP", "Primitives"],
        "ChaosRun": [
            "Bench", "ClientObserver", "FaultProbes", "LocalCluster", "ManagementClient", "ManagementFormat",
            "Primitives",
        ],
        "LocalCluster": ["AMQP", "CCrypto", "ClientObserver", "ManagementClient", "ManagementFormat", "Primitives"],
    ]

    /// Imports that the layers allow, but that would tie consensus to one state machine, or a state machine to its
    /// client.
    static let forbiddenImports: [String: Set<String>] = [
        "Raft": ["QuorumQueue", "QueueClient", "MQTTStore", "StreamLog", "Topology"],
        "Replication": ["QuorumQueue", "QueueClient"],
        "QuorumQueue": ["QueueClient"],
        "NodeTypes": ["QuorumQueue", "QueueClient"],
    ]

    /// Modules without clocks, randomness, I/O, threads or event loops. Time and entropy are passed in as arguments.
    static let pure: Set = [
        "Primitives", "AMQP", "AMQP10", "Messages", "STOMP", "Raft", "QuorumQueue", "QueueClient", "Topology",
        "QueueHost", "MQTT", "MQTTStore", "MQTTHost", "MQTTServer",
        "AMQPServer", "AMQP10Server", "STOMPServer", "Settings", "History", "StreamLog", "StreamProtocol",
        "StreamServer", "Links", "NodeTypes", "ClientObserver", "DeadLetters", "Editing", "Loops",
    ]
    /// Modules that are pure except for the files in their `Shell` folder.
    static let pureCore: Set = [
        "LogStore", "PeerLink", "Replication", "Gateway", "Migration", "Authentication", "Discovery",
        "Networking", "GatewayHost",
    ]

    /// The external libraries that a target may import. For a target with a pure core, this applies to the core.
    static let libraries: [String: Set<String>] = [
        "Topology": ["HashTreeCollections"],
        "QuorumQueue": ["HeapModule"],
        "Replication": ["HeapModule"],
        "Gateway": ["Logging"],
        "DeadLetters": ["Logging"],
        "Loops": ["Logging"],
        "GatewayHost": ["Logging"],
        "AMQPServer": ["Logging"],
        "AMQP10Server": ["Logging"],
        "STOMPServer": ["Logging"],
        "MQTTServer": ["Logging"],
        "MQTTStore": ["HeapModule"],
        "StreamServer": ["Logging"],
        "Links": ["Logging"],
        "Authentication": ["Logging"],
        "NodeRuntime": [
            "Glibc", "Logging", "NIOCore", "NIOHTTP1", "NIOPosix", "NIOSSL", "NIOWebSocket", "Synchronization",
        ],
        "Management": [
            "Foundation", "HTTPTypes", "Hummingbird", "HummingbirdCore", "NIOCore", "NIOFoundationCompat", "NIOHTTP1",
            "NIOPosix",
            "NIOSSL", "Logging",
        ],
        "ManagementFormat": ["Foundation"],
        "ManagementClient": ["Foundation", "NIOCore", "NIOFoundationCompat", "NIOHTTP1", "NIOPosix"],
        "Simulation": ["Logging"],
        "SimulatorArguments": ["ArgumentParser"],
        "Simulator": ["ArgumentParser", "Glibc", "Synchronization"],
        "AMQPClient": ["NIOCore", "NIOPosix", "NIOSSL", "Synchronization"],
        "Bench": ["Histogram", "NIOCore", "NIOPosix", "Glibc", "Musl"],
        "FaultProbes": [
            "Foundation", "NIOCore", "NIOPosix", "Glibc", "Musl", "Subprocess", "Synchronization", "SystemPackage",
        ],
        "ChaosRun": ["Foundation"],
        "Networking": ["FoundationEssentials"],
        "LocalCluster": ["Foundation", "Glibc", "NIOCore", "NIOPosix", "Synchronization"],
        "warren": [
            "ArgumentParser", "Foundation", "Logging", "NIOCore", "NIOPosix", "ServiceLifecycle", "UnixSignals",
            "Glibc", "HTTPTypes", "Hummingbird", "HummingbirdCore", "Musl", "Synchronization",
        ],
    ]

    /// The additional libraries that the `Shell` folder of a target may import.
    static let shellLibraries: [String: Set<String>] = [
        "LogStore": ["Glibc", "Musl", "Synchronization"],
        "PeerLink": ["Glibc", "Musl", "Logging", "NIOCore", "NIOPosix", "Synchronization"],
        "Replication": [
            "Dispatch", "Glibc", "Musl", "Logging", "NIOConcurrencyHelpers", "NIOCore", "NIOPosix", "Synchronization",
        ],
        "Authentication": ["Glibc", "Musl", "NIOCore", "NIOHTTP1", "NIOPosix", "Synchronization"],
        "Discovery": ["Foundation", "Glibc", "Logging", "Synchronization"],
        "Migration": ["NIOCore", "NIOPosix"],
        "Networking": ["Glibc", "Musl", "NIOCore", "NIOHTTP1", "NIOPosix", "NIOSSL"],
        "Gateway": ["Synchronization"],
        "GatewayHost": ["Synchronization"],
    ]

    static func allows(_ imported: String, in file: SourceFile) -> Bool {
        guard let layer = Layer(path: file.path) else { return false }
        if forbiddenImports[file.module]?.contains(imported) ?? false { return false }
        if let other = layers[imported] {
            // Both depend on BoringSSL, which the broker's core and the adapters build without.
            let bringsTLS = ["Networking", "Authentication"].contains(imported)
            if bringsTLS, layer <= .adapters, file.module != "Authentication" { return false }
            if file.module == "GatewayHost" { return other <= layer }
            if imported == "GatewayHost", layer <= .adapters { return false }
            return clientImports[file.module]?.contains(imported) ?? layer.mayImport(other)
        }
        if libraries[file.module]?.contains(imported) ?? false { return true }
        return file.isShell && shellLibraries[file.module]?.contains(imported) ?? false
    }

    static func isPure(_ file: SourceFile) -> Bool {
        pure.contains(file.module) || (pureCore.contains(file.module) && !file.isShell)
    }
}
