import MQTT
import Primitives
import Topology

final class MQTTWorkload {
    private typealias WorkloadProfile = MQTTApplication.WorkloadProfile

    /// The client whose session expires if it stays away for too long.
    static let expiringClientID = "commuter"
    /// The clean subscriber that never disconnects, so that it may miss a message only if the broker disconnects it.
    private static let steadySubscriberName = "panel"

    private static let clients = [
        WorkloadProfile(name: "data/exact", publishes: .exactlyOnce),
        WorkloadProfile(name: "data/state", publishes: .exactlyOnce, retains: true),
        WorkloadProfile(name: "data/plain", publishes: .atLeastOnce),
        WorkloadProfile(name: "data/clean", isPersistent: false, publishes: .atLeastOnce, hasWill: true),
        WorkloadProfile(name: "archive", subscriptions: [("data/#", .exactlyOnce), ("data/+", .atLeastOnce)]),
        WorkloadProfile(
            name: "monitor",
            subscriptions: [("wills/#", .exactlyOnce), ("data/exact", .exactlyOnce), ("data/clean", .atLeastOnce)]),
        WorkloadProfile(name: "reporter", isPersistent: false, publishes: .atLeastOnce, followsNews: true),
        WorkloadProfile(name: "reader", subscriptions: [("news/0", .atLeastOnce)], followsNews: true),
        WorkloadProfile(name: "worker-1", subscriptions: [("$share/workers/data/+", .atLeastOnce)]),
        WorkloadProfile(name: "worker-2", subscriptions: [("$share/workers/data/+", .atLeastOnce)]),
        WorkloadProfile(
            name: "viewer-1", isPersistent: false, subscriptions: [("data/#", .exactlyOnce), ("news/#", .atLeastOnce)]),
        WorkloadProfile(
            name: "viewer-2", isPersistent: false,
            subscriptions: [("+/exact", .exactlyOnce), ("+/plain", .atLeastOnce)], wantsRetained: false, hasWill: true),
        WorkloadProfile(
            name: steadySubscriberName, isPersistent: false,
            subscriptions: [("data/#", .exactlyOnce), ("wills/#", .exactlyOnce), ("config/#", .atLeastOnce)],
            isSteady: true),
        WorkloadProfile(
            name: "config", isPersistent: false, publishes: .atLeastOnce, retains: true, isSteady: true,
            hasTopicPerConnection: true),
        WorkloadProfile(
            name: "fleet", isPersistent: false, subscriptions: [("config/#", .atLeastOnce)], racesUpdates: true),
        WorkloadProfile(name: expiringClientID, subscriptions: [("data/plain", .atLeastOnce)], expires: true),
    ]

    private unowned let simulation: Simulation
    let checker: MQTTChecker
    let model: MQTTStoreModel
    /// The mean number of steps after which a client loses its connection.
    let stepsPerLoss: UInt64
    /// The number of the last topic below `news/` for which a persistent session has got its SUBACK packet.
    var lastNewsTopic = 0
    private var applications: [MQTTApplication] = []
    private var sleepingDevice: SleepingDevice?

    init(_ simulation: Simulation) {
        self.simulation = simulation
        checker = MQTTChecker(simulation)
        model = MQTTStoreModel(simulation)
        var random = SeededRandom(seed: simulation.options.seed ^ 0x3077)
        stepsPerLoss = 32 << random.next(below: 6)
        // These clients' order is guaranteed only while no session is full, and that scenario has very small sessions.
        let profiles = simulation.options.scenario == .mqttAbandoned ? [] : MQTTWorkload.clients
        applications = profiles.map { MQTTApplication($0, self, simulation, seed: random.next()) }
        sleepingDevice = SleepingDevice(self, simulation, seed: random.next())
    }

    func start() {
        for application in applications { application.start() }
        sleepingDevice?.sleep()
    }

    func crashed(_ process: SimulatedProcess) {
        for application in applications { application.crashed(process) }
        sleepingDevice?.crashed(process)
    }

    /// Whether every non-expiring persistent session has subscribed. Publishing begins only then.
    var areSessionsSubscribed: Bool {
        applications.allSatisfy {
            $0.isSubscribed || !$0.profile.isPersistent || $0.profile.expires || $0.profile.subscriptions.isEmpty
        }
    }

    var steadyConnection: SimulatedMQTTConnection? {
        applications.first { $0.profile.name == MQTTWorkload.steadySubscriberName && $0.isSubscribed }?.connection
    }

    func move(publisherTo publishing: NodeID, subscriberTo subscribing: NodeID) {
        for application in applications where application.profile.isSteady {
            application.move(to: application.profile.publishes == nil ? subscribing : publishing)
        }
    }

    func hasAcceptedClient(on node: NodeID) -> Bool {
        applications.compactMap(\.connection).contains {
            $0.process.node == node && $0.isAccepted && $0.socket.isConnected
        }
    }

    /// Lets the clients with `racesUpdates` subscribe while a retained message is in flight.
    func retainedValueIsChanging() {
        for application in applications where application.profile.racesUpdates { application.subscribeSoon() }
    }

    /// Publishes at once, on other nodes too, after a client has got its SUBACK packet.
    func publishSoon() {
        for application in applications {
            guard application.profile.publishes != nil, let connection = application.connection else { continue }
            connection.process.loop(after: .zero) { if application.connection === connection { application.publish() } }
        }
    }

    /// Waits until every client has received its messages, and the MQTT store is empty.
    func finish() {
        guard checker.isEnabled else { return }
        simulation.eventually("MQTT clients finish", within: .seconds(30)) {
            applications.lazy.compactMap(\.unfinishedWork).first
        }
        let deadline = simulation.now + .seconds(30)
        while simulation.failure == nil, let missing = checker.missing {
            guard simulation.now < deadline else { return simulation.fail(missing.invariant, missing.detail) }
            simulation.advance(to: simulation.now + .milliseconds(50))
        }
        simulation.eventually("an offline MQTT session expires", within: .seconds(10)) {
            model.expiry.session.map { "session \($0) remains" }
        }
        simulation.eventually("the MQTT store drains", within: .seconds(30)) { model.leftovers }
    }
}
