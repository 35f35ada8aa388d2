import Messages
package import Primitives
import Topology

// The local metadata replica may lag and lack a recently added route. A message is therefore reported as unroutable
// only after a metadata check.
extension Publisher {
    /// Whether an unroutable message needs a metadata check: the client expects an answer, and the replica may lag.
    func mustVerifyUnroutable(_ age: RequestArrival?) -> Bool {
        // Only a returned or released message tells its client that a binding is gone.
        if gateway.lease.hasUnfencedRemoval && (publish.mandatory || head.format == .amqp10) { return true }
        return (mode != .unconfirmed || publish.mandatory || mayBeForServerNamedQueue)
            && !gateway.freshness.covers(age ?? gateway.currentArrival) && !gateway.planted(.trustsOwnMetadata)
    }

    /// The declaration of such a queue does not wait for the other nodes, so a reply may arrive before it.
    private var mayBeForServerNamedQueue: Bool {
        head.withParts { exchange, key, _ in
            exchange.isEmpty
                && (key.starts(with: QueueRecord.generatedPrefix.utf8) || publish.hasHeaders && hasExtraKeys())
        }
    }

    /// Routes the message again, once the login backend has answered and the metadata is as recent as the message.
    ///
    /// - Parameter done: called when the message is sent or refused, unless the channel has ended. The next message
    ///   must not begin before that.
    package func finishAfterMetadataSync(_ body: Bytes, _ done: @escaping (Refusal?) -> Void) {
        finishAfterMetadataSync(body, rounds: Access.roundLimit, done)
    }

    private func finishAfterMetadataSync(_ body: Bytes, rounds: Int, _ done: @escaping (Refusal?) -> Void) {
        guard rounds > 0 else { return done(.forbidden("the message needs too many decisions of the login backend")) }
        let retry = { [self, channel] in
            guard !channel.hasEnded else { return }
            do throws(Refusal) {
                let isRouted = try body.withUnsafeBytes { bytes throws(Refusal) in try route(bytes, age: nil) }
                if isRouted {
                    whenDistributed { done(nil) }
                } else {
                    let isBlocked = publish.wait == .endOfAlarm || publish.wait == .majority
                    finishAfterMetadataSync(body, rounds: isBlocked ? rounds : rounds - 1, done)
                }
            } catch {
                done(error)
            }
        }
        let beginWait = { [self] () -> Bool in
            switch publish.wait.take() {
            case nil: return false
            case .endOfAlarm: whenResumed(holding: body.count, retry)
            case .majority: awaitMajority(holding: body, retry: retry) { done(nil) }
            case .delayQueue: createDelayQueue(holding: body, retry: retry, done)
            }
            return true
        }
        guard !beginWait(), !channel.access.awaitDecisions(retry) else { return }
        let finish = { [self, channel] (isCurrent: Bool) in
            guard !channel.hasEnded else { return }
            do throws(Refusal) {
                try body.withUnsafeBytes { bytes throws(Refusal) in
                    guard isCurrent || self.mode == .unconfirmed && self.mayBeForServerNamedQueue else {
                        return try self.refuse(bytes)
                    }
                    if let targets = try self.resolve(bytes, isLast: true) { try self.dispatch(targets, bytes) }
                }
            } catch {
                if case .forbidden = error, channel.access.awaitDecisions(retry) { return }
                guard channel.connection.canRedeclare(after: error) else {
                    return gateway.lease.afterRemovals { if !channel.hasEnded { done(error) } }
                }
                let operations = Operations(on: channel) { !channel.hasEnded }
                return operations.redeclare(missedBy: error) { if $0 == nil { retry() } else { done($0) } }
            }
            if !beginWait() { whenDistributed { done(nil) } }
        }
        gateway.confirmMetadata { [gateway] isCurrent in gateway.lease.afterRemovals { finish(isCurrent) } }
    }

    private func createDelayQueue(
        holding body: Bytes, retry: @escaping () -> Void, _ done: @escaping (Refusal?) -> Void
    ) {
        gateway.node.propose(.declareQueue(QueueDeclaration(delayQueueOf: connection.vhost, on: gateway))) {
            [self, channel] result in
            guard !channel.hasEnded else { return }
            guard case .failure = result, mode != .unconfirmed else { return retry() }
            do throws(Refusal) {
                try body.withUnsafeBytes { bytes throws(Refusal) in try self.refuse(bytes) }
                done(nil)
            } catch {
                done(error)
            }
        }
    }

    func countUnroutable() {
        gateway.statistics.exchanges.countUnroutable(
            at: publish.counterIndex, key: head.withParts { _, key, _ in String(decoding: key, as: UTF8.self) })
    }

    /// Refuses a message that has no known target while the metadata cannot be verified.
    private func refuse(_ body: UnsafeRawBufferPointer) throws(Refusal) {
        switch mode {
        case .transactional:
            throw .unavailable("the message cannot be routed, because the cluster's metadata has no leader")
        case .unconfirmed: store([], body)
        case .confirming where linkRound != nil:
            // A plain nack is invisible to the queues, so the link's next message could overtake this one.
            throw .unavailable("the message cannot be routed, because the cluster's metadata has no leader")
        case .confirming:
            let tag = ledger.publish(targets: 1)
            refuse(tag...tag, .unavailable)
        }
    }

    /// Answers publishes whose queue was deleted before it confirmed them. They are refused if they were mandatory, or
    /// if a route may have been added since. Otherwise the deleted queue does not count as one of their targets.
    func answerForDeletedQueue(_ publishes: [ClosedRange<UInt64>], _ routing: RoutingMark?) {
        guard !publishes.isEmpty else { return }
        gateway.confirmMetadata { [self, channel] isCurrent in
            guard !channel.hasEnded else { return }
            let isUnroutable =
                isCurrent
                && routing == RoutingMark(routeGeneration: gateway.freshness.routeGeneration, isMandatory: false)
            for tags in publishes {
                if isUnroutable { confirm(tags, isStored: false) } else { refuse(tags, .queueDeleted) }
            }
        }
    }
}

/// Routing state that decides how unconfirmed publishes are answered if their queue is deleted.
struct RoutingMark: Hashable {
    /// `MetadataFreshness.routeGeneration` when they were routed.
    var routeGeneration: UInt64
    var isMandatory: Bool
}
