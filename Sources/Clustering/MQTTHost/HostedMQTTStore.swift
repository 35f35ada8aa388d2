import LogStore
import MQTTStore
import Primitives
import Replication

final class HostedMQTTStore: HostedMachine {
    let replica: ReplicaHandle
    unowned let service: MQTTStoreService
    private(set) var machine = MQTTStoreMachine()
    /// The leader's state; nil unless this replica leads.
    private(set) var leader: MQTTStoreLeader?
    private var effects: [MQTTStoreEffect] = []
    private var pause = WorkPause()

    init(_ replica: ReplicaHandle, service: MQTTStoreService) {
        self.replica = replica
        self.service = service
        // A replica without a readable snapshot can be elected before it has a machine.
        if replica.leaderSince != nil { leader = MQTTStoreLeader(self) }
    }

    var state: any GroupState { machine }
    var hasNoLiveEntries: Bool { machine.queues.messages.count == 0 }
    var nextTimeout: WallTime? { machine.nextTimeout }
    var servesOtherNodes: Bool { true }
    var mayPropose: Bool { leader?.mayPropose ?? false }

    func apply(_ entry: Entry, now: Instant) {
        machine.planted = service.planted
        machine.apply(entry, into: &effects)
        leader?.perform(effects)
        effects.removeAll(keepingCapacity: effects.capacity <= 4_096)
        guard let timer = pause.charge(machine.work, limit: service.workLimit, now: now) else { return }
        // Pause, so that a replica that is catching up on many entries does not monopolize the event loop.
        replica.pauseApplying(true)
        service.timers.insert(replica.group, at: timer)
    }

    func timerFired() {
        if let timer = pause.timerFired(now: service.host.now) { service.timers.insert(replica.group, at: timer) }
        replica.pauseApplying(pause.isPaused)
        leader?.timerFired()
    }

    func restore(_ state: any GroupState, at index: LogIndex) {
        guard let restored = state as? MQTTStoreMachine else { preconditionFailure("not the state of an MQTT store") }
        machine = restored
    }

    func willBeRemoved() {
        didStepDown()
        service.stores[replica.group] = nil
    }

    func didBecomeLeader() { leader = MQTTStoreLeader(self) }

    func startServing() {
        replica.announceLeadership()
        leader?.startServing()
    }

    func didStepDown() { leader.take()?.stepDown() }

    func peerChanged(_ peer: NodeID, _ change: PeerChange) { leader?.peerChanged(peer, change) }

    func flush() -> Bool { leader?.flush() ?? false }

    func readIndexAnswered(_ id: UInt64, index: LogIndex?) {
        if index == nil { leader?.readFailed(id) }
    }

    func answerRead(_ id: UInt64) -> Bool {
        leader?.readConfirmed(id)
        return true
    }

    func entriesRead(_ id: UInt64, _ result: Result<[Entry], EntryReadFailure>) { leader?.entriesRead(id, result) }
}
