import PeerLink
import Primitives
import Testing

/// Where a peer is looked for, in which order, and what changes that.
@Suite struct PlacesTests {
    private func address(_ text: String) throws -> PeerAddress { try #require(PeerAddress(text)) }

    /// What is dialled when nobody answers, until all places have failed.
    private func round(_ places: inout DialCandidates, _ kind: PeerConnectionKind = .data) -> [String] {
        var dialled: [String] = []
        while let place = places.next(for: kind), dialled.count < 20 {
            dialled.append("\(place)")
            if places.failed(kind, "refused") != nil { break }
        }
        return dialled
    }

    @Test("what the configuration says comes first, then what the peer says, then where it was seen")
    func order() throws {
        var places = DialCandidates(try address("b:1"))
        #expect(places.next(for: .data) == nil)
        #expect(places.names == ["b"])
        places.resolved("b", to: ["10.0.0.2", "fe80::2%eth0"])
        #expect(round(&places) == ["10.0.0.2:1", "[fe80::2%eth0]:1"])
        places.opened(.heartbeat, .accepted(from: "10.9.0.2"), listen: try address("c:2"))
        #expect(places.names == ["b", "c"])
        places.resolved("c", to: ["10.0.0.2", "10.0.0.3"])
        places.resolved("elsewhere", to: ["10.0.0.9"])
        let all = ["10.0.0.2:1", "[fe80::2%eth0]:1", "10.0.0.2:2", "10.0.0.3:2", "10.9.0.2:2"]
        #expect(places.all.map(\.description) == all)
        for _ in 0..<2 { #expect(round(&places) == all) }
    }

    @Test("numeric addresses need nobody to look them up, and no place is there twice")
    func numeric() throws {
        var places = DialCandidates(try address("10.0.0.2:1"))
        places.opened(.data, .accepted(from: "10.0.0.2"), listen: try address("10.0.0.2:1"))
        #expect(places.names.isEmpty)
        #expect(round(&places) == ["10.0.0.2:1"])
        // The port counts, whatever else it says.
        for everywhere in ["0.0.0.0:7", "[::]:7"] {
            places.opened(.data, .dialled, listen: try address(everywhere))
            #expect(places.all.map(\.description) == ["10.0.0.2:1", "10.0.0.2:7"])
        }
        // Of an older version, and of one that has not said which port it got.
        var older = DialCandidates(try address("10.0.0.2:1"))
        older.opened(.data, .accepted(from: "10.9.0.2"), listen: nil)
        #expect(round(&older) == ["10.0.0.2:1", "10.9.0.2:1"])
        older.opened(.data, .accepted(from: nil), listen: try address("10.0.0.2:0"))
        #expect(round(&older) == ["10.0.0.2:1", "10.9.0.2:1"])
    }

    @Test("a failure moves on, a success stays, each kind of connection for itself")
    func success() throws {
        var places = DialCandidates(try address("b:1"))
        places.resolved("b", to: ["10.0.0.2", "10.0.0.3", "10.0.0.4"])
        #expect(places.next(for: .data)?.host == "10.0.0.2")
        #expect(places.failed(.data, "refused") == nil)
        #expect(places.next(for: .data)?.host == "10.0.0.3")
        places.opened(.data, .dialled, listen: try address("b:1"))
        #expect(round(&places) == ["10.0.0.3:1", "10.0.0.2:1", "10.0.0.4:1"])
        #expect(places.next(for: .data)?.host == "10.0.0.3")
        #expect(places.next(for: .heartbeat)?.host == "10.0.0.2")
        // Where it succeeded is not the peer's any more.
        places.resolved("b", to: ["10.0.0.5"])
        #expect(places.next(for: .data)?.host == "10.0.0.5")
    }

    @Test("the end of a round tells what came of each place")
    func troubles() throws {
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

    @Test("a place whose dial failed while the peer was heard of has another turn, behind the new ones")
    func news() throws {
        var places = DialCandidates(try address("10.0.0.2:1"))
        _ = places.next(for: .data)
        places.opened(.heartbeat, .accepted(from: "10.0.0.2"), listen: try address("10.0.0.2:2"))
        // It may have failed because the peer was about to start.
        #expect(places.failed(.data, "refused") == nil)
        #expect(round(&places) == ["10.0.0.2:2", "10.0.0.2:1"])
    }

    @Test("a peer that is heard of again and again keeps no place from its turn, and each has another")
    func turns() throws {
        var places = DialCandidates(try address("b:1"))
        let hosts = ["10.0.0.2", "10.0.0.3", "10.0.0.4"]
        places.resolved("b", to: hosts)
        var dialled: [String?] = []
        for _ in 0..<6 {
            dialled.append(places.next(for: .heartbeat)?.host)
            places.opened(.data, .accepted(from: "10.0.0.4"), listen: nil)
            #expect(places.failed(.heartbeat, "no answer") == nil)
        }
        #expect(dialled == hosts + hosts)
        #expect(round(&places, .heartbeat) == hosts.map { "\($0):1" })
    }

    @Test("a name keeps its addresses when it cannot be looked up, and has no more than are tried")
    func names() throws {
        var places = DialCandidates(try address("b:1"))
        places.resolved("b", to: (1...100).map { "10.0.0.\($0)" })
        #expect(places.all.count == DialCandidates.addressLimit)
        places.resolved("b", to: [])
        #expect(places.all.count == DialCandidates.addressLimit)
        places.configured = try address("c:1")
        #expect(places.all.isEmpty && places.names == ["c"])
    }

    @Test("a name that looks like an address is a name")
    func hosts() throws {
        for host in ["10.0.0.1", "::1", "fe80::1%eth0", "127.1"] { #expect(PeerAddress(host: host, port: 1).isNumeric) }
        for host in ["localhost", "10.example", "127.0.0.1.example", "a"] {
            #expect(!PeerAddress(host: host, port: 1).isNumeric)
        }
    }
}
