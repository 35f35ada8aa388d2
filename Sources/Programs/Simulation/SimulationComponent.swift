import Primitives
import Topology

/// A fault injector, scenario or checker. The protocol gives it short names for the environment of its run.
protocol SimulationComponent {
    var simulation: Simulation { get }
}

extension SimulationComponent {
    var now: Instant { simulation.now }
    var plan: FaultPlan { simulation.plan }
    var options: SimulationOptions { simulation.options }
    var plant: PlantedBug? { simulation.plant }  // The deliberate bug that this run must detect.
    var hasFaults: Bool { simulation.hasFaults }
    var scheduler: Scheduler { simulation.scheduler }
    var network: VirtualNetwork { simulation.network }
    var cluster: VirtualCluster { simulation.cluster }
    var faults: FaultInjector { simulation.faults }
    var directories: DirectoryFaults { simulation.directories }
    var queueChecker: QueueChecker { simulation.queueChecker }
    var health: ClusterHealth { simulation.health }
    var topology: Topology { simulation.topology }
    var nodes: [NodeID] { simulation.nodes }
    var processes: [SimulatedProcess] { simulation.processes }
    var anyNode: NodeID { simulation.anyNode }
    var random: SeededRandom {
        get { simulation.random }
        nonmutating set { simulation.random = newValue }
    }

    func process(_ node: NodeID) -> SimulatedProcess? { simulation.process(node) }
    func pick<T>(_ choice: [T]) -> T? { simulation.pick(choice) }
    func randomTime(_ low: Interval, _ high: Interval) -> Interval { simulation.randomTime(low, high) }
    func fail(_ invariant: String, _ detail: String) { simulation.fail(invariant, detail) }
}
