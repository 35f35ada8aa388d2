/// The first byte of a payload for the gateway of an event loop.
package enum GatewayPayload: UInt8, Sendable {
    /// Messages between gateways.
    case messages = 1
    /// From a state machine to its client: a varint group, then what the machine has written.
    case fromMachine = 2
    /// For a state machine on the receiving node: a varint group, then the content for `MachineService.receive`.
    case toMachine = 3
    /// Between the gateways' topic bridges.
    case bridge = 4
    /// A request for a metadata lease, or a grant. Sent only when `ClusterFeature.fencedDeletions` is enabled.
    case lease = 5
}
