package struct MigrationOptions: Sendable {
    package var selection: Selection
    /// The addresses that the shovels connect to. If this is empty, they are derived from RabbitMQ's listeners.
    package var sources: [SourceAddress] = []
    /// The addresses at which streams are read. If this is empty, they are derived from RabbitMQ's listeners.
    package var streamSources: [StreamAddress] = []
    package var copiesStreams = true
    /// The consumer and publisher names whose offsets and sequences are queried if RabbitMQ does not list them.
    package var streamClients: [String] = []
    /// The maximum number of concurrent shovels. Each has one connection to RabbitMQ.
    package var maxShovels = 100
    package var prefetch = 1_000
    /// How long RabbitMQ must be empty and without publishes to count as drained. Its statistics are collected
    /// every five seconds by default, and then cached.
    package var quietPeriod = Duration.seconds(15)
    /// Whether a queue that can lose waiting messages is moved only when it has a consumer on Warren.
    package var waitsForConsumers = true
    /// Whether to proceed without the definitions and clients that Warren does not support.
    package var skipsUnsupported = false

    package init(selection: Selection) { self.selection = selection }
}
