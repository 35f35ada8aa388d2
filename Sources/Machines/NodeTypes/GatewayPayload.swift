/// The type byte of a payload for a gateway, which is the part of the broker that serves one event loop's clients.
package enum GatewayPayload: UInt8, Sendable {
    /// Messages between the event loops that serve clients, such as alarms and direct replies.
    case messages = 1
    /// A state machine's reply to its client: a varint group ID, then the content.
    case fromMachine = 2
    /// A request to a state machine: a varint group ID, then the content for `MachineService.receive`.
    case toMachine = 3
    /// A message between the topic bridges of two event loops, which pass published messages on to MQTT subscribers.
    case bridge = 4
    /// A request for, or grant of, the lease that keeps a node with stale metadata from using deleted queues.
    case lease = 5
}
