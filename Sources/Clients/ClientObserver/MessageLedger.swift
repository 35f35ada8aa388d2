import Primitives

/// Tracks the messages of all connections of a relay. It keeps hashes instead of bodies, and its size is bounded.
///
/// A publish that ends without a confirm is *in doubt* until the same message is published again or delivered.
package final class MessageLedger {
    struct Publish {
        let connection: Int
        /// A hash of the connection's name.
        let client: Int
        let route: Int
        /// Nil if the connection ended in the middle of the message.
        var fingerprint: Fingerprint?
        let applicationChoosesIDs: Bool
        var isDiscarded: Bool

        fileprivate var terms: [BodyTerms.Term] { fingerprint?.terms?.all ?? [] }
        /// A hash of the body and the client, which matches a resend to another exchange or queue.
        fileprivate var rerouteHash: Int? { fingerprint.map { $0.content ^ client } }
    }

    private struct Address: Hashable {
        let vhost: String
        let exchange: String
        /// A routing key, or a queue's name.
        let key: String
    }

    private struct Route {
        let address: Address
        var queues: Set<Int> = []
        var published = 0
        var failed = 0
        var stored = 0
        var lacksConfirms = false
    }

    private struct InDoubtPublish {
        let publish: Publish
        let time: Double
        var reason: MessageSummary.Missing.Reason
        var isResolved = false
    }

    /// The maximum number of routing keys, and of queues.
    private static let nameLimit = 20_000
    private static let inDoubtLimit = 50_000
    private static let unconfirmedLimit = 100_000
    private static let generationSize = 190_000
    private static let recentLimit = 1_000
    /// A body that is confirmed this often is too common to identify a message.
    private static let commonBodyThreshold: UInt8 = 3

    private var routes: [Route] = []
    private var routeIndexes: [Address: Int] = [:]
    private var queueIndexes: [Address: Int] = [:]
    private var result = MessageSummary()
    /// The number of confirms for each stored body or ID. When `new` is full, it replaces `old`.
    private var stored: (new: [Int: UInt8], old: [Int: UInt8]) = ([:], [:])
    private var recentPublishes = Ring<Publish>()
    private var inDoubt: [InDoubtPublish] = []
    /// Indexes into `inDoubt`, by the hashes of bodies and IDs, and by the terms that are specific to a message.
    private var inDoubtByHash: [Int: [Int]] = [:]
    private var inDoubtByTerm: [BodyTerms.Term: [Int]] = [:]
    private var inDoubtByRerouteHash: [Int: [Int]] = [:]
    private var unconfirmed = 0

    package init() {}

    // MARK: Names

    /// Returns the index of a route; nil once there are `nameLimit` routes.
    func route(in vhost: String, exchange: String, key: String) -> Int? {
        let address = Address(vhost: vhost, exchange: exchange, key: key)
        if let existingIndex = routeIndexes[address] { return existingIndex }
        guard hasRoom(routes.count, Self.nameLimit) else { return nil }
        routeIndexes[address] = routes.count
        routes.append(Route(address: address))
        return routes.count - 1
    }

    func queue(in vhost: String, name: String) -> Int? {
        let address = Address(vhost: vhost, exchange: "", key: name)
        if let existingIndex = queueIndexes[address] { return existingIndex }
        guard hasRoom(result.queues.count, Self.nameLimit) else { return nil }
        queueIndexes[address] = result.queues.count
        result.queues.append(MessageSummary.Queue(vhost: vhost, name: name))
        return result.queues.count - 1
    }

    private func hasRoom(_ count: Int, _ limit: Int) -> Bool {
        if count >= limit { result.isIncomplete = true }
        return count < limit
    }

    // MARK: Publishing

    /// - Returns: whether the caller must report the outcome, by `confirmed`, `refused`, `abandon` or `forget`.
    func published(_ publish: Publish, expectsAnswer: Bool) -> Bool {
        routes[publish.route].published += 1
        if publish.isDiscarded { routes[publish.route].failed += 1 }
        routes[publish.route].lacksConfirms = routes[publish.route].lacksConfirms || !expectsAnswer
        if let fingerprint = publish.fingerprint, !inDoubt.isEmpty {
            resolveInDoubt(about: fingerprint, isStored: false)
            var similarIndexes = publish.rerouteHash.flatMap { inDoubtByRerouteHash.removeValue(forKey: $0) } ?? []
            for term in publish.terms { similarIndexes += inDoubtByTerm.removeValue(forKey: term) ?? [] }
            for index in similarIndexes { inDoubt[index].reason = .unrecognizable }
        }
        recentPublishes.append(publish)
        if recentPublishes.count > Self.recentLimit { recentPublishes.popFirst() }
        guard expectsAnswer, hasRoom(unconfirmed, Self.unconfirmedLimit) else { return false }
        unconfirmed += 1
        return true
    }

    func confirmed(_ publish: Publish) {
        unconfirmed -= 1
        routes[publish.route].stored += 1
        if let fingerprint = publish.fingerprint { recordStored(fingerprint, confirms: 1) }
    }

    /// Offsets the confirm that follows a return, because no queue has stored the message.
    func returned(by route: Int) { routes[route].stored -= 1 }

    /// Stops tracking publishes that the client rolled back, or whose client was killed on purpose.
    func forget(_ count: Int) { unconfirmed -= count }

    func refused(_ publish: Publish, at now: Double) {
        unconfirmed -= 1
        routes[publish.route].failed += 1
        add(
            InDoubtPublish(publish: publish, time: now, reason: .refused), hashes: publish.fingerprint?.hashes ?? [],
            terms: [])
    }

    /// Puts publishes of one connection in doubt, unless they have been stored or resent already.
    func abandon(_ publishes: [Publish], at now: Double) {
        unconfirmed -= publishes.count
        for (route, publishes) in Dictionary(grouping: publishes, by: \.route) {
            let recentOnRoute = recentPublishes.filter { $0.route == route }
            // The client may already have resent through a newer connection, before this one was read.
            let fromNewerConnections = recentOnRoute.filter { $0.connection > publishes[0].connection }
            let laterHashes = Set(fromNewerConnections.flatMap { $0.fingerprint?.hashes ?? [] })
            let laterTerms = Set(fromNewerConnections.flatMap(\.terms))
            let counts = Dictionary(recentOnRoute.flatMap { Set($0.terms) }.map { ($0, 1) }, uniquingKeysWith: +)
            for publish in publishes {
                let distinctiveTerms = publish.terms.filter {
                    recentOnRoute.count < 6 || 2 * counts[$0, default: 0] <= recentOnRoute.count
                }
                doubt(publish, ownTerms: distinctiveTerms, fromNewerConnections: (laterHashes, laterTerms), at: now)
            }
        }
    }

    private func doubt(
        _ publish: Publish, ownTerms: [BodyTerms.Term],
        fromNewerConnections: (hashes: Set<Int>, terms: Set<BodyTerms.Term>),
        at now: Double
    ) {
        var doubt = InDoubtPublish(publish: publish, time: now, reason: .unrecognizable)
        guard let fingerprint = publish.fingerprint else { return add(doubt, hashes: [], terms: []) }
        let isCommon = timesConfirmed(fingerprint.body) ?? 0 >= Self.commonBodyThreshold
        let hashes = isCommon ? fingerprint.id.map { [$0] } ?? [] : fingerprint.hashes
        if hashes.contains(where: fromNewerConnections.hashes.contains) { return }
        if hashes.contains(where: { timesConfirmed($0) != nil }) {
            routes[publish.route].stored += publish.isDiscarded ? 0 : 1
            return
        }
        let hasNumber = ownTerms.contains { $0.kind == .number }
        let terms = hasNumber ? ownTerms.filter { $0.kind != .word } : ownTerms
        let isBodyDistinct = !isCommon && !terms.isEmpty && (hasNumber || fingerprint.terms?.hasAllWords == true)
        let isIDDistinct =
            publish.applicationChoosesIDs && fingerprint.id != nil
            && (!fingerprint.hasRandomID || !isCommon && fingerprint.terms == nil)
        if isBodyDistinct || isIDDistinct, !terms.contains(where: fromNewerConnections.terms.contains) {
            doubt.reason = publish.isDiscarded ? .unstored : .unanswered
        }
        add(doubt, hashes: hashes, terms: terms, mayReroute: !isCommon)
    }

    private func add(_ doubt: InDoubtPublish, hashes: [Int], terms: [BodyTerms.Term], mayReroute: Bool = true) {
        guard hasRoom(inDoubt.count, Self.inDoubtLimit) else { return }
        for hash in hashes { inDoubtByHash[hash, default: []].append(inDoubt.count) }
        for term in terms { inDoubtByTerm[term, default: []].append(inDoubt.count) }
        if mayReroute, let key = doubt.publish.rerouteHash {
            inDoubtByRerouteHash[key, default: []].append(inDoubt.count)
        }
        inDoubt.append(doubt)
    }

    private func resolveInDoubt(about fingerprint: Fingerprint, isStored: Bool) {
        for index in fingerprint.hashes.flatMap({ inDoubtByHash.removeValue(forKey: $0) ?? [] })
        where !inDoubt[index].isResolved {
            inDoubt[index].isResolved = true
            if isStored { routes[inDoubt[index].publish.route].stored += 1 }
        }
    }

    private func timesConfirmed(_ hash: Int) -> UInt8? { stored.new[hash] ?? stored.old[hash] }

    private func recordStored(_ fingerprint: Fingerprint, confirms: UInt8) {
        if stored.new.count >= Self.generationSize { stored = ([:], stored.new) }
        stored.new[fingerprint.body] = min(Self.commonBodyThreshold, (timesConfirmed(fingerprint.body) ?? 0) + confirms)
        if let id = fingerprint.id { stored.new[id] = 0 }
    }

    // MARK: Consuming

    func delivered(from queue: Int, by route: Int?) {
        result.queues[queue].delivered += 1
        if let route { routes[route].queues.insert(queue) }
    }

    func received(_ fingerprint: Fingerprint) {
        recordStored(fingerprint, confirms: 0)
        if !inDoubt.isEmpty { resolveInDoubt(about: fingerprint, isStored: true) }
    }

    func acknowledged(in queue: Int) { result.queues[queue].acknowledged += 1 }

    // MARK: Summary

    package func summary() -> MessageSummary {
        for (index, route) in routes.enumerated() where route.address.exchange.isEmpty && route.published > 0 {
            // Use only the queue that the key names: dead letters and shovelled messages may keep an old key.
            routes[index].queues = Set([queue(in: route.address.vhost, name: route.address.key)].compactMap(\.self))
        }
        var summary = result
        var lacksConfirms: Set<Int> = []
        for route in routes where route.published > 0 {
            for queue in route.queues {
                summary.queues[queue].published += route.published
                summary.queues[queue].failed += route.failed
                summary.queues[queue].stored = (summary.queues[queue].stored ?? 0) + max(0, route.stored)
                if route.lacksConfirms { lacksConfirms.insert(queue) }
            }
        }
        for queue in lacksConfirms { summary.queues[queue].stored = nil }
        var indexes: [[Int]: Int] = [:]
        for doubt in inDoubt where !doubt.isResolved {
            let publish = doubt.publish
            let key = [publish.connection, publish.route, doubt.reason.hashValue]
            if indexes[key] == nil {
                indexes[key] = summary.missing.count
                summary.missing.append(
                    MessageSummary.Missing(
                        connection: publish.connection, reason: doubt.reason,
                        queues: routes[publish.route].queues.sorted()))
            }
            summary.missing[indexes[key, default: 0]].count += 1
            summary.missing[indexes[key, default: 0]].time = doubt.time
        }
        return summary
    }
}
