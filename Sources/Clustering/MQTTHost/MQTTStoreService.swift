package import MQTTStore
import NodeTypes
package import Primitives
package import Replication
package import Topology

/// Runs the MQTT stores of a shard: one for each virtual host that has needed one.
package final class MQTTStoreService: MachineService {
    package static let kind = GroupKind.mqttStore
    package static var stateType: any GroupState.Type { MQTTStoreMachine.self }

    let host: MachineHost
    var stores: [GroupID: HostedMQTTStore] = [:]
    var timers = DeadlineQueue<GroupID>()
    /// The amount of work at which proposals are split, jobs are interrupted and replicas pause. The simulator lowers
    /// it.
    package var workLimit = MQTTStoreWork.limit
    /// The bug that the simulator has planted. `planted(…)` is always false in a server.
    package var planted = BugSwitch()

    package init(host: MachineHost) { self.host = host }

    package func makeMachine(for replica: ReplicaHandle) -> any HostedMachine {
        let store = HostedMQTTStore(replica, service: self)
        stores[replica.group] = store
        return store
    }

    package func machine(of group: GroupID) -> MQTTStoreMachine? { stores[group]?.machine }

    package func receive(
        _ kind: PeerMessageKind, _ content: Bytes, group: GroupID, from node: NodeID
    ) throws(DecodingFailure) {
        try content.decode { reader throws(DecodingFailure) in
            let header = try MQTTStoreFrameHeader(decoding: &reader)
            guard header.gateway.gateway.node == node else { throw .invalid("sender of an MQTT store frame") }
            guard let leader = stores[group]?.leader else { return detach(header, from: group) }
            var requests: [MQTTStoreRequest] = []
            while !reader.isAtEnd { requests.append(try MQTTStoreRequest(decoding: &reader, in: content)) }
            leader.receive(requests, header)
        }
    }

    /// Tells a gateway that its epoch has ended, and which node it should try next.
    func detach(_ header: MQTTStoreFrameHeader, from group: GroupID) {
        var frame = ByteWriter()
        begin(&frame, MQTTStoreFrameHeader(header.gateway, epoch: header.epoch, number: 0), of: group)
        MQTTStoreEvent.detached(leader: host.leaderHint(for: group).node).encode(into: &frame)
        send(frame.take(), to: header.gateway)
    }

    func begin(_ frame: inout ByteWriter, _ header: MQTTStoreFrameHeader, of group: GroupID) {
        frame.write(GatewayPayload.fromMachine.rawValue)
        frame.writeVarint(group.rawValue)
        header.encode(into: &frame)
    }

    func send(_ frame: Bytes, to receiver: MQTTStoreBatch.Sender) {
        host.sendToGateway(of: receiver.gateway.node, loop: receiver.gateway.loop, frame)
    }

    /// An idle store must be upgraded too, before its sessions expire by the earlier rules.
    package func metadataChanged(_ change: TopologyChange) {
        switch change {
        case .featureLevelRaised, .replaced:
            for (_, store) in stores.sorted(by: { $0.key < $1.key }) where store.leader != nil {
                store.replica.setNeedsFlush()
            }
        default: break
        }
    }

    package var nextDeadline: Instant { timers.next }

    package func runTimers() {
        while let group = timers.pop(due: host.now) { stores[group]?.timerFired() }
    }
}

extension MQTTStoreMachine: GroupState {
    package static var initial: MQTTStoreMachine { MQTTStoreMachine() }
    package var liveIndices: [ClosedRange<LogIndex>] { queues.messages.liveIndices }
}

extension Shard {
    /// Nil if the shard was created without `MQTTStoreService`.
    package var mqttStores: MQTTStoreService? { service(for: .mqttStore) as? MQTTStoreService }
}
