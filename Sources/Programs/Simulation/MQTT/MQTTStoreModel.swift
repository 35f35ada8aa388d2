import MQTTHost
import MQTTStore
import Primitives
import Topology

/// Applies the committed entries of each MQTT store to a reference machine, and compares the replicas with it.
final class MQTTStoreModel {
    private unowned let simulation: Simulation
    private var machines: [GroupID: MQTTStoreMachine] = [:]
    private(set) var expiry = SessionExpiryModel(SleepingDevice.name)
    private(set) var expiringClientExpiry = SessionExpiryModel(MQTTWorkload.expiringClientID)

    init(_ simulation: Simulation) { self.simulation = simulation }

    /// Follows a committed entry, and returns whether its group is an MQTT store.
    func apply(_ entry: Entry) -> Bool {
        let group = entry.group
        guard machines[group] != nil || simulation.topology.queue(group: group)?.isMQTTStore == true else {
            return false
        }
        var machine = machines.removeValue(forKey: group) ?? MQTTStoreMachine()
        var effects: [MQTTStoreEffect] = []
        machine.planted.activeBug = simulation.plant
        machine.apply(entry, into: &effects)
        if machine.faults > 0 { simulation.fail("MQTT store", "\(entry.index) of \(group) is malformed") }
        if simulation.mqtt?.checker.isEnabled == true {
            let before = expiringClientExpiry.expiries
            if let fault = expiry.follow(entry, machine) ?? expiringClientExpiry.follow(entry, machine) {
                simulation.fail("MQTT session expiry", "at \(entry.index) of \(group), \(fault)")
            }
            if expiringClientExpiry.expiries > before {
                simulation.mqtt?.checker.sessionEnded(MQTTWorkload.expiringClientID)
            }
        }
        machines[group] = machine
        return true
    }

    /// A client's session in any MQTT store.
    func session(_ clientID: String) -> StoredSession? {
        machines.values.lazy.compactMap { machine in
            machine.queues.sessions.clients[Bytes(clientID)].flatMap { machine.queues.sessions[$0] }
        }.first
    }

    /// Resets a group's model, so that its entries can be applied again from the first.
    func forget(_ group: GroupID) { machines[group] = machines[group].map { _ in MQTTStoreMachine() } }

    /// Drops a group whose declaration was lost, because a queue may reuse its ID.
    func remove(_ group: GroupID) { machines[group] = nil }

    /// Whether an MQTT store still needs an entry; nil for other groups.
    func isLive(_ index: LogIndex, in group: GroupID) -> Bool? {
        machines[group]?.liveIndices.contains { $0.contains(index) }
    }

    func compareStates(of process: SimulatedProcess) {
        for (group, model) in machines.sorted(by: { $0.key < $1.key }) {
            guard let machine = process.shard(of: group).mqttStores?.machine(of: group),
                machine.appliedIndex == model.appliedIndex,
                MQTTStoreModel.digest(machine) != MQTTStoreModel.digest(model)
            else { continue }
            simulation.fail("equal states", "\(group) of \(process.node) differs at \(model.appliedIndex)")
        }
    }

    /// Describes messages that remain in an MQTT store although every client has acknowledged everything.
    var leftovers: String? {
        for (group, machine) in machines.sorted(by: { $0.key < $1.key })
        where simulation.topology.queue(group: group) != nil {
            let summary = MQTTStoreSummary(machine, listsShared: false)
            let wills = machine.queues.sessions.sortedNumbers.count { machine.queues.sessions[$0]?.will != nil }
            guard summary.queued > 0 || machine.queues.messages.count != summary.retained + wills else { continue }
            return "\(group) holds \(machine.queues.messages.count) messages: \(summary)"
        }
        return nil
    }

    /// The snapshot, and the totals that it does not contain but on which later entries depend.
    private static func digest(_ machine: MQTTStoreMachine) -> [Int] {
        var writer = ByteWriter()
        machine.encodeSnapshot(into: &writer)
        return [
            Int(CRC32C.checksum(writer.take())), machine.approximateSnapshotSize, machine.queues.messages.pinnedBytes,
        ]
    }
}
