import Primitives
import Replication
import Testing

/// Cluster formation on a node with an empty data directory. Unless stated otherwise, it is node 1 of three.
@Suite struct FormationTests {
    private typealias Member = GroupDescriptor.Member

    private static func directoryID(_ number: UInt64) -> DirectoryID { DirectoryID(high: number, low: number) }
    private static func member(_ node: UInt16, _ directoryID: UInt64? = nil) -> Member {
        Member(node: NodeID(node), directoryID: FormationTests.directoryID(directoryID ?? UInt64(node)))
    }

    private static let all = [member(1), member(2), member(3)]
    private static let empty = DirectoryReport(members: [])

    private func formation(of nodes: [UInt16] = [3, 1, 2]) -> Formation {
        Formation(node: NodeID(1), directoryID: FormationTests.directoryID(1), configured: nodes.map { NodeID($0) })
    }

    /// Delivers a report from `peer`. `members` are the initial members that the peer's data directory records.
    private func report(
        _ formation: inout Formation, _ peer: UInt16, members: [Member] = [], directoryID: UInt64? = nil
    ) -> Formation.Decision {
        formation.reported(
            by: NodeID(peer), directoryID: FormationTests.directoryID(directoryID ?? UInt64(peer)),
            report: DirectoryReport(members: members))
    }

    @Test func clusterIsBootstrappedWhenAllNodesAreEmpty() {
        var formation = formation()
        #expect(formation.decision == .wait)
        #expect(formation.missing == [NodeID(2), NodeID(3)])
        #expect(report(&formation, 3) == .wait)
        #expect(formation.missing == [NodeID(2)])
        #expect(report(&formation, 2) == .bootstrap(FormationTests.all))
        #expect(formation.missing == [])
    }

    @Test func wipedInitialMembersWaitForNodesThatJoinedLater() {
        var formation = formation()
        for peer in UInt16(2)...3 { _ = report(&formation, peer) }
        #expect(formation.bootstrapDelay > .zero)
        let former = (UInt16(1)...3).map { FormationTests.member($0, 10 + UInt64($0)) }
        #expect(report(&formation, 7, members: former) == .join(former))
        #expect(formation.bootstrapDelay == .zero)
    }

    @Test func largeClusterNeedsInitialMembersAndMostOtherNodes() {
        var formation = formation(of: Array(1...9))
        let initialMembers = (UInt16(1)...5).map { FormationTests.member($0) }
        for peer in UInt16(2)...7 { #expect(report(&formation, peer) == .wait) }
        #expect(report(&formation, 8) == .bootstrap(initialMembers))
        formation.forget(NodeID(5))
        #expect(report(&formation, 9) == .wait)
    }

    @Test func wipedInitialMembersJoinClusterKnownToAnotherNode() {
        var formation = formation(of: Array(1...9))
        let initialMembers = (UInt16(1)...5).map { FormationTests.member($0, 70 + UInt64($0)) }
        for peer in UInt16(2)...5 { #expect(report(&formation, peer) == .wait) }
        #expect(report(&formation, 9, members: initialMembers) == .join(initialMembers))
    }

    @Test func singleNodeBootstrapsAlone() {
        #expect(formation(of: [1]).decision == .bootstrap([FormationTests.member(1)]))
    }

    /// The node was killed during bootstrap, after the other nodes had recorded its data directory.
    @Test func nodeResumesBootstrapOfClusterThatListsItsDirectory() {
        var formation = formation()
        #expect(report(&formation, 2, members: FormationTests.all) == .bootstrap(FormationTests.all))
        #expect(report(&formation, 3) == .bootstrap(FormationTests.all))
    }

    private func formation(on own: UInt16) -> Formation {
        Formation(
            node: NodeID(own), directoryID: FormationTests.directoryID(UInt64(own)),
            configured: [NodeID(2), NodeID(3), NodeID(1)])
    }

    /// If every node bootstrapped from the reports that it has, two nodes could record different data directories.
    @Test func onlyLowestNodeBootstraps() {
        for own in UInt16(2)...3 {
            var formation = formation(on: own)
            for peer in UInt16(1)...3 where peer != own { #expect(report(&formation, peer) == .wait) }
            #expect(formation.missing == [] && formation.waiting == [NodeID(1), NodeID(own == 2 ? 3 : 2)])
            #expect(formation.waitingFor.hasPrefix("node 1, which has the lowest number, bootstraps the cluster"))
            // Node 1 reports again after it has bootstrapped.
            formation.forget(NodeID(1))
            #expect(report(&formation, 1, members: FormationTests.all) == .bootstrap(FormationTests.all))
        }
    }

    /// Node 1 bootstrapped with node 2, which then lost its disk. Node 3 has only an earlier report from node 1.
    @Test func staleReportDoesNotCreateSecondCluster() {
        var formation = formation(on: 3)
        #expect(report(&formation, 1) == .wait)
        #expect(report(&formation, 2, directoryID: 99) == .wait)
    }

    @Test func peerReportIsForgottenWhenLinkCloses() {
        var formation = formation()
        #expect(report(&formation, 2) == .wait)
        formation.forget(NodeID(2))
        #expect(report(&formation, 3) == .wait)
        #expect(formation.missing == [NodeID(2)] && formation.waitingFor.hasSuffix("not connected: 2"))
        #expect(
            report(&formation, 2, directoryID: 50)
                == .bootstrap([
                    FormationTests.member(1), FormationTests.member(2, 50), FormationTests.member(3),
                ]))
    }

    /// A node that lost its disk must neither bootstrap a second cluster nor vote with an empty log. One peer's report
    /// is enough to detect the loss.
    @Test func nodeThatLostItsDirectoryRejoins() {
        var formation = formation()
        let initialMembers = [FormationTests.member(1, 77), FormationTests.member(2), FormationTests.member(3)]
        #expect(report(&formation, 2, members: initialMembers) == .join(initialMembers))
        #expect(report(&formation, 3) == .join(initialMembers))
    }

    @Test func existingClusterIsJoinedWhateverItsInitialMembers() {
        for initialMembers in [[2, 3], [2, 4], [1, 2, 4]] as [[UInt16]] {
            var formation = formation()
            let others = initialMembers.map { FormationTests.member($0, $0 == 1 ? 77 : nil) }
            #expect(report(&formation, 2, members: others) == .join(others))
        }
    }

    /// Node 3 lost its disk too, but only the recorded initial members matter.
    @Test func peerDirectoriesAreIgnoredOnceClusterExists() {
        var formation = formation()
        #expect(report(&formation, 3, directoryID: 99) == .wait)
        #expect(report(&formation, 2, members: FormationTests.all) == .bootstrap(FormationTests.all))
    }

    /// The configured nodes may have left the cluster since.
    @Test func reportFromUnconfiguredMemberIsAccepted() {
        var formation = formation()
        let initialMembers = [FormationTests.member(1, 77), FormationTests.member(2), FormationTests.member(3)]
        #expect(report(&formation, 4, members: initialMembers) == .join(initialMembers))
    }

    @Test func newerReportReplacesOlderOne() {
        var formation = formation()
        #expect(report(&formation, 2, directoryID: 50) == .wait)
        #expect(report(&formation, 2) == .wait)
        #expect(report(&formation, 3) == .bootstrap(FormationTests.all))
    }

    @Test func reportsRoundTrip() throws {
        #expect(try DirectoryReport(decoding: FormationTests.empty.encoded()) == FormationTests.empty)
        let full = DirectoryReport(members: FormationTests.all)
        #expect(try DirectoryReport(decoding: full.encoded()) == full)
        #expect(FormationTests.empty.isEmpty && !full.isEmpty)
        #expect(throws: DecodingFailure.self) { try DirectoryReport(decoding: Bytes([0xff])) }
    }
}
