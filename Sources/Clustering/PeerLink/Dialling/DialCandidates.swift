/// Where one peer may be reached: the places to dial, in order, and how far each kind of connection has come with them.
///
/// The order is that of trust: all addresses that the configured name stands for, then where the peer itself says that
/// it listens, then the host that it was seen to connect from, with the port that it listens on. A dial that fails
/// moves on to the next place, one that succeeds stays with its own. Names are not looked up here: whoever does it
/// tells what they stand for (`resolved`).
package struct DialCandidates: Sendable {
    /// As many addresses of one name are tried.
    package static let addressLimit = 8

    /// How a connection came about.
    package enum Opening: Sendable {
        case dialled
        /// The numeric address that it came from, where the system tells.
        case accepted(from: String?)
    }

    private struct Failure: Sendable {
        var candidate: PeerAddress
        var reason: String
        /// The peer was heard of since that dial began, which may have come too early.
        var isOutdated: Bool
    }

    /// One kind of connection on its way through the places.
    private struct Search: Sendable {
        /// Where the last dial succeeded: the first to be tried, as long as it is among the places.
        var good: PeerAddress?
        var dialled: PeerAddress?
        /// What has failed in this round, the oldest first. What is outdated is dialled again behind the places that
        /// were not yet: a peer that is heard of faster than a round ends would keep the last ones from their turn.
        var failures: [Failure] = []
        /// The peer was heard of since the last dial began.
        var isOutdated = false
    }

    package var configured: PeerAddress { didSet { update() } }
    /// Where it says that it listens.
    private var advertised: PeerAddress?
    /// The host that it was last seen to connect from.
    private var seen: String?
    /// What names stand for.
    private var addresses: [String: [String]] = [:]
    private var searches: [PeerConnectionKind: Search] = [:]

    /// The places with numeric hosts, none twice; empty while nothing is known but a name.
    package private(set) var all: [PeerAddress] = []

    package init(_ configured: PeerAddress) {
        self.configured = configured
        update()
    }

    /// The names to be looked up.
    package var names: Set<String> {
        Set([configured, advertised].compactMap { $0 }.filter { !$0.isNumeric }.map(\.host))
    }

    // MARK: - Dialling

    /// Where to dial; nil when no place is known.
    package mutating func next(for kind: PeerConnectionKind) -> PeerAddress? {
        var search = searches[kind, default: Search()]
        let untried = all.filter { candidate in !search.failures.contains { $0.candidate == candidate } }
        search.dialled =
            untried.first { $0 == search.good } ?? untried.first ?? search.failures.first { $0.isOutdated }?.candidate
        search.isOutdated = false
        searches[kind] = search
        return search.dialled
    }

    /// The last dial led to nobody, or to somebody else.
    ///
    /// - Returns: what came of all places when none is left, which is the time to wait, and to look names up anew; nil
    ///   when there is another to dial at once.
    package mutating func failed(_ kind: PeerConnectionKind, _ reason: String) -> String? {
        guard var search = searches[kind], let candidate = search.dialled else { return nil }
        search.failures.removeAll { $0.candidate == candidate }
        if all.contains(candidate) {
            search.failures.append(Failure(candidate: candidate, reason: reason, isOutdated: search.isOutdated))
        }
        let failures = search.failures
        let isOver = failures.count == all.count && !failures.contains { $0.isOutdated }
        if isOver { search.failures = [] }
        searches[kind] = search
        guard isOver else { return nil }
        return all.count <= 1 ? reason : failures.map { "\($0.candidate): \($0.reason)" }.joined(separator: "; ")
    }

    // MARK: - What becomes known

    /// A connection stands with the peer, which has proved itself and listens at `listen`.
    package mutating func opened(_ kind: PeerConnectionKind, _ opening: Opening, listen: PeerAddress?) {
        advertised = listen ?? advertised
        switch opening {
        case .dialled:
            let candidate = searches[kind]?.dialled
            searches[kind] = Search(good: candidate, dialled: candidate)
        case .accepted(let host):
            seen = host ?? seen
            // It lives: where it was not a moment ago it may be now.
            startOver()
        }
        update()
    }

    /// A name was looked up and stands for these numeric addresses; without any it keeps those that it had.
    package mutating func resolved(_ name: String, to addresses: [String]) {
        guard names.contains(name), !addresses.isEmpty else { return }
        self.addresses[name] = Array(addresses.prefix(DialCandidates.addressLimit))
        update()
    }

    private mutating func startOver() {
        for (kind, found) in searches {
            var search = found
            search.failures.removeAll { !all.contains($0.candidate) }
            for index in search.failures.indices { search.failures[index].isOutdated = true }
            search.isOutdated = true
            searches[kind] = search
        }
    }

    private mutating func update() {
        addresses = addresses.filter { names.contains($0.key) }
        // A port of 0 is the system's choice and nobody's address.
        let port = advertised.flatMap { $0.port == 0 ? nil : $0.port } ?? configured.port
        var candidates = numeric(configured) + (advertised.map(numeric) ?? [])
        if let seen { candidates.append(PeerAddress(host: seen, port: port)) }
        var known: Set<PeerAddress> = []
        candidates = candidates.filter { $0.port != 0 && known.insert($0).inserted }
        guard candidates != all else { return }
        all = candidates
        startOver()
    }

    /// The places that an address stands for; none when it says nothing but a port.
    private func numeric(_ address: PeerAddress) -> [PeerAddress] {
        if address.isWildcard { return [] }
        if address.isNumeric { return [address] }
        return (addresses[address.host] ?? []).map { PeerAddress(host: $0, port: address.port) }
    }
}
