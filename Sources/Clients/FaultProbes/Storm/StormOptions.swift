package import AMQPClient
package import Bench
package import LocalCluster

/// The options of a storm, which injects seeded random faults into a cluster under load.
package struct StormOptions: Sendable {
    /// The nodes' AMQP addresses, starting with node 1.
    package var addresses: [ClientSettings]
    package var commands: FaultCommands
    /// Nil unless the cluster is the local one.
    package var network: ProbeNetwork?
    package var cluster: Cluster?
    /// How long faults are injected.
    package var seconds = 60.0
    package var seed: UInt64 = 1
    /// `ring` is used only in clusters of four or five nodes.
    package var faults = FaultKind.ofStorms
    /// The number of plain queues, which are declared for the run and deleted after it; 1 to 1,000.
    package var queues = 4
    /// Each feature adds a queue with its own publisher and consumers.
    package var features: [StormFeature] = []
    /// The number of streams, each with one publisher and three readers; 0 to 100. Every second one has retention.
    package var streams = 0
    /// The nodes' stream protocol addresses. If there are any, one reader of each stream uses them.
    package var streamAddresses: [ClientSettings] = []
    /// The number of metadata objects to create and remove: virtual hosts, policies and bindings in turn. Up to 100.
    package var metadata = 6
    /// Needed for virtual hosts and policies, with an administrator's login. If nil, all metadata objects are bindings.
    package var management: ClusterObserver?
    /// One connection each, assigned to queues round-robin. At least one per queue, and at most 1,000.
    package var publishers = 6
    /// Assigned and limited like `publishers`.
    package var consumers = 6
    /// Messages per second, over all publishers.
    package var rate = 2_000.0
    /// After this many seconds without progress in the final drain, missing messages count as lost.
    static let drainTimeout = 30.0

    package init(addresses: [ClientSettings], commands: FaultCommands) {
        self.addresses = addresses
        self.commands = commands
    }

    package var hasCuts: Bool { faults.contains(where: \.isCut) }

    package func validate() throws(BenchError) {
        try require(addresses.count >= 3, "a storm needs at least three nodes")
        try require(commands != .scripts(""), "--scripts must name a directory")
        try require(seconds > 0 && seconds <= 604_800, "--for must be greater than 0 and at most 604800 seconds")
        try require(!faults.isEmpty, "--faults must name at least one fault")
        try require(faults != [.ring] || (4...5).contains(addresses.count), "the fault 'ring' needs four or five nodes")
        try require((1...1_000).contains(queues), "--queues must be between 1 and 1000")
        try require((queues...1_000).contains(publishers), "--publishers must be between the number of queues and 1000")
        try require((queues...1_000).contains(consumers), "--consumers must be between the number of queues and 1000")
        try require(Set(features).count == features.count, "--features must not name a feature twice")
        try require((0...100).contains(streams), "--streams must be between 0 and 100")
        try require((0...100).contains(metadata), "--metadata must be between 0 and 100")
        try require(rate > 0 && rate <= 1e6, "--rate must be greater than 0 and at most 1000000")
    }
}
