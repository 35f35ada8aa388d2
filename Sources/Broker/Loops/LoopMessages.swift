import Gateway
import NodeTypes
import Primitives
import QueueClient
import QuorumQueue
import Topology

/// An event from the main loop to a client loop. Events arrive in the order in which the node saw them.
enum LoopEvent: Sendable {
    case node(GatewayEvent)
    case topology([TopologyStep])
    /// The result of a client loop's proposal. It follows the topology event that contains the change.
    case proposed(UInt64, Result<TopologyOutcome, ProposeFailure>)
    /// The response to a `LoopRequest.confirmMetadata`. It follows the topology events that it confirms.
    case metadataConfirmed(UInt64, Bool)
    /// The main loop has sent or dropped this many bytes for a node, which frees them in the client loop's window.
    case taken(Int, for: NodeID)
    /// This many bytes of the leaders' messages precede this event. The answer is `LoopRequest.received`.
    case delivered(Int)
    /// The main loop has reached the oldest `OutboundMessage.marker` for a node.
    case markerPassed(NodeID)
    case alarms(ClusterAlarms)
    /// The node's lease. It is sent after the topology changes that its grants require.
    case lease(LeaseStatus)
    /// The main loop's view of the other nodes at the time of the events that follow.
    case peers(PeerStates)
}

/// The main loop's view of the other nodes, from which a client loop answers the `BrokerNode` queries.
struct PeerStates: Equatable, Sendable {
    var members: [NodeID] = []
    var up: [NodeID] = []
    var linked: [NodeID] = []
    var ended: [NodeID] = []
    var clockCorrection: Int64 = 0
}

enum LoopRequest: Sendable {
    case send(OutboundMessage, to: NodeID, PeerLinkEpoch)
    case propose(UInt64, TopologyCommand)
    case topologyApplied
    /// Acknowledges the bytes of a `LoopEvent.delivered`.
    case received(Int)
    /// Requests a check that the topology has every change that any node has acknowledged. Carries a request number.
    case confirmMetadata(UInt64)
    /// The answer is a `leaderChanged`.
    case findLeader(GroupID)
    case wakeQueue(GroupID)
    case expediteElection(GroupID)
    case trace(String, in: GroupID)
}

/// The epoch of a peer link: the number of times that it was lost. A client loop tags each message with the epoch that
/// it knows, and the main loop drops messages from an earlier epoch.
typealias PeerLinkEpoch = UInt32

extension GatewayEvent {
    /// The node whose peer link begins a new epoch with this event.
    var lostPeerLink: NodeID? {
        switch self {
        case .liveness(.suspected(let node, _)), .peerLinkReset(let node): node
        default: nil
        }
    }
}

/// A message from a client loop to this node or another one.
enum OutboundMessage: Sendable {
    case client(ClientMessage, group: GroupID)
    /// A payload for the gateway of the destination node's event loop `loop`.
    case gateway(Bytes, loop: UInt16)
    /// A marker goes to no node. The main loop reports when it has sent or dropped the messages before it.
    case marker

    var byteCount: Int {
        switch self {
        case .client(.commands(let commands), _): commands.batch.byteCount
        case .client, .marker: 0
        case .gateway(let payload, _): payload.count
        }
    }
}
