import PeerLink
import Primitives
import Testing

/// The addresses at which a peer is dialled, and their order.
@Suite struct DialCandidatesTests {
    private func address(_ text: String) throws -> PeerAddress { try #require(PeerAddress(text)) }

    /// Fails every dial for one round and returns the addresses that were tried.
    private func dialRound(_ candidates: inout DialCandidates, _ kind: PeerConnectionKind = .data) -> [String] {
        var dialled: [String] = []
        while let candidate = candidates.next(for: kind), dialled.count < 20 {
            dialled.append("\(candidate)")
            if candidates.failed(kind, "refused") != nil { break }
        }
        return dialled
    }

    @Test func configuredThenAdvertisedThenObservedAddressIsTried() throws {
        var candidates = DialCandidates(try address("b:1"))
        #expect(candidates.next(for: .data) == nil)
        #expect(candidates.names == ["b"])
        candidates.resolved("b", to: ["10.0.0.2", "fe80::2%eth0"])
        #expect(dialRound(&candidates) == ["10.0.0.2:1", "[fe80::2%eth0]:1"])
        candidates.opened(.heartbeat, .accepted(from: "10.9.0.2"), listen: try address("c:2"))
        #expect(candidates.names == ["b", "c"])
        candidates.resolved("c", to: ["10.0.0.2", "10.0.0.3"])
        candidates.resolved("elsewhere", to: ["10.0.0.9"])
        let all = ["10.0.0.2:1", "[fe80::2%eth0]:1", "10.0.0.2:2", "10.0.0.3:2", "10.9.0.2:2"]
        #expect(candidates.all.map(\.description) == all)
        for _ in 0..<2 { #expect(dialRound(&candidates) == all) }
    }

    @Test func numericAddressesNeedNoLookupAndAreDeduplicated() throws {
        var candidates = DialCandidates(try address("10.0.0.2:1"))
        candidates.opened(.data, .accepted(from: "10.0.0.2"), listen: try address("10.0.0.2:1"))
        #expect(candidates.names.isEmpty)
        #expect(dialRound(&candidates) == ["10.0.0.2:1"])
        // Of a wildcard listen address, only the port is used.
        for everywhere in ["0.0.0.0:7", "[::]:7"] {
            candidates.opened(.data, .dialled, listen: try address(everywhere))
            #expect(candidates.all.map(\.description) == ["10.0.0.2:1", "10.0.0.2:7"])
        }
        // Port 0 is no address.
        var unbound = DialCandidates(try address("10.0.0.2:1"))
        unbound.opened(.data, .accepted(from: "10.9.0.2"), listen: try address("10.0.0.2:0"))
        #expect(dialRound(&unbound) == ["10.0.0.2:1", "10.9.0.2:1"])
    }

    @Test func successfulAddressIsPreferredPerConnectionKind() throws {
        var candidates = DialCandidates(try address("b:1"))
        candidates.resolved("b", to: ["10.0.0.2", "10.0.0.3", "10.0.0.4"])
        #expect(candidates.next(for: .data)?.host == "10.0.0.2")
        #expect(candidates.failed(.data, "refused") == nil)
        #expect(candidates.next(for: .data)?.host == "10.0.0.3")
        candidates.opened(.data, .dialled, listen: try address("b:1"))
        #expect(dialRound(&candidates) == ["10.0.0.3:1", "10.0.0.2:1", "10.0.0.4:1"])
        #expect(candidates.next(for: .data)?.host == "10.0.0.3")
        #expect(candidates.next(for: .heartbeat)?.host == "10.0.0.2")
        // The last successful address no longer belongs to the peer.
        candidates.resolved("b", to: ["10.0.0.5"])
        #expect(candidates.next(for: .data)?.host == "10.0.0.5")
    }

    @Test func lastFailureOfRoundReportsErrorOfEachAddress() throws {
        var one = DialCandidates(try address("10.0.0.2:1"))
        _ = one.next(for: .data)
        #expect(one.failed(.data, "refused") == "refused")
        var two = DialCandidates(try address("b:1"))
        two.resolved("b", to: ["10.0.0.2", "::2"])
        _ = two.next(for: .data)
        #expect(two.failed(.data, "refused") == nil)
        _ = two.next(for: .data)
        #expect(two.failed(.data, "no answer") == "10.0.0.2:1: refused; [::2]:1: no answer")
    }

    @Test func failedAddressIsRetriedIfPeerConnectedMeanwhile() throws {
        var candidates = DialCandidates(try address("10.0.0.2:1"))
        _ = candidates.next(for: .data)
        candidates.opened(.heartbeat, .accepted(from: "10.0.0.2"), listen: try address("10.0.0.2:2"))
        // The dial may have failed only because the peer was still starting.
        #expect(candidates.failed(.data, "refused") == nil)
        #expect(dialRound(&candidates) == ["10.0.0.2:2", "10.0.0.2:1"])
    }

    @Test func incomingConnectionsDoNotStarveAnyAddress() throws {
        var candidates = DialCandidates(try address("b:1"))
        let hosts = ["10.0.0.2", "10.0.0.3", "10.0.0.4"]
        candidates.resolved("b", to: hosts)
        var dialled: [String?] = []
        for _ in 0..<6 {
            dialled.append(candidates.next(for: .heartbeat)?.host)
            candidates.opened(.data, .accepted(from: "10.0.0.4"), listen: try address("b:1"))
            #expect(candidates.failed(.heartbeat, "no answer") == nil)
        }
        #expect(dialled == hosts + hosts)
        #expect(dialRound(&candidates, .heartbeat) == hosts.map { "\($0):1" })
    }

    @Test func resolvedAddressesAreCappedAndSurviveFailedLookup() throws {
        var candidates = DialCandidates(try address("b:1"))
        candidates.resolved("b", to: (1...100).map { "10.0.0.\($0)" })
        #expect(candidates.all.count == DialCandidates.addressLimit)
        candidates.resolved("b", to: [])
        #expect(candidates.all.count == DialCandidates.addressLimit)
        candidates.configured = try address("c:1")
        #expect(candidates.all.isEmpty && candidates.names == ["c"])
    }

    @Test func onlyAddressLiteralsAreNumeric() throws {
        for host in ["10.0.0.1", "::1", "fe80::1%eth0", "127.1"] { #expect(PeerAddress(host: host, port: 1).isNumeric) }
        for host in ["localhost", "10.example", "127.0.0.1.example", "a"] {
            #expect(!PeerAddress(host: host, port: 1).isNumeric)
        }
    }
}
