/// Which target may import what. Arrows between targets point down only; each target has the libraries meant for it.
enum Arrows {
    /// The targets from the bottom up: one may import those before it.
    static let order = [
        "CCrypto", "CHeap", "CLDAP", "CLZ4", "CPCRE2", "CPlatform", "CRelease", "Primitives", "AMQP", "AMQP10", "MQTT",
        "CResolver", "Messages", "STOMP", "Networking",
        "Raft", "StreamLog", "StreamProtocol",
        "QuorumQueue", "QueueClient", "MQTTStore", "Topology", "LogStore", "PeerLink", "Replication", "QueueHost",
        "MQTTHost", "Gateway", "AMQPServer", "AMQP10Server", "STOMPServer", "MQTTServer", "StreamServer", "Links",
        "ManagementFormat", "Authentication", "Discovery", "Settings", "History", "CConsoleFiles", "Management",
        "ManagementClient", "Migration", "AMQPClient", "Bench", "FaultProbes", "LocalCluster", "SimulatorArguments",
        "warren", "Simulation", "Simulator",
    ]

    /// Targets that see a broker from outside only, and what of ours they may import.
    static let clientSide: [String: Set<String>] = [
        "Networking": [],
        "AMQPClient": ["Primitives", "AMQP", "Networking"],
        "ManagementClient": ["Networking", "Primitives", "StreamLog", "Topology", "ManagementFormat"],
        "Migration": [
            "Networking", "Primitives", "StreamLog", "StreamProtocol", "Topology", "ManagementFormat",
            "ManagementClient",
        ],
        "Bench": [
            "Primitives", "ManagementFormat", "AMQP", "AMQP10", "AMQPClient", "MQTT", "STOMP", "StreamLog",
            "StreamProtocol",
        ],
        "FaultProbes": ["Primitives", "ManagementFormat", "AMQP", "AMQPClient", "Bench", "MQTT"],
        "LocalCluster": ["CCrypto", "ManagementClient", "ManagementFormat", "Primitives"],
    ]

    /// Imports that the order would allow, but that would tie a target to one state machine.
    static let forbidden: [String: Set<String>] = ["Replication": ["QuorumQueue", "QueueClient"]]

    /// No clock, no randomness, no I/O, no threads, no event loop: time and entropy come in as arguments.
    static let pure: Set = [
        "Primitives", "AMQP", "AMQP10", "Messages", "STOMP", "Raft", "QuorumQueue", "QueueClient", "Topology",
        "QueueHost", "MQTT", "MQTTStore", "MQTTHost", "MQTTServer",
        "AMQPServer", "AMQP10Server", "STOMPServer", "Settings", "History", "StreamLog", "StreamProtocol",
        "StreamServer",
    ]
    /// Pure but for the files in their `Shell` folder.
    static let pureCore: Set = [
        "LogStore", "PeerLink", "Replication", "Gateway", "Links", "Migration", "Authentication", "Discovery",
        "Networking",
    ]

    /// Libraries of a target; for one with a pure core, those of the core.
    static let libraries: [String: Set<String>] = [
        "Topology": ["HashTreeCollections"],
        "QuorumQueue": ["HeapModule"],
        "Replication": ["HeapModule"],
        "Gateway": ["Logging"],
        "AMQPServer": ["Logging"],
        "AMQP10Server": ["Logging"],
        "STOMPServer": ["Logging"],
        "MQTTServer": ["Logging"],
        "MQTTStore": ["HeapModule"],
        "StreamServer": ["Logging"],
        "Links": ["Logging"],
        "Authentication": ["Logging"],
        "Management": [
            "Foundation", "HTTPTypes", "Hummingbird", "HummingbirdCore", "NIOCore", "NIOFoundationCompat", "NIOHTTP1",
            "NIOPosix",
            "NIOSSL", "Logging",
        ],
        "ManagementFormat": ["Foundation"],
        "ManagementClient": ["Foundation", "NIOCore", "NIOFoundationCompat", "NIOHTTP1", "NIOPosix"],
        "Simulation": ["Logging"],
        "SimulatorArguments": ["ArgumentParser"],
        "Simulator": ["ArgumentParser", "Synchronization"],
        "AMQPClient": ["NIOCore", "NIOPosix", "NIOSSL", "Synchronization"],
        "Bench": ["Histogram", "NIOCore", "NIOPosix", "Glibc", "Musl"],
        "FaultProbes": ["NIOCore", "NIOPosix", "Glibc", "Musl"],
        "LocalCluster": ["Foundation", "Glibc", "Synchronization"],
        "warren": [
            "ArgumentParser", "Foundation", "Logging", "NIOCore", "NIOPosix", "ServiceLifecycle", "UnixSignals",
            "Glibc",
            "Musl", "Synchronization",
        ],
    ]

    /// What the shell of a target has besides.
    static let shellLibraries: [String: Set<String>] = [
        "LogStore": ["Glibc", "Musl", "Synchronization"],
        "PeerLink": ["Glibc", "Musl", "Logging", "NIOCore", "NIOPosix", "Synchronization"],
        "Replication": [
            "Dispatch", "Glibc", "Musl", "Logging", "NIOConcurrencyHelpers", "NIOCore", "NIOPosix", "Synchronization",
        ],
        "Authentication": ["Glibc", "Musl", "NIOCore", "NIOHTTP1", "NIOPosix", "Synchronization"],
        "Discovery": ["Foundation", "Glibc", "Logging", "Synchronization"],
        "Links": ["NIOCore", "NIOPosix"],
        "Migration": ["NIOCore", "NIOPosix"],
        "Networking": ["Glibc", "Musl", "NIOCore", "NIOHTTP1", "NIOPosix", "NIOSSL"],
        "Gateway": ["Glibc", "NIOCore", "NIOHTTP1", "NIOPosix", "NIOSSL", "NIOWebSocket", "Synchronization"],
    ]

    static func allows(_ imported: String, in file: SourceFile) -> Bool {
        guard let place = order.firstIndex(of: file.module) else { return false }
        if forbidden[file.module]?.contains(imported) ?? false { return false }
        if let other = order.firstIndex(of: imported) {
            return clientSide[file.module]?.contains(imported) ?? (other < place)
        }
        if libraries[file.module]?.contains(imported) ?? false { return true }
        return file.isShell && shellLibraries[file.module]?.contains(imported) ?? false
    }

    static func isPure(_ file: SourceFile) -> Bool {
        pure.contains(file.module) || (pureCore.contains(file.module) && !file.isShell)
    }
}
