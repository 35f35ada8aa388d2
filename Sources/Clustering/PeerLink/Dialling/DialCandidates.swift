/// The addresses at which one peer may be reached, and which of them each kind of connection has tried.
///
/// The most trusted come first: the addresses of the configured host, then the address that the peer advertises, then
/// the host that it last connected from, with its listening port. A failed dial moves on to the next address, and a
/// successful address is kept. The caller resolves host names and reports the results to `resolved`.
package struct DialCandidates: Sendable {
    /// The maximum number of IP addresses that are tried for one host name.
    package static let addressLimit = 8

    /// Which side initiated a connection.
    package enum Opening: Sendable {
        case dialled
        /// The peer connected to this node, from this IP address if it is known.
        case accepted(from: String?)
    }

    private struct Failure: Sendable {
        var candidate: PeerAddress
        var reason: String
        /// Whether the peer connected or its addresses changed after the failed dial began, so a retry may succeed.
        var isOutdated: Bool
    }

    /// The progress of one kind of connection through the peer's addresses.
    private struct Search: Sendable {
        /// The address of the last successful dial, which is tried first while it remains a candidate.
        var lastGoodAddress: PeerAddress?
        var dialled: PeerAddress?
        /// The failed dials of this pass over the addresses, oldest first. Untried addresses go before any retry,
        /// because frequent retries could otherwise starve the last addresses.
        var failures: [Failure] = []
        /// Whether the peer connected or its addresses changed after the last dial began.
        var isOutdated = false
    }

    package var configured: PeerAddress { didSet { update() } }
    private var advertisedAddress: PeerAddress?
    /// The IP address from which the peer last connected.
    private var lastSourceHost: String?
    /// The resolved IP addresses of each host name.
    private var addresses: [String: [String]] = [:]
    private var searches: [PeerConnectionKind: Search] = [:]

    /// The distinct IP addresses and ports to dial; empty while only an unresolved host name is known.
    package private(set) var all: [PeerAddress] = []

    package init(_ configured: PeerAddress) {
        self.configured = configured
        update()
    }

    /// The peer's host names, which the caller must resolve.
    package var names: Set<String> {
        Set([configured, advertisedAddress].compactMap { $0 }.filter { !$0.isNumeric }.map(\.host))
    }

    // MARK: - Dialling

    /// Returns the next address to dial, or nil if none is known.
    package mutating func next(for kind: PeerConnectionKind) -> PeerAddress? {
        var search = searches[kind, default: Search()]
        let untriedAddresses = all.filter { candidate in !search.failures.contains { $0.candidate == candidate } }
        search.dialled =
            untriedAddresses.first { $0 == search.lastGoodAddress } ?? untriedAddresses.first
            ?? search.failures.first { $0.isOutdated }?.candidate
        search.isOutdated = false
        searches[kind] = search
        return search.dialled
    }

    /// Records that the last dial failed or reached the wrong node.
    ///
    /// - Returns: nil if another address can be dialled at once. Otherwise the errors of all addresses; the caller
    ///   should then back off and resolve the host names again.
    package mutating func failed(_ kind: PeerConnectionKind, _ reason: String) -> String? {
        guard var search = searches[kind], let candidate = search.dialled else { return nil }
        search.failures.removeAll { $0.candidate == candidate }
        if all.contains(candidate) {
            search.failures.append(Failure(candidate: candidate, reason: reason, isOutdated: search.isOutdated))
        }
        let failures = search.failures
        precondition(failures.count <= all.count, "more failures than candidates")
        let haveAllFailed = failures.count == all.count && !failures.contains { $0.isOutdated }
        if haveAllFailed { search.failures = [] }
        searches[kind] = search
        guard haveAllFailed else { return nil }
        return all.count <= 1 ? reason : failures.map { "\($0.candidate): \($0.reason)" }.joined(separator: "; ")
    }

    // MARK: - Learning addresses

    /// Records an authenticated connection with the peer, which advertises the address `listen`.
    package mutating func opened(_ kind: PeerConnectionKind, _ opening: Opening, listen: PeerAddress) {
        advertisedAddress = listen
        switch opening {
        case .dialled:
            let candidate = searches[kind]?.dialled
            searches[kind] = Search(lastGoodAddress: candidate, dialled: candidate)
        case .accepted(let host):
            lastSourceHost = host ?? lastSourceHost
            // The peer is alive, so addresses that just failed may work now.
            allowRetries()
        }
        update()
    }

    /// Records the IP addresses of a host name. An empty result keeps the previous addresses.
    package mutating func resolved(_ name: String, to addresses: [String]) {
        guard names.contains(name), !addresses.isEmpty else { return }
        self.addresses[name] = Array(addresses.prefix(DialCandidates.addressLimit))
        update()
    }

    private mutating func allowRetries() {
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
        // Port 0 only asks the kernel to choose a port, so it cannot be dialled.
        let port = advertisedAddress.flatMap { $0.port == 0 ? nil : $0.port } ?? configured.port
        var candidates = ipAddresses(configured) + (advertisedAddress.map(ipAddresses) ?? [])
        if let lastSourceHost { candidates.append(PeerAddress(host: lastSourceHost, port: port)) }
        var distinctCandidates: Set<PeerAddress> = []
        candidates = candidates.filter { $0.port != 0 && distinctCandidates.insert($0).inserted }
        guard candidates != all else { return }
        all = candidates
        allowRetries()
    }

    /// Returns the known IP addresses for `address`; none for a wildcard such as 0.0.0.0.
    private func ipAddresses(_ address: PeerAddress) -> [PeerAddress] {
        if address.isWildcard { return [] }
        if address.isNumeric { return [address] }
        return (addresses[address.host] ?? []).map { PeerAddress(host: $0, port: address.port) }
    }
}
