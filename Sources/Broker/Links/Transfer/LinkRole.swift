package import AMQP
package import Gateway
package import Primitives
import Topology

/// The behaviour that differs between a shovel and the two kinds of federation link. A ``Link`` does everything else.
///
/// The `prepare` calls are repeated for each new AMQP 0-9-1 connection. A role reports a problem by failing the
/// connection.
package protocol LinkRole: AnyObject {
    var options: LinkOptions { get }
    /// Whether the link should consume now. It is asked after every event, and several times a second.
    var wantsMessages: Bool { get }
    /// Whether the link's source queue must not expire although the link does not consume from it.
    var needsSource: Bool { get }

    func prepareSource(_ source: LinkConnection, done: @escaping (SourceQueue) -> Void)
    func prepareTarget(_ target: LinkConnection, done: @escaping () -> Void)
    /// Gives a batch of messages the format, the address and the properties with which it is published.
    func rewrite(_ messages: inout [LinkMessage], from source: LinkURI, to target: LinkURI)
    /// Called several times a second, and whenever the metadata has changed.
    func update(_ link: Link, topologyChanged: Bool)

    var needsCleanUp: Bool { get }
    /// Deletes the link's own queues and exchanges at its source, over a new connection.
    func cleanUp(_ source: LinkConnection, _ reason: CleanUpReason, done: @escaping () -> Void)
}

extension LinkRole {
    package var needsSource: Bool { true }
}

/// Why a link no longer needs its own queues and exchanges at its source.
package enum CleanUpReason: Sendable {
    case deleted
    /// A shovel continues with another queue, exchange or binding key.
    case sourceChanged
}

package struct LinkOptions: Hashable, Sendable {
    /// Not empty, like `targetURIs`. A URI without a virtual host means `/`.
    package var sourceURIs: [LinkURI]
    package var targetURIs: [LinkURI]
    /// The consumer settings of an AMQP 1.0 source, with its address as the name; nil for AMQP 0-9-1.
    package var amqp10Source: SourceQueue?
    var streamSource: StreamSource?
    /// The address of an AMQP 1.0 target; nil for AMQP 0-9-1.
    package var amqp10Target: String?
    /// At least 1.
    package var prefetch: UInt16 = 1_000
    /// The longest wait before reconnecting; nil if the link gives up after a failure.
    package var reconnectDelay: Interval? = .seconds(5)
    /// Whether all messages go to one queue through the default exchange. They are then mandatory, so that none is
    /// lost if the queue is deleted.
    package var hasSingleTarget = false
    /// Whether the link has no message limit, so that bindings could return its messages to the source forever.
    package var mayLoop = false
    package var deleteAfter = ShovelDefinition.DeleteAfter.never
    package var deleteAfterDuration: Interval?
}

package struct SourceQueue: Hashable, Sendable {
    package var name: String
    /// Empty to let the broker choose one.
    package var consumerTag: String
    package var consumerArguments: FieldTable
    /// The number of ready messages when the queue was looked up.
    package var length: UInt32

    package init(_ name: String, consumerTag: String = "", consumerArguments: FieldTable = [:], length: UInt32 = 0) {
        self.name = name
        self.consumerTag = consumerTag
        self.consumerArguments = consumerArguments
        self.length = length
    }
}

/// The state that the links of one node share. It is confined to the node's main event loop.
package final class LinkContext {
    package unowned let gateway: GatewayLoop
    private let dialer: any LinkDialer
    private let adapters: LocalAdapters
    let budget: LinkBudget
    private var lastNumber: UInt64 = 0
    /// Replaced whenever the definitions have changed.
    var localShovels = LocalShovels()
    var bindingChanges = BindingChanges()
    /// The simulator's deliberate bugs. `planted(…)` is always false in a server.
    package var planted = BugSwitch()

    init(_ gateway: GatewayLoop, dialer: any LinkDialer, adapters: LocalAdapters) {
        self.gateway = gateway
        self.dialer = dialer
        self.adapters = adapters
        budget = LinkBudget(limit: gateway.configuration.resourceLimits.links)
    }

    package var now: Instant { gateway.node.instant }
    package var clusterName: String { gateway.node.topology.clusterName ?? gateway.configuration.clusterName }

    /// Returns a number that increases with every call in this process.
    func nextNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    func dial(_ uri: LinkURI, for delegate: any LinkSocketDelegate) -> any LinkSocket {
        guard uri.host == nil else { return dialer.dial(uri, for: delegate) }
        return LocalSocket(
            uri, number: Int(truncatingIfNeeded: nextNumber()), adapters: adapters, on: gateway, for: delegate)
    }
}
