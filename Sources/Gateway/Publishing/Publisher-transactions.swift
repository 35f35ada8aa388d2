import Primitives
import Topology

/// What a publisher in transaction mode holds back until its commit.
struct HeldPublishes {
    /// In bytes.
    fileprivate static let limit = 256 << 20
    /// A queue remembers as many refusals.
    fileprivate static let countLimit = 65_536

    /// A message with the targets that it was routed to.
    fileprivate struct Publish {
        var state: PublishState
        var head: Bytes
        var addressEnd: Int
        var body: Bytes
        var targets: [RouteTarget]
    }

    fileprivate var publishes: [Publish] = []
    fileprivate var byteCount = 0
}

// Publishes are routed at once and, like acknowledgements, take effect with the commit.
extension Publisher {
    /// What one queue is to get.
    private typealias Share = (session: QueueSession, commands: Int, bytes: Int)

    /// Keeps the message that is complete for the commit.
    func hold(_ targets: [RouteTarget], _ body: UnsafeRawBufferPointer) throws(Refusal) {
        let size = head.count + body.count
        guard held.byteCount + size <= HeldPublishes.limit, held.publishes.count < HeldPublishes.countLimit else {
            throw .invalid(
                "the transaction is larger than \(HeldPublishes.limit) bytes or \(HeldPublishes.countLimit) messages")
        }
        held.byteCount += size
        held.publishes.append(
            HeldPublishes.Publish(
                state: publish, head: head.withUnsafeBytes { Bytes(copying: $0) }, addressEnd: head.addressEnd,
                body: Bytes(copying: body), targets: targets))
    }

    package func rollBack() {
        held = HeldPublishes()
        channel.traced.forgetVerdicts()
    }

    /// Sends what is held back on its way; the answers come as confirms.
    ///
    /// What goes to one queue is one entry. Of several, one may refuse or not answer: what was taken from another is
    /// to be settled when everything is stored, so that a message that moves is in both rather than in none.
    ///
    /// - Parameters:
    ///   - settlements: the session of each command that `settle` gives.
    ///   - settle: settles what the transaction has acknowledged; called only where that can happen at once.
    ///   - done: called when all is on its way, unless the channel has ended.
    package func commit(settlements: [QueueSession], settle: @escaping () -> Void, done: @escaping () -> Void) {
        let shares = shares(settlements)
        func commit(isOne: Bool) {
            for share in shares { share.session.beginGroup(commands: share.commands, bytes: share.bytes) }
            for one in held.publishes {
                publish = one.state
                head.restore(one.head, addressEnd: one.addressEnd)
                one.body.withUnsafeBytes { store(one.targets, $0) }
            }
            if isOne { settle() }
            for share in shares { share.session.endGroup() }
            held = HeldPublishes()
            done()
        }
        guard shares.count < 2 else { return commit(isOne: broker.planted(.settlesBeforeStored)) }
        guard !held.publishes.isEmpty, !settlements.isEmpty else { return commit(isOne: true) }
        // So it is with one that may refuse, which this node may not have heard yet.
        broker.confirmMetadata { [self, channel] isKnown in
            guard !channel.hasEnded else { return }
            commit(isOne: isKnown && !shares.contains { mayRefuse($0.session.handle.group) })
        }
    }

    private func mayRefuse(_ group: GroupID) -> Bool {
        let topology = broker.node.topology
        guard let queue = topology.queue(group: group) else { return true }
        return topology.effectiveArguments(of: queue)["overflow"].map { $0 != .string("drop-head") } ?? false
    }

    /// A queue's share is stored whole or not at all as far as one batch holds it.
    private func shares(_ settlements: [QueueSession]) -> [Share] {
        var shares: [Share] = []
        func add(_ session: QueueSession, _ bytes: Int) {
            if let place = shares.firstIndex(where: { $0.session === session }) {
                shares[place].commands += 1
                shares[place].bytes += bytes
            } else {
                shares.append((session, 1, bytes))
            }
        }
        for publish in held.publishes {
            for case .queue(let session) in publish.targets { add(session, publish.head.count + publish.body.count) }
        }
        for session in settlements { add(session, 0) }
        return shares
    }
}
