import AMQP
import AMQP10
import Logging
import Messages
import Primitives
import Topology

/// The selectors and no-local filters of topic subscriptions, compiled for one event loop.
///
/// Routing removes the queues that exclude a message, so such a message is never stored for them.
final class SubscriptionFilters {
    typealias Sender = (owner: ConnectionOwner, containerID: String?)

    private final class Filter {
        let queue: QueueRecord
        let selector: MessageSelector?
        let excludedClient: String?
        var hasWarned = false

        init?(_ queue: QueueRecord) {
            self.queue = queue
            // Declarations are validated, so an invalid selector can only come from a release that ignored it.
            selector = queue.text(TopicSubscription.selectorArgument).flatMap { try? MessageSelector($0) }
            excludedClient = queue.text(TopicSubscription.noLocalArgument)
            if selector == nil && excludedClient == nil { return nil }
        }

        func excludes(_ publisher: Sender?) -> Bool {
            guard let excludedClient, let publisher else { return false }
            return queue.exclusiveOwner.map { $0 == publisher.owner } ?? (publisher.containerID == excludedClient)
        }
    }

    /// The evaluation steps that all selectors together may use for one message, and the minimum for each selector. The
    /// minimum is comparable to the cost of storing a copy.
    private static let totalSteps = 8 * MessageSelector.stepLimit
    private static let minSteps = 4_096
    /// How many steps make one unit of `PublishWorkBudget`.
    private static let stepsPerUnit = 256
    /// Examining more queues at once would stall the event loop.
    private static let scanLimit = 1_024

    private var filters: [GroupID: Filter] = [:]
    /// All queues up to this ID have been examined; 0 before the first use. Queue IDs only increase.
    private var examinedThrough: UInt64 = 0
    /// The queues beyond `examinedThrough` that were examined one by one, because there are more than `scanLimit`.
    private var examinedQueues: Set<GroupID> = []

    func topologyChanged(_ changes: [TopologyChange]) {
        for change in changes where examinedThrough > 0 || !examinedQueues.isEmpty {
            switch change {
            case .queueCreated(let record) where examinedThrough > 0: add(record)
            case .queueDeleted(let record):
                filters[record.group] = nil
                examinedQueues.remove(record.group)
            case .replaced:
                filters = [:]
                examinedQueues = []
                examinedThrough = 0
            default: break
            }
        }
    }

    private func add(_ queue: QueueRecord) {
        filters[queue.group] = queue.arguments.isEmpty ? nil : Filter(queue)
        examinedThrough = max(examinedThrough, queue.id)
    }

    @inline(never)
    private func examine(_ queues: [GroupID], _ gateway: GatewayContext) {
        for group in queues where group.rawValue > examinedThrough && !examinedQueues.contains(group) {
            let topology = gateway.node.topology
            guard topology.groupCount > Self.scanLimit else {
                for queue in topology.groups { add(queue) }
                return
            }
            guard let queue = topology.queue(group: group) else { continue }
            filters[group] = queue.arguments.isEmpty ? nil : Filter(queue)
            examinedQueues.insert(group)
        }
    }

    /// Whether any of the queues, which are in ascending order, has a filter.
    @inline(__always)
    func hasFilter(_ queues: [GroupID], _ gateway: GatewayContext) -> Bool {
        if let newest = queues.last, newest.rawValue > examinedThrough { examine(queues, gateway) }
        return !filters.isEmpty && queues.contains { filters[$0] != nil }
    }

    /// Removes the queues that exclude a message. A selector that runs out of steps keeps the message, because dropping
    /// it could lose one that matches.
    ///
    /// - Parameter fields: called at most once.
    /// - Returns: the work done, in the units of `PublishWorkBudget`.
    @inline(never)
    func apply(
        to queues: inout [GroupID], from publisher: Sender?, logger: Logger, fields: () -> SelectorFields
    ) -> Int {
        let selectorCount = queues.count { filters[$0]?.selector != nil }
        let stepQuota = min(MessageSelector.stepLimit, max(Self.minSteps, Self.totalSteps / max(1, selectorCount)))
        let message = selectorCount > 0 ? fields() : nil
        var spentSteps = message?.size ?? 0
        queues.removeAll { group in
            guard let filter = filters[group] else { return false }
            guard !filter.excludes(publisher) else { return true }
            guard let selector = filter.selector, let message else { return false }
            var steps = stepQuota
            let isMatch = selector.matches(message, steps: &steps)
            spentSteps += stepQuota - steps + 16 * selector.text.utf8.count
            if isMatch == nil && !filter.hasWarned {
                filter.hasWarned = true
                logger.warning(
                    "a selector needs too many steps for some messages, so its subscription gets them",
                    metadata: ["queue": "\(filter.queue.name)", "vhost": "\(filter.queue.vhost)"])
            }
            return isMatch == false
        }
        return selectorCount + spentSteps / SubscriptionFilters.stepsPerUnit
    }
}

extension SelectorFields {
    /// The fields of a message with these properties, as a consumer of AMQP 1.0 would get them.
    convenience init(_ properties: BasicProperties) {
        let emptyBuffer = UnsafeRawBufferPointer(start: nil, count: 0)
        var head = EnvelopeHead()
        var sections = ByteWriter()
        head.begin(exchange: emptyBuffer, routingKey: emptyBuffer)
        properties.encoded().withUnsafeBytes { head.finish(properties: $0) }
        head.withUnsafeBytes { envelope in
            if let view = try? MessageView(envelope) { MessageConversion.appendAMQP10(of: view, to: &sections) }
        }
        let encoded = sections.take()
        self.init(encoded)
    }
}
