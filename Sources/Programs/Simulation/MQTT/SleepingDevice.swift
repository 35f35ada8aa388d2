import MQTT
import Primitives

/// An MQTT client whose persistent session expires. It sleeps for less or for more than its expiry interval.
///
/// The client never acknowledges, so the MQTT store drains only if the expiry releases the session's messages.
final class SleepingDevice {
    static let name = "sleeper"
    static let expirySeconds: UInt32 = 1

    private unowned let workload: MQTTWorkload
    private unowned let simulation: Simulation
    private var random: SeededRandom
    private var connection: SimulatedMQTTConnection?
    /// The range of the model's expiry count between the last accepted CONNECT packet and its CONNACK.
    private var knownExpiries: ClosedRange<Int>?
    /// An attempt without an answer may have created a session that the client does not know of.
    private var unansweredAttempts = 0

    init(_ workload: MQTTWorkload, _ simulation: Simulation, seed: UInt64) {
        self.workload = workload
        self.simulation = simulation
        random = SeededRandom(seed: seed)
    }

    func sleep() {
        connection.take()?.giveUp(closes: true)
        let pause = random.next(below: 2_000 * UInt64(SleepingDevice.expirySeconds))
        simulation.scheduler.after(.milliseconds(pause)) { [unowned self] in if !simulation.isDraining { wake() } }
    }

    func crashed(_ process: SimulatedProcess) {
        guard let lostConnection = connection, lostConnection.process === process else { return }
        connection = nil
        lostConnection.giveUp(closes: false)
        lostConnection.socket.disconnect()
    }

    private func wake() {
        let end = simulation.now + .milliseconds(200 + random.next(below: 1_200))
        simulation.scheduler.at(end) { [unowned self] in sleep() }
        let node = simulation.nodes[Int(random.next(below: UInt64(simulation.size)))]
        guard let process = simulation.process(node) else { return }
        process.loop(after: .zero) { [unowned self, unowned process] in
            if simulation.now < end { connect(to: process) }
        }
    }

    private func connect(to process: SimulatedProcess) {
        guard let socket = process.clients.openSocket(),
            let newConnection = SimulatedMQTTConnection(socket, .v5, seed: random.next())
        else { return }
        connection = newConnection
        unansweredAttempts += 1
        let expiries = workload.model.expiry.expiries
        newConnection.onPacket = { [unowned self, unowned newConnection] packet throws(MQTTError) in
            guard packet.type == .connack else { return }
            let answer = try Connack(packet, .v5)
            guard answer.code == 0 else { return }
            check(isPresent: answer.isSessionPresent, expiries: expiries...workload.model.expiry.expiries)
            let subscription = MQTTSubscription(Bytes("data/plain"), SubscriptionOptions(qos: .atLeastOnce))
            if !answer.isSessionPresent { newConnection.send { $0.writeSubscribe(.subscribe, 1, [subscription], .v5) } }
        }
        var request = Connect(.v5, clientID: SleepingDevice.name)
        request.sessionExpiry = SleepingDevice.expirySeconds
        request.cleanStart = false
        newConnection.send { $0.writeConnect(request) }
    }

    /// Checks the flag Session Present against the expiries since the previous connection.
    private func check(isPresent: Bool, expiries: ClosedRange<Int>) {
        unansweredAttempts -= 1
        defer { knownExpiries = expiries }
        guard let previousExpiries = knownExpiries, workload.checker.isEnabled else { return }
        simulation.coverage.add(isPresent ? .mqttResumedInTime : .mqttExpiry)
        if !isPresent && expiries.upperBound == previousExpiries.lowerBound {
            simulation.fail(
                "MQTT session expiry", "the client is told that its session is gone, but it has not expired")
        } else if isPresent && expiries.lowerBound > previousExpiries.upperBound && unansweredAttempts == 0 {
            simulation.fail("MQTT session expiry", "the client is told that its expired session is present")
        }
    }
}
