import Primitives

/// The state of routing one `MQTTOffer`. It exists only while that command is applied.
struct OfferRouting: Sendable {
    private let offer: MQTTOffer
    /// What the store knew about the message before; nil if it is new.
    private let earlier: OpenOffers.Status?
    /// The recipients that match and have not taken the message.
    private var refusers: [UInt64] = []
    private var isTaken = false

    init(_ offer: MQTTOffer, _ openOffers: OpenOffers) {
        self.offer = offer
        earlier = openOffers.status(of: offer)
    }

    /// Removes the matches that the offer is not addressed to.
    mutating func address(_ sessions: inout [SubscriptionIndex.Recipient], _ filters: inout [Bytes]) {
        if offer.recipient != MQTTOffer.everyone {
            OfferRouting.remove(&sessions, &filters) { [offer] in $0 != offer.recipient }
        }
        if let lacking = earlier?.refusers, lacking != [MQTTOffer.everyone] {
            OfferRouting.remove(&sessions, &filters) { [lacking = Set(lacking)] in !lacking.contains($0) }
        }
        refusers = sessions.map(\.session) + filters.map(MQTTOffer.recipient(sharing:))
    }

    /// Given the matches that have room, removes those that must not take the message now.
    mutating func admit(_ sessions: inout [SubscriptionIndex.Recipient], _ filters: inout [Bytes]) {
        let lagging = Set(offer.lagging)
        let isBehindEveryone = lagging.contains(MQTTOffer.everyone) && !refusers.isEmpty
        OfferRouting.remove(&sessions, &filters) { lagging.contains($0) }
        let takers = Set(sessions.map(\.session) + filters.map(MQTTOffer.recipient(sharing:)))
        refusers.removeAll(where: takers.contains)
        if isBehindEveryone || refusers.count > MQTTOffer.recipientLimit {
            (sessions, filters, refusers) = ([], [], [MQTTOffer.everyone])
        }
        isTaken = !sessions.isEmpty || !filters.isEmpty
    }

    /// Records who still lacks the message, and returns the outcome; nil if it is that of a plain publish.
    func finish(_ openOffers: inout OpenOffers) -> MQTTStoreOutcome? {
        var status = OpenOffers.Status(refusers: refusers, isTaken: isTaken || earlier?.isTaken == true)
        if offer.recipient == MQTTOffer.everyone {
            openOffers.set(status, of: offer)
        } else if let earlier {
            status.refusers = earlier.refusers.filter { $0 != offer.recipient || !refusers.isEmpty }
            openOffers.set(status, of: offer)
        }
        guard !refusers.isEmpty || earlier != nil else { return nil }
        return .offered(refusers: refusers, isTaken: status.isTaken, isRepeat: earlier != nil)
    }

    private static func remove(
        _ sessions: inout [SubscriptionIndex.Recipient], _ filters: inout [Bytes], where isRemoved: (UInt64) -> Bool
    ) {
        sessions.removeAll { isRemoved($0.session) }
        filters.removeAll { isRemoved(MQTTOffer.recipient(sharing: $0)) }
    }
}
