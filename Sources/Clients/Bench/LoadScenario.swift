package struct LoadScenario: Sendable {
    /// A one-word name for the command line.
    package let name: String
    package let title: String
    private let configure: @Sendable (inout LoadOptions) -> Void

    init(_ name: String, _ title: String, _ configure: @escaping @Sendable (inout LoadOptions) -> Void) {
        (self.name, self.title, self.configure) = (name, title, configure)
    }

    /// The load that these options describe, unchanged.
    package init(_ options: LoadOptions) { self.init("load", options.summary) { _ in } }

    func applied(to options: LoadOptions) -> LoadOptions {
        var options = options
        configure(&options)
        options.label = name
        return options
    }

    package static var names: String { suite.map(\.name).joined(separator: ", ") }

    /// The standard loads. They vary the number of queues, the window, the body size and the clients' nodes, and
    /// include an open loop, a backlog and declarations.
    package static let suite = [
        LoadScenario("w1000", "1 queue, 1 publisher, 1 consumer, 1 KiB, window 1,000") { $0.confirmWindow = 1_000 },
        LoadScenario("w100", "1 queue, 1 publisher, 1 consumer, 1 KiB, window 100") { $0.confirmWindow = 100 },
        LoadScenario("followers", "window 100, clients on followers") {
            $0.confirmWindow = 100
            let addresses = $0.addresses
            $0.publisherAddresses = [addresses[1 % addresses.count]]
            $0.consumerAddresses = [addresses[2 % addresses.count]]
        },
        LoadScenario("small", "window 1,000, 16 bytes") {
            $0.confirmWindow = 1_000
            $0.bodySize = 16
        },
        LoadScenario("queues", "10 queues, 10 publishers, 10 consumers, window 100") {
            $0.queues = 10
            $0.publishers = 10
            $0.consumers = 10
        },
        LoadScenario("w1", "window 1") { $0.confirmWindow = 1 },
        LoadScenario("open", "open loop, 2,000 messages per second") {
            $0.confirmWindow = 2_000
            $0.rate = 2_000
        },
        LoadScenario("backlog", "publish 500,000 messages with window 1,000, then drain them") {
            $0.confirmWindow = 1_000
            $0.backlog = 500_000
        },
        LoadScenario("declare", "1,000 queues declared one by one, memory measured 30 seconds later") {
            $0.queues = 1_000
            $0.declaresOnly = true
        },
    ]
}
