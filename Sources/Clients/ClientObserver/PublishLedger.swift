import Primitives

/// Follows each publish to its answer. One that was not stored is *in doubt* until the same message is published again
/// or delivered.
final class PublishLedger {
    typealias Reason = MessageSummary.Missing.Reason

    struct Publish {
        let connection: Int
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

    private struct Doubt {
        let publish: Publish
        let time: Double
        let isByFault: Bool
        var reason: Reason
    }

    /// How many of a route's recent messages have each term.
    private struct TermCounts {
        let counts: [BodyTerms.Term: Int]
        let messages: Int
        /// The route's `published` when they were counted.
        let published: Int
    }

    private static let doubtLimit = 50_000
    private static let unconfirmedLimit = 100_000
    private static let recentLimit = 1_000
    /// A body that is confirmed this often is too common to identify a message.
    private static let commonBodyThreshold: UInt8 = 3

    private let book: LedgerBook
    /// The number of confirms for each stored body or ID.
    private var stored = RecentTable<UInt8>(generationSize: 190_000)
    /// By publishing ID, a digest of the message that was stored with it.
    private var digests = RecentTable<Int>(generationSize: 100_000)
    private var recentPublishes = Ring<Publish>()
    private var termCounts = RecentTable<TermCounts>(generationSize: 8)
    private var doubts: [Int: Doubt] = [:]
    private var doubtCount = 0
    /// Keys of `doubts`, by the hashes that prove a resend, and by those that only suggest one.
    private var sameAs: [Int: [Int]] = [:]
    private var similarTo: [Int: [Int]] = [:]
    private var unconfirmed = 0

    init(_ book: LedgerBook) { self.book = book }

    /// - Returns: whether the caller must report the outcome, by `confirmed`, `refused`, `abandon` or `forget`.
    func published(_ publish: Publish, expectsAnswer: Bool, at now: Double) -> Bool {
        let example = publish.fingerprint?.example ?? ""
        if book.routes[publish.route].published == 0 { book.routes[publish.route].example = example }
        book.routes[publish.route].published += 1
        book.routes[publish.route].lastPublish = now
        if let fingerprint = publish.fingerprint, !doubts.isEmpty {
            resolveDoubts(about: fingerprint)
            for hash in [publish.rerouteHash ?? 0] + publish.terms.map(\.bits) {
                for key in similarTo.removeValue(forKey: hash) ?? [] { doubts[key]?.reason = .unrecognizable }
            }
        }
        recentPublishes.append(publish)
        if recentPublishes.count > Self.recentLimit { recentPublishes.popFirst() }
        if expectsAnswer {
            guard book.hasRoom(unconfirmed, Self.unconfirmedLimit) else { return false }
            unconfirmed += 1
        } else if !publish.isDiscarded {
            book.routes[publish.route].accepted[publish.client, default: 0] += 1
        } else if book.purpose(of: publish.route) == .job {
            book.add(
                .unsent, by: publish.client, in: book.routes[publish.route].queues.min(), example: example, at: now)
        }
        return expectsAnswer
    }

    /// - Parameter isHidden: a fault may keep the confirm from the client.
    func confirmed(_ publish: Publish, isHidden: Bool, at now: Double) {
        unconfirmed -= 1
        book.routes[publish.route].confirmed += 1
        book.routes[publish.route].accepted[publish.client, default: 0] += 1
        guard let fingerprint = publish.fingerprint else { return }
        if let number = fingerprint.publishingID {
            // A digest of the numbers in the body, because a resend may have a new time or UUID. It is 0 if there are
            // none, or if the client may have missed this confirm.
            let numbers = publish.terms.filter { $0.kind == .number }
            let digest = isHidden || numbers.isEmpty ? 0 : numbers.hashValue
            if let earlier = digests[number] {
                book.routes[publish.route].deduplicated += 1
                if earlier != 0 && digest != 0 && earlier != digest {
                    let queue = book.routes[publish.route].queues.min()
                    book.add(.renumbered, by: publish.client, in: queue, example: fingerprint.example, at: now)
                }
            }
            digests[number] = digests[number] ?? digest
        }
        recordStored(fingerprint, confirms: 1)
    }

    /// Stops tracking a publish that was returned or rolled back, or whose client was killed on purpose.
    func forget() { unconfirmed -= 1 }

    func refused(_ publish: Publish, at now: Double) {
        unconfirmed -= 1
        book.routes[publish.route].refused += 1
        doubt(publish, .refused, at: now)
    }

    func returned(_ publish: Publish, wasAccepted: Bool, at now: Double) {
        book.routes[publish.route].returned += 1
        if wasAccepted { book.routes[publish.route].accepted[publish.client, default: 1] -= 1 }
        doubt(publish, .returned, at: now)
    }

    /// Puts the publishes of a channel that has ended in doubt, unless they have been stored or resent already.
    ///
    /// - Parameter lacksCommit: the client has left their transaction open, although nothing has interrupted it.
    func abandon(_ publishes: [Publish], isByFault: Bool, lacksCommit: Bool, at now: Double) {
        unconfirmed -= publishes.count
        // The client may already have resent through a newer connection, before this one was read.
        let later = recentPublishes.filter { $0.connection > publishes[0].connection }
        let laterHashes = Set(later.flatMap { $0.fingerprint?.hashes ?? [] })
        let laterTerms = Set(later.flatMap(\.terms))
        for publish in publishes {
            let reason: Reason = !publish.isDiscarded ? .unanswered : lacksCommit ? .uncommitted : .unstored
            doubt(publish, reason, isByFault: isByFault, later: (laterHashes, laterTerms), at: now)
        }
    }

    func delivered(_ fingerprint: Fingerprint) {
        recordStored(fingerprint, confirms: 0)
        if !doubts.isEmpty { resolveDoubts(about: fingerprint) }
    }

    private func recordStored(_ fingerprint: Fingerprint, confirms: UInt8) {
        stored[fingerprint.body] = min(Self.commonBodyThreshold, (stored[fingerprint.body] ?? 0) + confirms)
        if let id = fingerprint.id { stored[id] = 0 }
    }

    // MARK: Doubts

    private func doubt(
        _ publish: Publish, _ reason: Reason, isByFault: Bool = false,
        later: (hashes: Set<Int>, terms: Set<BodyTerms.Term>) = ([], []), at now: Double
    ) {
        guard book.purpose(of: publish.route) == .job else { return }
        var doubt = Doubt(publish: publish, time: now, isByFault: isByFault, reason: .unrecognizable)
        guard let fingerprint = publish.fingerprint else { return add(doubt, same: [], similar: []) }
        let isCommon = stored[fingerprint.body] ?? 0 >= Self.commonBodyThreshold
        let hashes = isCommon ? fingerprint.id.map { [$0] } ?? [] : fingerprint.hashes
        if hashes.contains(where: { later.hashes.contains($0) || stored[$0] != nil }) { return }
        let ownTerms = distinctiveTerms(of: publish)
        let hasNumber = ownTerms.contains { $0.kind == .number }
        let terms = hasNumber ? ownTerms.filter { $0.kind != .word } : ownTerms
        let isBodyDistinct = !isCommon && !terms.isEmpty && (hasNumber || fingerprint.terms?.hasAllWords == true)
        let isIDDistinct =
            publish.applicationChoosesIDs && fingerprint.id != nil
            && (!fingerprint.hasRandomID || !isCommon && fingerprint.terms == nil)
        if isBodyDistinct || isIDDistinct, !terms.contains(where: later.terms.contains) { doubt.reason = reason }
        add(doubt, same: hashes, similar: (isCommon ? [] : [publish.rerouteHash ?? 0]) + terms.map(\.bits))
    }

    /// The terms that at most half of the route's recent messages have.
    private func distinctiveTerms(of publish: Publish) -> [BodyTerms.Term] {
        let published = book.routes[publish.route].published
        // A full queue refuses thousands of messages in a row, so the counts are reused for a while.
        if termCounts[publish.route].map({ published - $0.published > $0.messages / 8 }) ?? true {
            let recent = recentPublishes.filter { $0.route == publish.route }
            let counts = Dictionary(recent.flatMap { Set($0.terms) }.map { ($0, 1) }, uniquingKeysWith: +)
            termCounts[publish.route] = TermCounts(counts: counts, messages: recent.count, published: published)
        }
        guard let recent = termCounts[publish.route], recent.messages >= 6 else { return publish.terms }
        return publish.terms.filter { 2 * recent.counts[$0, default: 0] <= recent.messages }
    }

    private func add(_ doubt: Doubt, same: [Int], similar: [Int]) {
        guard book.hasRoom(doubts.count, Self.doubtLimit) else { return }
        doubtCount += 1
        doubts[doubtCount] = doubt
        for hash in same { sameAs[hash, default: []].append(doubtCount) }
        for hash in similar { similarTo[hash, default: []].append(doubtCount) }
        guard doubtCount % Self.doubtLimit == 0 else { return }
        func withoutResolved(_ index: [Int: [Int]]) -> [Int: [Int]] {
            index.mapValues { $0.filter { doubts[$0] != nil } }.filter { !$0.value.isEmpty }
        }
        (sameAs, similarTo) = (withoutResolved(sameAs), withoutResolved(similarTo))
    }

    private func resolveDoubts(about fingerprint: Fingerprint) {
        for key in fingerprint.hashes.flatMap({ sameAs.removeValue(forKey: $0) ?? [] }) { doubts[key] = nil }
    }

    var missing: [MessageSummary.Missing] {
        var missing: [MessageSummary.Missing] = []
        var indexes: [[Int]: Int] = [:]
        for (_, doubt) in doubts.sorted(by: { $0.key < $1.key }) where book.purpose(of: doubt.publish.route) == .job {
            let publish = doubt.publish
            let key = [publish.connection, publish.route, doubt.reason.hashValue, Int(doubt.time)]
            if indexes[key] == nil {
                indexes[key] = missing.count
                missing.append(
                    MessageSummary.Missing(
                        client: publish.client, connection: publish.connection, route: publish.route,
                        reason: doubt.reason, isByFault: doubt.isByFault, example: publish.fingerprint?.example ?? "",
                        time: doubt.time))
            }
            missing[indexes[key, default: 0]].count += 1
        }
        return missing
    }
}
