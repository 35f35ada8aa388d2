import Foundation
import Management
import Testing
import Topology

@Suite struct FeatureFlagTests {
    /// As in a cluster that has just been bootstrapped, or is in the middle of an upgrade.
    @Test func pendingFeatureIsShownAsDisabled() throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        let json = String(decoding: try encoder.encode(FeatureFlagView(.membership, Topology())), as: UTF8.self)
        #expect(
            json == #"{"desc":"Nodes can join and leave, and replicas can move between nodes","doc_url":"","#
                + #""name":"cluster_membership","provided_by":"warren","stability":"stable","state":"disabled"}"#)
    }
}
