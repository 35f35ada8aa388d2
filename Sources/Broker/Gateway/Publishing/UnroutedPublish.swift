import Messages
import Primitives
import Topology

/// A message whose routing has to wait. The local metadata replica may lag and lack a recently added route, so a
/// message is reported as unroutable only after a metadata check.
struct UnroutedPublish {
    let channel: GatewayChannel
    let body: Bytes
    let done: (Refusal?) -> Void

    private var publisher: Publisher { channel.publisher }
    private var message: CurrentPublish { publisher.message }
    private var gateway: GatewayLoop { channel.gateway }

    func finish(rounds: Int = Access.roundLimit) {
        guard rounds > 0 else { return done(.forbidden("the message needs too many decisions of the login backend")) }
        let retry = {
            guard !channel.hasEnded else { return }
            do throws(Refusal) {
                let isRouted = try body.withUnsafeBytes { bytes throws(Refusal) in try publisher.route(bytes, age: nil)
                }
                if isRouted {
                    publisher.pacer.whenDistributed { done(nil) }
                } else {
                    let isBlocked = message.state.wait == .endOfAlarm || message.state.wait == .majority
                    finish(rounds: isBlocked ? rounds : rounds - 1)
                }
            } catch {
                done(error)
            }
        }
        let beginWait = { () -> Bool in
            switch message.takeWait() {
            case nil: return false
            case .endOfAlarm: publisher.pacer.whenResumed(holding: body.count, retry)
            case .majority: publisher.pacer.awaitMajority(holding: body, retry: retry) { done(nil) }
            case .delayQueue: createDelayQueue(then: retry)
            }
            return true
        }
        guard !beginWait(), !channel.access.awaitDecisions(retry) else { return }
        gateway.confirmMetadata { isCurrent in
            guard !channel.hasEnded else { return }
            do throws(Refusal) {
                try body.withUnsafeBytes { bytes throws(Refusal) in
                    guard isCurrent || publisher.mode == .unconfirmed && publisher.router.mayBeForServerNamedQueue
                    else {
                        return try refuse(bytes)
                    }
                    if let targets = try publisher.router.resolve(bytes, isLast: true) {
                        try publisher.dispatch(targets, bytes)
                    }
                }
            } catch {
                if case .forbidden = error, channel.access.awaitDecisions(retry) { return }
                guard channel.connection.canRedeclare(after: error) else { return done(error) }
                let operations = Operations(on: channel) { !channel.hasEnded }
                return operations.redeclare(missedBy: error) { if $0 == nil { retry() } else { done($0) } }
            }
            if !beginWait() { publisher.pacer.whenDistributed { done(nil) } }
        }
    }

    private func createDelayQueue(then retry: @escaping () -> Void) {
        gateway.node.propose(.declareQueue(QueueDeclaration(delayQueueOf: channel.connection.vhost, on: gateway))) {
            result in
            guard !channel.hasEnded else { return }
            guard case .failure = result, publisher.mode != .unconfirmed else { return retry() }
            do throws(Refusal) {
                try body.withUnsafeBytes { bytes throws(Refusal) in try refuse(bytes) }
                done(nil)
            } catch {
                done(error)
            }
        }
    }

    /// Refuses a message that has no known target while the metadata cannot be verified.
    private func refuse(_ body: UnsafeRawBufferPointer) throws(Refusal) {
        switch publisher.mode {
        case .transactional:
            throw .unavailable("the message cannot be routed, because the cluster's metadata has no leader")
        case .unconfirmed: publisher.store([], body)
        case .confirming where message.linkRound != nil:
            // A plain nack is invisible to the queues, so the link's next message could overtake this one.
            throw .unavailable("the message cannot be routed, because the cluster's metadata has no leader")
        case .confirming: publisher.confirms.refuseUnsent()
        }
    }
}
