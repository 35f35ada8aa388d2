import Gateway
import Primitives

/// The windows, budgets and memory limits of a run. Some seeds shrink them, so that a short run reaches them.
struct LimitPlan {
    /// The limit on copying by compaction, in bytes per second.
    private(set) var relocationRate = 32 << 20
    /// The mean time between two memory alarms that other programs cause; nil for never.
    private(set) var memoryPressure: Interval?
    var memory: [NodeID: UInt64] = [:]
    private var configuration = BrokerConfiguration()

    var hasMQTTListener: Bool {
        get { configuration.mqtt.hasListener }
        set { configuration.mqtt.hasListener = newValue }
    }

    var mqttSessionLength: Int {
        get { configuration.mqtt.maxQueuedMessages }
        set { configuration.mqtt.maxQueuedMessages = newValue }
    }

    init() { configuration.backlogLimit = 2_048 }

    init(nodes: Int, _ random: inout SeededRandom) {
        self.init()
        if random.oneIn(3) { relocationRate = 64 << (10 + random.next(below: 6)) }
        if random.oneIn(3) {
            configuration.deferredLimit = 1 << (10 + random.next(below: 6))
            configuration.outputHighWater = 256 << random.next(below: 6)
            configuration.autoAckWindow = 1 << random.next(below: 6)
            configuration.deadLetterWindow = 2 << random.next(below: 5)
        }
        guard random.oneIn(4) else { return }
        memoryPressure = .milliseconds(2_000 + random.next(below: 10_000))
        // Every memory budget for clients then has this size. A few job keys exceed the smaller memory limits.
        configuration.resourceLimits.minQuota = 2 << (10 + random.next(below: 8))
        for node in 1...UInt16(nodes) { memory[NodeID(node)] = random.pick(400, 800, 6_400, 100_000) }
    }

    func broker(on node: NodeID) -> BrokerConfiguration {
        var nodeConfiguration = configuration
        nodeConfiguration.resourceLimits.memory = memory[node] ?? .max
        return nodeConfiguration
    }
}
