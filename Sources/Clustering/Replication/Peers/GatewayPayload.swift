/// The first byte of a payload for the gateway of an event loop.
package enum GatewayPayload: UInt8, Sendable {
    /// Messages between gateways.
    case messages = 1
    /// A state machine's reply to its client: a varint group ID, then the content.
    case fromMachine = 2
    /// A request to a state machine: a varint group ID, then the content for `MachineService.receive`.
    case toMachine = 3
    /// A message between the topic bridges of two gateways.
    case bridge = 4
    /// A request for a metadata lease, or a grant. Sent only when `ClusterFeature.fencedDeletions` is enabled.
    case lease = 5
}
